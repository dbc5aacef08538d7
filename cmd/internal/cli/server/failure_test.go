// SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"margay.dev/broker/host"
	"margay.dev/cmd/internal/exit"
)

func TestKnownFailuresOfANodeAreNotReportedAsBugs(t *testing.T) {
	for cause, remedy := range map[error]string{
		host.ErrRolledBack: "start the broker again",
		syscall.ENOSPC:     "free or add space",
		syscall.EMFILE:     "ulimit -n",
	} {
		r := exit.Describe(startFailure(fmt.Errorf("run: %w", cause), "data"), exit.Writes)
		// Supervisors restart a process after exit code 1, and may give up after 4.
		if r.Exit != exit.Unknown || r.Code == "internal" || !strings.Contains(r.Do, remedy) {
			t.Errorf("%v: got %+v, want the remedy %q", cause, r, remedy)
		}
	}
}

func TestStopThatTimesOutKeepsItsAdvice(t *testing.T) {
	err := awaitStop(nil, nil, func(int) time.Duration { return 0 })
	if r := exit.Describe(startFailure(err, "data"), exit.Writes); !strings.Contains(r.Do, "shutdown.timeout") {
		t.Errorf("got %+v", r)
	}
}
