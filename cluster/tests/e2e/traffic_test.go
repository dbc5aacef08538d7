// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"slices"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/internal/workload"
)

// closeWithTest fails the test if w did not start, and otherwise closes it when the test ends.
func closeWithTest(t *testing.T, w workload.Workload, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Close)
}

func awaitProgress(t *testing.T, w workload.Workload, when string, n int64) {
	t.Helper()
	if err := w.Progress(within(t), n); err != nil {
		t.Fatalf("%s: %v", when, err)
	}
}

func checkHistory(t *testing.T, w workload.Workload) {
	t.Helper()
	violations := w.Check(within(t))
	for i, v := range violations[:min(len(violations), 20)] {
		t.Errorf("violation %d of %d: %v", i+1, len(violations), v)
	}
}

// traffic is a stream workload whose errors fail the test.
type traffic struct {
	*workload.Stream
	t *testing.T
}

func newTraffic(t *testing.T, p server, stream string) traffic {
	s := workload.NewStream(workload.Config{Log: stream, Connect: p.Connect})
	t.Cleanup(s.Close)
	return traffic{s, t}
}

func (tr traffic) read(c *client.Client, name string) *workload.Reader {
	tr.t.Helper()
	r, err := tr.Read(within(tr.t), c, name)
	if err != nil {
		tr.t.Fatal(err)
	}
	return r
}

// check also requires that no publish failed, because publishers retry through restarts.
func (tr traffic) check() {
	tr.t.Helper()
	checkHistory(tr.t, tr)
	if err := tr.LastError(); err != nil || tr.Acked() == 0 {
		tr.t.Errorf("%d publishes were acknowledged, want all; the last error is %v", tr.Acked(), err)
	}
}

// idleTimeouts returns the lost connections that a reader detected only by idle timeout.
func idleTimeouts(r *workload.Reader) []error {
	return slices.DeleteFunc(r.TakeDisconnects(), func(err error) bool {
		return err == nil || !strings.Contains(err.Error(), "no recent network activity")
	})
}
