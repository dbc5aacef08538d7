// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

// The commands of docs/reference/recovery.md, for a primary that was a cluster.
func TestReplayOfLostWritesAndOfADeletedLog(t *testing.T) {
	ok, c := succeeds(t), cluster.Start(t, cluster.Config{})
	c.Create(control.PresetStream, control.LogSpec{Name: "s", Shards: new(3), Replicas: new(3)})
	c.Create(control.PresetStream, control.LogSpec{Name: "deleted"})
	conn := c.Connect()
	var want []string
	write := func() {
		for range 9 {
			want = append(want, fmt.Sprintf("%02d", len(want)))
			publish(t, conn.Publisher("s"), want[len(want)-1], want[len(want)-1])
		}
	}
	run := func(cc control.Context, code int, text string, args ...string) {
		t.Helper()
		if out := operator.Run(t, cc, code, args...); !strings.Contains(out, text) {
			t.Fatalf("margay %q: no %q in:\n%s", args, text, out)
		}
	}
	write()
	publish(t, conn.Publisher("deleted"), "k", "kept")
	standby := startSite(t, "site-b", c.ContextFile())
	run(c.Context(), 0, "", "stream", "delete", "deleted", "--yes")
	ok(nil, standby.CatchUp(within(t)))
	run(c.Context(), 0, "kept until", "standby", "status", "--data", standby.Dir)
	run(c.Context(), 2, "needs --drill", "standby", "promote", "--data", standby.Dir, "--deleted")
	run(c.Context(), 0, "deleted is included", "standby", "promote", "--data", standby.Dir, "--deleted", "--drill", t.TempDir())
	run(c.Context(), 5, "create it first", "log", "replay", standby.Dir, "--log", "deleted")
	c.Create(control.PresetStream, control.LogSpec{Name: "deleted"})
	run(c.Context(), 0, "published 1 record", "log", "replay", standby.Dir, "--log", "deleted")
	ok(nil, standby.CatchUp(within(t)))

	standby.Kill()
	c.Kill(c.Brokers()[0]) // its copies stay behind
	write()
	c.Kill(append(c.Brokers()[1:], c.ControlPlanes()...)...)
	ok(standby.Promote(within(t)))
	promoted := process.Start(t, process.Config{Data: standby.Dir})
	replay := []string{"log", "replay", "--after", filepath.Join(standby.Dir, "promotion.json")}
	for _, name := range c.Brokers() {
		replay = append(replay, c.Process(name).Data)
	}
	run(promoted.Context(), 0, "s: would publish 9 records", append(replay, "--dry-run")...)
	run(promoted.Context(), 0, "s: published 9 records", replay...)
	run(promoted.Context(), 0, "skipped 9 already there", replay...)
	reader := promoted.Connect()
	got := values(readAll(t, reader, "s"))
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("the promoted node has %q, want %q", got, want)
	}
	if got := values(readAll(t, reader, "deleted")); !slices.Equal(got, []string{"kept"}) {
		t.Errorf("the log that was deleted has %q", got)
	}
}
