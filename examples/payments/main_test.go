// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/chaos"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
)

func TestMain(m *testing.M) {
	if os.Getenv("CHAOS_HISTORY") != "" {
		main()
		return
	}
	process.Main(m)
}

func inGo(bug bool) []string { return []string{os.Args[0], fmt.Sprint("-bug=", bug)} }

func underSlowDisk(t *testing.T, program ...string) *chaos.Report {
	r, err := chaos.Run(t.Context(), chaos.Config{
		Binary: process.Binary(t), Dir: t.TempDir(), Store: local.Embedded, Duration: time.Second,
		Faults: []string{"disk-slow"}, Program: program,
	})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestRetriesWithOneDedupIDPass(t *testing.T) {
	t.Parallel()
	if r := underSlowDisk(t, inGo(false)...); r.Verdict != chaos.Passed {
		t.Errorf("%s: %q", r.Summary(), r.Violations)
	}
}

func TestChaosFindsTheRetryBug(t *testing.T) {
	t.Parallel()
	findsDuplicate(t, inGo(true)...)
}

func TestPythonProgramUsesTheGateway(t *testing.T) {
	if _, err := exec.LookPath("python3"); err != nil || testing.Short() {
		t.Skip("needs python3, and starts two clusters")
	}
	t.Parallel()
	if r := underSlowDisk(t, "python3", "payments.py"); r.Verdict != chaos.Passed {
		t.Errorf("%s: %q", r.Summary(), r.Violations)
	}
	findsDuplicate(t, "python3", "payments.py", "--bug")
}

func findsDuplicate(t *testing.T, program ...string) {
	t.Helper()
	for range 10 { // a stalled machine can sleep through a fault
		if r := underSlowDisk(t, program...); r.Verdict == chaos.Failed {
			if !strings.Contains(r.Violations[0], ` times: "payment-`) {
				t.Errorf("got %q, want a payment that is stored more than once", r.Violations)
			}
			return
		}
	}
	t.Error("the bug was not found")
}
