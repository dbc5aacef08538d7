// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"strings"
	"testing"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/batch"
)

func TestPendingOffsetsThatReplaceOthersAreBoundedAtTheTenantsLimit(t *testing.T) {
	withRig(t, func(r *rig) {
		change := func(producer int64, state batch.SlotState) {
			c := txn.Change{Identity: txn.Identity{Producer: producer}, Number: 1, State: state}
			code := r.ChangeSlot(r.t.Context(), readers, "id", c)
			r.code("change the slot", code, errcode.None)
		}
		send := func(producer int64, metadata int) int16 {
			offsets := Offsets{first: {Topic: "t", Offset: 2, Metadata: strings.Repeat("x", metadata)}}
			return r.CommitInTransaction(r.t.Context(), readers, txn.Request{Identity: txn.Identity{Producer: producer}}, outside, offsets)
		}
		r.code("commit", r.commit(outside, 1), errcode.None)
		for producer := range int64(3) {
			change(producer, batch.SlotOpen)
		}
		r.ledger.mu.Lock()
		r.ledger.put(namesInShard(readers.Tenant, 1)[0], usage{groups: 1, bytes: TenantBytes})
		r.ledger.mu.Unlock()

		r.code("a larger offset", send(0, 1), errcode.InvalidCommitOffsetSize)
		r.code("the owner", send(0, 0), errcode.None)
		r.code("its retry", send(0, 0), errcode.None)
		r.code("its successor", send(1, 0), errcode.None)
		r.code("a third copy", send(2, 0), errcode.InvalidCommitOffsetSize)
		change(0, batch.SlotCommitted)
		r.code("after a commit", send(2, 0), errcode.None)
	})
}

func TestAssignmentWaitsForAnExpelledMembersPendingOffsets(t *testing.T) {
	takeOver := map[string]func(*rig){
		"classic": func(r *rig) { r.consume("", "t") },
		"consumer": func(r *rig) {
			for {
				if _, code := r.beat(group.Identity{ID: "c"}); code != errcode.CoordinatorLoadInProgress {
					r.code("join", code, errcode.None)
					return
				}
				time.Sleep(time.Second)
			}
		},
	}
	for protocol, join := range takeOver {
		for _, fields := range []bool{false, true} {
			withRig(t, func(r *rig) {
				ctx, input := r.t.Context(), groupstore.Partition{Log: batch.LogID{1}}
				r.fields.Store(fields)
				r.setTopic(1, 1)
				joined := r.Join(ctx, readers, joinRequest("former"))
				former := group.Identity{ID: joined.MemberID, Generation: joined.Generation}
				r.code("open", r.ChangeSlot(ctx, readers, "id", txn.Change{Number: 1}), errcode.None)
				r.code("send", r.CommitInTransaction(ctx, readers, txn.Request{}, former, Offsets{input: {Topic: "t", Offset: 7}}), errcode.None)
				time.Sleep(2 * session)

				// The successor's own session must outlast the wait.
				commit := time.AfterFunc(10*session, func() {
					r.ChangeSlot(ctx, readers, "id", txn.Change{Number: 1, State: batch.SlotCommitted})
				})
				defer commit.Stop()
				join(r)
				if offsets, _, _ := r.Offsets(ctx, readers); offsets[input].Offset != 7 {
					t.Errorf("%s, fields=%t: the successor has the partition before its predecessor's commit", protocol, fields)
				}
			})
		}
	}
}
