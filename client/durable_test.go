// SPDX-License-Identifier: Apache-2.0

package client

import (
	"testing"

	"margay.dev/wire/code"
)

func TestCommitAfterATruncationWaitsForTheBroker(t *testing.T) {
	disconnected := commits{stored: map[uint32]uint64{0: 5, 1: 5}}
	disconnected.cut(0, truncation{offset: 2})
	send := func(shard uint32) *Error {
		_, err := disconnected.send([]readPosition{{Shard: shard, Offset: 5}}, nil)
		return err
	}
	if err := send(0); err == nil || err.Code != code.Unavailable {
		t.Errorf("the truncated shard: got %v, want Unavailable", err)
	}
	if err := send(1); err != nil {
		t.Errorf("the intact shard: %v", err)
	}
}

func TestOnlyPositionsFromBeforeATruncationAreLimitedByIt(t *testing.T) {
	shard := &shardState{placed: true, receive: 9, received: 3, serving: 4}
	gap, _ := shard.cut(2, 1)
	var c commits
	c.cut(0, truncation{gap.from, gap.generation})
	// A position has the generation of a record, or that of the leader at which it began.
	for generation, want := range map[uint64]int{3: 0, 4: 0, 5: 1} {
		if got := c.cutsBefore(shardPosition{next: 7, generation: generation}); got != want {
			t.Errorf("a position of generation %d has passed %d truncations, want %d", generation, got, want)
		}
	}
}
