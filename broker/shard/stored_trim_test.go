// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"testing"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// Release 0.10 could deliver a trimmed message, and then store its failure.
func TestGroupLosesATrimmedMessageWithAStoredFailure(t *testing.T) {
	r := relocatedQueue(t, "other", "other", "other")
	r.step(&Trim{Offset: 2})
	r.command(group.Command{Op: group.Create, Name: "later", Group: 9})
	r.c.log.control(r.now, &r.eff, batch.Attempt{Group: 9, Offset: 0, Attempts: 1, Due: r.now},
		batch.Dead{Group: 9, Offset: 1, Attempts: 1, Reason: batch.DeadRejected, At: r.now})
	r.step(Time{})
	r.failOver()
	if got := r.waitingBelow("later", 3); !slices.Equal(got, []uint64{2}) {
		t.Errorf("the group has %v, want only message 2", got)
	}
}
