// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/controlplane/postgrestest"
	"margay.dev/internal/ports"
)

// TestSweepPassesOnlyWithTheOutbox is run by `./task test-sweep`.
func TestSweepPassesOnlyWithTheOutbox(t *testing.T) {
	if os.Getenv("MARGAY_TEST_SWEEP") == "" {
		t.Skip("run ./task test-sweep")
	}
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see the binary
	database := postgrestest.URL(t)
	signup := filepath.Join(t.TempDir(), "signup")
	if output, err := exec.CommandContext(t.Context(), "go", "build", "-o", signup, ".").CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, output)
	}
	sweep := func(t *testing.T, flags, verdict, evidence string, more ...string) {
		t.Parallel()
		program := signup + flags + " -listen " + freeAddress(t)
		args := []string{
			"cluster", "sweep", "-o", "json", "--dir", t.TempDir(),
			"--setup", program + " setup", "--app", program + " serve", "--check", program + " check",
		}
		args = append(append(args, more...), "--", "sh", "-c", program+" test")
		cmd := exec.CommandContext(t.Context(), os.Getenv("MARGAY_TEST_BINARY"), args...)
		cmd.Env = append(os.Environ(), "DATABASE_URL="+postgrestest.Schema(t, database))
		cmd.Stderr = t.Output()
		output, _ := cmd.Output() // the report has the verdict
		var report struct{ Verdict string }
		if err := json.Unmarshal(output, &report); err != nil || report.Verdict != verdict || !strings.Contains(string(output), evidence) {
			t.Fatalf("want %s with %q: %v\n%s", verdict, evidence, err, output)
		}
	}
	const crash = "crash before publish welcomes #2"
	t.Run("outbox", func(t *testing.T) { sweep(t, "", "passed", crash, "--minutes", "0") })
	t.Run("push", func(t *testing.T) { sweep(t, " -bug", "failed", "2 rows in signup_users", "--at", crash) })
}

func freeAddress(t *testing.T) string {
	t.Helper()
	free, err := ports.Addresses(1)
	if err != nil {
		t.Fatal(err)
	}
	return free[0]
}
