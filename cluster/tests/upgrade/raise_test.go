// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const idStream = "ids"

// idLoad publishes numbered dedup ids to one shard. It uses each with the keys a and b, and repeats both.
type idLoad struct {
	t   *testing.T
	pub *client.Publisher

	mu   sync.Mutex
	next int // number of the next new id
}

// addIDs starts an idLoad, which runs until stop is called.
func (r *rolling) addIDs() (w *idLoad, stop func()) {
	spec := control.LogSpec{Name: idStream, SegmentBytes: new(int64(64 << 10)), DedupWindow: new(control.Duration(time.Hour))}
	r.logs = append(r.logs, r.Create(control.PresetStream, spec))
	w = &idLoad{t: r.t, pub: r.Connect(client.WithDeliveryTimeout(client.MaxDeliveryTimeout)).Publisher(idStream)}
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for wait.Sleep(ctx, 100*time.Millisecond) {
			n := w.add()
			w.publish(n, n/2) // the older id has seen restarts and changes of the release
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	r.t.Cleanup(stop)
	return w, stop
}

// add returns the number of an id that has not been used.
func (w *idLoad) add() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.next++
	return w.next - 1
}

// publish sends each id twice with each key, all at once, and waits for the acks.
func (w *idLoad) publish(ids ...int) {
	ctx := context.WithoutCancel(w.t.Context())
	var futures []client.Future
	for _, n := range ids {
		for _, key := range []string{"a", "b", "a", "b"} {
			id := fmt.Sprint(n)
			futures = append(futures, w.pub.PublishAsync(ctx, client.Record{DedupID: id, Key: []byte(key), Value: []byte(id)}))
		}
	}
	for _, f := range futures {
		if _, err := f.Wait(ctx); err != nil {
			w.t.Errorf("a publish with an id has failed: %v", err)
		}
	}
}

// holds checks that no id is stored twice with one key, and none is missing. The ids from raised onwards must be
// stored with both keys. Earlier ones may match any key.
func (w *idLoad) holds(conn *client.Client, raised int) {
	w.t.Helper()
	keys := map[string]string{}
	_, err := workload.ReadAll(within(w.t), conn, idStream, func(rec *client.Record) { keys[string(rec.Value)] += string(rec.Key) })
	must(w.t, err)
	for n := range w.next {
		switch stored := keys[fmt.Sprint(n)]; {
		case stored == "ab":
		case stored == "a" && n < raised:
		default:
			w.t.Errorf("id %d is stored with the keys %q; the first id after the raise is %d", n, stored, raised)
		}
	}
}

// raiseIsRefused requires a refusal that has a text.
func (r *rolling) raiseIsRefused(text string) {
	r.t.Helper()
	if out := operator.Run(r.t, r.Context(), exitRefused, "format", "raise", "10", "--yes"); !strings.Contains(out, text) {
		r.t.Errorf("the refusal does not have %q: %s", text, out)
	}
}

// releaseRefuses runs a command of the release, which must fail with a text.
func releaseRefuses(t *testing.T, text string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(within(t), *released, args...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), text) {
		t.Errorf("margay %s: %v, want a failure with %q:\n%s", strings.Join(args, " "), err, text, out)
	}
}

// A cluster of the release with a standby is upgraded under load, goes back, is upgraded again, and raises its
// format version. No publish may fail, and no dedup id may be stored twice. After the raise, no id may drop a record
// with another key, and the release must refuse the cluster and all of its data.
func TestReleasedBinaryClusterRaisesItsFormatUnderLoad(t *testing.T) {
	needReleased(t)
	names, current := []string{"b1", "b2", "b3"}, process.Binary(t)
	r := startRolling(t, local.Joined, names)
	ids, stopIDs := r.addIDs()
	r.addStandby()
	replaceAll := func(binary string) {
		for _, name := range names {
			r.replace(name, binary)
		}
	}
	replaceAll(current)
	r.replaceStandby(current)
	r.replaceStandby(*released)
	replaceAll(*released)
	replaceAll(current)
	wantFormat(t, siteOf(r.Cluster), dataDirs(r.Cluster)...)

	r.raiseIsRefused("standby " + r.awaitStandbyReport() + " runs a release")
	r.replaceStandby(current)
	reader := exec.CommandContext(t.Context(), *released, "sub", idStream, "--context", r.ContextFile())
	lines, err := reader.StdoutPipe()
	must(t, err)
	must(t, reader.Start())
	_, err = lines.Read(make([]byte, 1))
	must(t, err)
	r.awaitStandbyReport() // the brokers report the reader meanwhile
	r.raiseIsRefused("margay-go/0.14")
	must(t, reader.Process.Signal(os.Interrupt))
	_ = reader.Wait() // it may report the signal
	await.Poll{Every: time.Second, Explain: func() string { return fmt.Sprint(err) }}.True(t, "the raise", func() bool {
		_, err = r.Control().RaiseFormat(t.Context(), control.FormatSharedIDs)
		return err == nil
	})
	raised := ids.add()
	ids.publish(raised)
	s := siteOf(r.Cluster)
	s.newest = true
	wantFormat(t, s, dataDirs(r.Cluster)...)

	r.progress()
	r.killAndRestart(r.Leader(idStream, 0))
	r.progress()
	stopIDs()
	r.replace(r.Leader(idStream, 0), current)
	for n := range ids.next {
		ids.publish(n)
	}
	ids.holds(r.Connect(), raised)
	r.check()
	r.noPublishFailed()

	backup := t.TempDir()
	operator.Run(t, r.Context(), 0, "backup", backup)
	r.standbyCatchesUp()
	releaseRefuses(t, "upgrade the client", "pub", idStream, "x", "--context", r.ContextFile())
	releaseRefuses(t, "format version 10", "restore", "--check", backup)
	releaseRefuses(t, "format version 10", "standby", "status", "--data", r.standby.Dir)
	_, err = r.standby.Switch(within(t))
	must(t, err)
	releaseRefuses(t, "version 10", "serve", "--data", r.standby.Dir, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
	must(t, r.standby.Serve(within(t), r.standby.Dir, func(contextFile string) error {
		cc, err := control.LoadContext(contextFile)
		if err != nil {
			return err
		}
		promoted := site{context: *cc, newest: true}
		wantFormat(t, promoted, r.standby.Dir)
		conn := promoted.connect(t)
		defer conn.Close()
		ids.holds(conn, raised)
		return nil
	}))
}

// awaitStandbyReport waits for a report of the running standby, and returns its name.
func (r *rolling) awaitStandbyReport() string {
	r.t.Helper()
	began := time.Now()
	var listed []control.Standby
	await.True(r.t, "the standby's report", func() bool {
		listed, _ = r.Control().Standbys(r.t.Context()) // a failure is retried
		return len(listed) > 0 && listed[0].ReportedAt.After(began)
	})
	return listed[0].Name
}
