// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func TestReadOnlyShardNeitherDeliversNorCountsAttempts(t *testing.T) {
	refusal := code.New(code.ReadOnly, "elsewhere")
	r := newGroupRig(t, Config{})
	r.create(func(s *batch.GroupSettings) { s.MaxAttempts = 1 })
	stays, dies := r.join(), r.join()
	r.push(batch.Record{})
	r.push(batch.Record{})
	held, orphan := r.wantOffsets(stays, 0)[0], r.wantOffsets(dies, 1)[0]
	r.step(ReadOnly{Refusal: refusal})
	length := len(r.log)

	ack := []group.Token{{Op: group.Ack, HandOut: held.HandOut, Offset: held.Offset}}
	r.step(&Settle{List: []*group.Settlement{{Group: 7, Generation: r.cfg.Generation, Tokens: ack, To: "ack"}}})
	r.step(&GroupCommand{group.Command{ID: [16]byte{99}, Op: group.Pause, Name: "g", To: "pause"}})
	r.step(&JoinGroup{Group: "g", Consumer: native(group.Consumer{Credit: &unlimited{}}), To: "join"})
	for _, request := range []string{"ack", "pause", "join"} {
		if err := r.got[request].Err; err != refusal {
			t.Errorf("%s: got %v", request, err)
		}
	}
	if done := r.command(group.Command{ID: [16]byte{1}, Op: group.Create, Name: "g"}); !done.Again {
		t.Errorf("the retry of the group's creation got %+v", done)
	}
	r.step(&LeaveGroup{Consumer: dies, Delivered: orphan.HandOut})
	r.now += time.Hour.Microseconds()
	r.step(CreditBack{Consumer: stays})
	r.wantOffsets(stays)
	if len(r.log) != length {
		t.Fatalf("a read-only shard has appended %d batches", len(r.log)-length)
	}

	r.step(ReadOnly{})
	r.wantOffsets(stays, 1)
	if failed := r.settle(group.Ack, held); len(failed) != 0 || r.info().Dead != 0 {
		t.Errorf("after the mode, the ack got %v, and the group is %+v", failed, r.info())
	}
}
