// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	secondsite "margay.dev/cluster/internal/site"
	"margay.dev/cluster/internal/workload"
	"margay.dev/storage"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// This file gives a [rolling] cluster a standby. The other steps do nothing without one.

// addStandby starts a standby of the release.
func (r *rolling) addStandby() {
	r.t.Helper()
	r.standby = &secondsite.Standby{Binary: *released, Dir: filepath.Join(r.t.TempDir(), standbyName), Operator: r.ContextFile()}
	r.t.Cleanup(r.standby.Kill)
	must(r.t, r.standby.Start(within(r.t)))
	r.standbyCatchesUp()
}

// standbyCatchesUp waits until the standby has all earlier writes. It fails if the standby has exited, or if
// a shard has stopped.
func (r *rolling) standbyCatchesUp() {
	r.t.Helper()
	if r.standby != nil {
		must(r.t, r.standby.CatchUp(within(r.t)))
	}
}

// replaceStandby restarts the standby with another binary, which must resume from the same files.
func (r *rolling) replaceStandby(binary string) {
	r.t.Helper()
	if r.standby == nil {
		return
	}
	must(r.t, r.standby.Stop())
	before := segmentsOf(r.t, r.standby.Dir)
	r.standby.Binary = binary
	must(r.t, r.standby.Start(within(r.t)))
	r.advance()
	r.standbyCatchesUp()
	// A standby that starts again from nothing would pass the other checks. Nothing deletes this log's segments.
	stream := r.logs[0]
	after := segmentsOf(r.t, r.standby.Dir)
	for _, segments := range []map[string]os.FileInfo{before, after} {
		maps.DeleteFunc(segments, func(name string, _ os.FileInfo) bool { return filepath.Dir(filepath.Dir(name)) != "shards/"+stream.ID })
	}
	// The newest segment of each shard has grown.
	if kept := sameFiles(before, after); len(before) == 0 || kept < len(before)-stream.Shards {
		r.t.Errorf("the standby has kept %d of its %d segments of %s", kept, len(before), stream.Name)
	}
}

// switchToStandby makes a planned switch, which leaves the cluster read-only. The promoted node must have all
// that the cluster has. It must follow [rolling.check], which finds every acknowledged record in the cluster.
func (r *rolling) switchToStandby() {
	r.t.Helper()
	if r.standby == nil {
		return
	}
	t, dir := r.t, r.standby.Dir
	r.standbyCatchesUp()
	if lost, _ := os.ReadDir(filepath.Join(dir, storage.LostName)); len(lost) > 0 {
		t.Errorf("the standby has set files aside: %v", lost)
	}
	report, err := r.standby.Switch(within(t))
	must(t, err)
	for _, log := range r.logs {
		wait := await.Poll{Every: 100 * time.Millisecond, Explain: func() string { return fmt.Sprint(err) }}
		wait.True(t, "the promoted files of "+log.Name, func() bool {
			err = report.CompareFiles(t.Context(), dir, r.Cluster.Cluster, log) // it may fail during a compaction
			return err == nil
		})
	}
	must(t, r.standby.Serve(within(t), dir, func(contextFile string) error {
		cc, err := control.LoadContext(contextFile)
		if err != nil {
			return err
		}
		r.servedAlikeBy(site{context: *cc}.connect(t))
		return nil
	}))
}

// servedAlikeBy compares the cluster's streams and caches with those of a promoted node. It leaves out the
// queues, because each side deletes settled messages by itself.
func (r *rolling) servedAlikeBy(promoted *client.Client) {
	r.t.Helper()
	defer promoted.Close()
	primary := r.Connect()
	for _, log := range append(slices.Clip(r.logs), control.LogDocument{Name: tieredStream, Keep: control.KeepAll}) {
		if log.Keep == control.KeepUnsettled {
			continue
		}
		got, want := recordsOf(r.t, promoted, log), recordsOf(r.t, primary, log)
		if len(want) == 0 || !maps.Equal(got, want) {
			r.t.Errorf("the %d records of %s on the promoted node differ from the cluster's %d", len(got), log.Name, len(want))
		}
	}
}

// recordsOf returns a stream's records by position, or the newest record of each of a cache's keys.
func recordsOf(t *testing.T, conn *client.Client, log control.LogDocument) map[string]string {
	t.Helper()
	records := map[string]string{}
	_, err := workload.ReadAll(within(t), conn, log.Name, func(rec *client.Record) {
		position := fmt.Sprint(rec.Shard, "/", rec.Offset)
		if log.Keep == control.KeepAll {
			records[position] = fmt.Sprintf("%q %q", rec.Key, rec.Value)
		} else {
			records[string(rec.Key)] = fmt.Sprintf("%s %q", position, rec.Value)
		}
	})
	must(t, err)
	return records
}
