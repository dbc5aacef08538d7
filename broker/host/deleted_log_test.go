// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"slices"
	"testing"
	"time"

	"margay.dev/storage/vfs"
)

// deleteLog marks the log as deleted, and returns the entries of a's lost/ once a has removed it.
func (x *trio) deleteLog() []string {
	x.t.Helper()
	x.catalog.Version++
	x.catalog.Logs = slices.Clone(x.catalog.Logs)
	x.catalog.Logs[0].Deleted = true
	x.catalog.Assignments = nil
	x.run(time.Second)
	x.want(!x.hasFiles(x.a), "the log's files were not removed")
	kept, _ := x.a.disk.List("/data/lost")
	return kept
}

func TestDeletionKeepsOnlyWritesWithoutContact(t *testing.T) {
	for name, tc := range map[string]struct {
		events func(*trio)
		kept   int
	}{
		"in contact": {func(*trio) {}, 0},
		"idle":       {func(x *trio) { x.a.unvouched = true }, 0},
		"written": {func(x *trio) {
			x.a.unvouched = true
			x.want(x.acked(x.publish(x.a)), "the publish was not acknowledged")
		}, 1},
		"written before contact returned": {func(x *trio) {
			x.a.unvouched = true
			x.want(x.acked(x.publish(x.a)), "the publish was not acknowledged")
			x.a.unvouched = false
		}, 0},
		"damaged notes": {func(x *trio) {
			x.want(vfs.WriteFile(x.a.disk, "/data/unconfirmed-logs.json", []byte("[{")) == nil, "the write failed")
			x.restart(&x.a, nil)
			x.a.unvouched = true
			x.registerA()
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTrio(t, nil)
			x.want(x.acked(x.publish(x.a)), "the publish was not acknowledged")
			tc.events(x)
			kept, reports := x.deleteLog(), x.a.Host().Heartbeat().Kept
			x.want(len(kept) == tc.kept && len(reports) == tc.kept, "lost/ holds %q, and the heartbeat reports %v", kept, reports)
		})
	}
}
