// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/await"
)

func TestNextLeaderContinuesTheNumbers(t *testing.T) {
	n := margaytest.Start(t)
	if _, err := n.Admin().EnsureCache(t.Context(), admin.CacheSpec{Name: "locks"}); err != nil {
		t.Fatal(err)
	}
	s := store{path: filepath.Join(t.TempDir(), "numbers")}
	var candidates errgroup.Group
	start := func() (resign func()) {
		ctx, cancel := context.WithCancel(t.Context())
		locks := n.Connect().Cache("locks")
		candidates.Go(func() error { return campaign(ctx, locks, s) })
		return cancel
	}
	awaitNumbers := func() {
		before, _ := s.read()
		await.True(t, "three more numbers are issued", func() bool {
			issued, _ := s.read() // the file may not exist yet
			return len(issued) >= len(before)+3
		})
	}
	first := start()
	awaitNumbers()
	second := start()
	first()
	awaitNumbers()
	second()
	if err := errors.Join(candidates.Wait(), s.check()); err != nil {
		t.Error(err)
	}
}

func TestLeaderAfterALossOutranksALostOne(t *testing.T) {
	s := store{path: filepath.Join(t.TempDir(), "numbers")}
	lost, next := client.LockFence{Generation: 1, Version: 90}, client.LockFence{Generation: 2, Version: 40}
	if err := errors.Join(s.write(lost, 1), s.write(next, noNumber), s.write(lost, 2), s.write(next, 2), s.check()); err != nil {
		t.Error(err)
	}
}

// TestSweepFailsOnlyAStoreThatIgnoresTheFence is run by `./task test-sweep`.
func TestSweepFailsOnlyAStoreThatIgnoresTheFence(t *testing.T) {
	if os.Getenv("MARGAY_TEST_SWEEP") == "" {
		t.Skip("run ./task test-sweep")
	}
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see the binary
	margay, election := os.Getenv("MARGAY_TEST_BINARY"), filepath.Join(t.TempDir(), "election")
	if output, err := exec.CommandContext(t.Context(), "go", "build", "-o", election, ".").CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, output)
	}
	for _, c := range []struct{ name, flag, fault, verdict string }{
		{"ignored fence", "-ignore-fence", "pause", "failed"},
		{"pause", "", "pause", "passed"},
		{"unknown", "", "unknown", "passed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			program := func(action string) string { return election + " " + c.flag + " " + action + ` "$CHAOS_DIR/numbers"` }
			cmd := exec.CommandContext(t.Context(), margay, "cluster", "sweep", "-o", "json", "--dir", t.TempDir(),
				"--setup", margay+" cache create locks", "--app", program("lead"), "--app", program("lead"), "--check", program("check"),
				"--hold", "6s", // the other process has this long to take over, also on a busy machine
				"--at", c.fault+" after put locks #2", // the first renewal
				"--", "sh", "-c", `until test "$(cat "$CHAOS_DIR/numbers" | wc -l)" -ge 15; do sleep 0.2; done`)
			cmd.Stderr = t.Output()
			output, _ := cmd.Output() // the report has the verdict
			var report struct {
				Trials []struct{ Verdict, Output string }
			}
			if err := json.Unmarshal(output, &report); err != nil || len(report.Trials) != 1 {
				t.Fatalf("%v: %s", err, output)
			}
			trial := report.Trials[0]
			if trial.Verdict != c.verdict || (c.verdict == "failed" && !strings.Contains(trial.Output, "was issued after")) {
				t.Errorf("want the trial %s: %s", c.verdict, output)
			}
		})
	}
}
