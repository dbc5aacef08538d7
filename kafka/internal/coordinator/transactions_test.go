// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/kafka/internal/consumergroup"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/batch"
)

func TestPendingOffsetsThatReplaceOthersAreBoundedAtTheTenantsLimit(t *testing.T) {
	withRig(t, func(r *rig) {
		change := func(producer int64, state batch.SlotState) {
			c := txn.Change{Producer: producer, Number: 1, State: state}
			code := r.ChangeSlot(r.t.Context(), readers, "id", c)
			r.code("change the slot", code, errcode.None)
		}
		send := func(producer int64, metadata int) int16 {
			offsets := Offsets{first: {Topic: "t", Offset: 2, Metadata: strings.Repeat("x", metadata)}}
			return r.CommitInTransaction(r.t.Context(), readers, txn.Request{Producer: producer}, outside, offsets)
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
			for who := (group.Identity{ID: "c"}); !slices.Contains(r.assigned(&who), 0); {
				time.Sleep(time.Second)
			}
		},
	}
	for protocol, join := range takeOver {
		withRig(t, func(r *rig) {
			ctx, input := r.t.Context(), groupstore.Partition{Log: batch.LogID{1}}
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
				t.Errorf("%s: the successor has the partition before its predecessor's commit", protocol)
			}
		})
	}
}

// assigned sends a heartbeat that must succeed, updates the member's epoch, and returns its partitions.
func (r *rig) assigned(who *group.Identity) (partitions []int32) {
	r.t.Helper()
	result := r.ConsumerHeartbeat(r.t.Context(), readers, consumergroup.Heartbeat{
		ID: who.ID, Epoch: who.Generation, SessionTimeout: session, Names: []string{"t"}, Owned: []consumergroup.TopicPartitions{},
	})
	if result.Err != nil {
		r.t.Fatalf("heartbeat of %s: %v", who.ID, result.Err)
	}
	who.Generation = result.Epoch
	for _, t := range result.Assignment {
		partitions = append(partitions, t.Partitions...)
	}
	return partitions
}

func TestOnlyADeadConsumersPartitionWaitsForItsTransaction(t *testing.T) {
	withRig(t, func(r *rig) {
		ctx := r.t.Context()
		r.setTopic(1, 2)
		survivor, dead := group.Identity{ID: "survivor"}, group.Identity{ID: "dead"}
		var own, lost []int32
		for range 3 {
			own, lost = r.assigned(&survivor), r.assigned(&dead)
		}
		if len(own) != 1 || len(lost) != 1 {
			t.Fatalf("the members have %v and %v", own, lost)
		}
		offsets := func(partition int32) Offsets {
			return Offsets{{Log: batch.LogID{1}, Shard: uint32(partition)}: {Topic: "t", Offset: 7}}
		}
		r.code("open", r.ChangeSlot(ctx, readers, "id", txn.Change{Number: 1}), errcode.None)
		r.code("send", r.CommitInTransaction(ctx, readers, txn.Request{}, dead, offsets(lost[0])), errcode.None)
		for range 6 {
			time.Sleep(session * 2 / 5)
			if got := r.assigned(&survivor); !slices.Equal(got, own) {
				t.Fatalf("while the transaction is open, the survivor has %v, want %v", got, own)
			}
			r.code("the survivor's commit", r.commit(survivor, 1), errcode.None)
		}
		r.code("abort", r.ChangeSlot(ctx, readers, "id", txn.Change{Number: 1, State: batch.SlotAborted}), errcode.None)
		if got := r.assigned(&survivor); len(got) != 2 {
			t.Errorf("after the transaction, the survivor has %v", got)
		}
	})
}
