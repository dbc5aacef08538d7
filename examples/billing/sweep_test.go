// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestEachFaultExposesItsBug is run by `./task test-sweep`.
func TestEachFaultExposesItsBug(t *testing.T) {
	margay, python := os.Getenv("MARGAY_TEST_BINARY"), os.Getenv("MARGAY_TEST_PYTHON")
	if os.Getenv("MARGAY_TEST_SWEEP") == "" {
		t.Skip("run ./task test-sweep")
	}
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see the binary or the SDK
	billing := filepath.Join(t.TempDir(), "billing")
	if output, err := exec.CommandContext(t.Context(), "go", "build", "-o", billing, ".").CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, output)
	}
	for client, worker := range map[string]string{
		"go":     billing + " -bug=%s work",
		"kafka":  billing + " -kafka -bug=%s work",
		"python": "PYTHONPATH=../../sdk/python/src " + python + " worker.py %s",
	} {
		faults := map[string]string{"marker": "crash", "unknown": "unknown", "race": "pause", "timeout": "delay"}
		setup := billing + " setup"
		if client == "kafka" {
			faults["unknown"] = "refuse" // the client hides a lost response
			setup = billing + " -kafka setup"
		}
		// sweep fails the test unless each fault has the verdict.
		sweep := func(t *testing.T, bug, verdict string, actions ...string) {
			t.Parallel()
			app := fmt.Sprintf(worker, bug)
			args := []string{"cluster", "sweep", "-o", "json", "--dir", t.TempDir(), "--setup", setup, "--app", app, "--check", billing + " check"}
			if bug == "race" || bug == "" {
				args = append(args, "--app", app)
			}
			if bug == "race" { // the other worker has this long to take over, also on a busy machine
				args = append(args, "--hold", "8s")
			}
			for _, action := range actions {
				side := " after"
				if action == "refuse" {
					side = " before"
				}
				args = append(args, "--at", action+side+" publish audit #2")
			}
			cmd := exec.CommandContext(t.Context(), margay, append(args, "--", billing, "order")...)
			cmd.Stderr = t.Output()
			output, _ := cmd.Output() // the report has the verdicts
			var report struct {
				Trials []struct{ Verdict, Output string }
			}
			if err := json.Unmarshal(output, &report); err != nil || len(report.Trials) != len(actions) {
				t.Fatalf("%v: %s", err, output)
			}
			for _, trial := range report.Trials {
				if trial.Verdict != verdict || (verdict == "failed" && !strings.Contains(trial.Output, "was charged")) {
					t.Fatalf("want each trial %s: %s", verdict, output)
				}
			}
		}
		var all []string
		for bug, action := range faults {
			all = append(all, action)
			t.Run(client+"/"+bug, func(t *testing.T) { sweep(t, bug, "failed", action) })
		}
		t.Run(client+"/correct", func(t *testing.T) { sweep(t, "", "passed", all...) })
	}
}
