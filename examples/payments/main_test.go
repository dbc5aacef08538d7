// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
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

func underSlowDisk(t *testing.T, bug bool) *chaos.Report {
	r, err := chaos.Run(t.Context(), chaos.Config{
		Binary: process.Binary(t), Dir: t.TempDir(), Store: local.Embedded, Duration: time.Second,
		Faults: []string{"disk-slow"}, Program: []string{os.Args[0], fmt.Sprint("-bug=", bug)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestRetriesWithOneDedupIDPass(t *testing.T) {
	t.Parallel()
	if r := underSlowDisk(t, false); r.Verdict != chaos.Passed {
		t.Errorf("%s: %q", r.Summary(), r.Violations)
	}
}

func TestChaosFindsTheRetryBug(t *testing.T) {
	t.Parallel()
	for range 10 { // a stalled machine can sleep through a fault
		if r := underSlowDisk(t, true); r.Verdict == chaos.Failed {
			if !strings.Contains(r.Violations[0], "twice") {
				t.Errorf("got %q, want a payment that is stored twice", r.Violations)
			}
			return
		}
	}
	t.Error("the bug was not found")
}
