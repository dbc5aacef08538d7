// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

var threeReplicas = []string{"n", "b", "c"}

func (r *groupRig) commitAll() { r.step(Quorum{Length: r.c.log.length}) }

func TestDeliveryWaitsForResetToCommit(t *testing.T) {
	for _, op := range []group.CommandOp{group.Seek, group.Reset} {
		r := newGroupRig(t, Config{Replicas: threeReplicas})
		r.create(nil)
		r.push(batch.Record{})
		c := r.join()
		r.settle(group.Ack, r.wantOffsets(c, 0)[0])

		r.lagging = true
		r.push(batch.Record{})
		r.command(group.Command{Op: op, Name: "g"})
		r.step(Quorum{Length: r.c.log.length - 1})
		r.wantOffsets(c)
		r.commitAll()
		r.wantOffsets(c, 0, 1)
	}
}

func TestDeliveryWaitsForCreationAndJoinToCommit(t *testing.T) {
	r := newGroupRig(t, Config{Replicas: threeReplicas})
	r.push(batch.Record{})
	r.lagging = true
	r.create(nil)
	r.push(batch.Record{})
	c := r.join()
	r.wantOffsets(c)
	r.step(Quorum{Length: r.c.log.length - 1}) // the group exists, but the join is not acknowledged
	r.wantOffsets(c)
	r.commitAll()
	r.wantOffsets(c, 0, 1)
}

// A stalled leader refuses settlements, so further deliveries would only use up attempts.
func TestStallDoesNotUseUpAttempts(t *testing.T) {
	r := newGroupRig(t, Config{Replicas: threeReplicas})
	r.create(func(s *batch.GroupSettings) { s.MaxAttempts = 3 })
	c := r.join()
	stalled := Stalled{Err: code.New(code.OutcomeUnknown, "no majority")}
	r.step(stalled) // nothing is pending, so no commit would end a suspension
	r.push(batch.Record{})
	r.wantOffsets(c, 0)

	r.lagging = true
	r.push(batch.Record{})
	for range 5 {
		r.step(stalled)
		r.advance(time.Hour)
	}
	r.wantOffsets(c)
	r.commitAll()
	if got := r.take(c); len(got) != 2 {
		t.Fatalf("delivered %v after the stall, want both messages", got)
	}
}

func TestLeaderWithoutALeaseMakesNoClaims(t *testing.T) {
	r := newGroupRig(t, Config{Replicas: threeReplicas})
	r.create(func(*batch.GroupSettings) {})
	r.join()
	r.push(batch.Record{Delay: time.Second})
	var eff Effects
	r.c.Step(r.now+time.Minute.Microseconds(), Stalled{Err: code.New(code.OutcomeUnknown, "no lease")}, &eff)
	if len(eff.Hands) > 0 {
		t.Fatalf("claimed %+v, which cannot be delivered", eff.Hands)
	}
}

func TestConsumersOutliveUncommittedDeletion(t *testing.T) {
	for _, outcome := range []string{"commit", "write failure", "demotion"} {
		t.Run(outcome, func(t *testing.T) {
			r := newGroupRig(t, Config{Replicas: threeReplicas})
			r.create(nil)
			r.push(batch.Record{})
			c := r.join()
			r.wantOffsets(c, 0)
			r.lagging = true
			r.c.Step(r.now, &GroupCommand{group.Command{ID: [16]byte{9}, Op: group.Delete, Name: "g"}}, &r.eff)
			switch outcome {
			case "commit":
				r.perform()
				r.commitAll()
			case "write failure":
				r.fail()
				r.wantOffsets(c, 0)
			case "demotion":
				r.perform()
				r.step(Lost{Err: code.New(code.NotLeader, "deposed")})
			}
			if got, want := len(r.gone) > 0, outcome == "commit"; got != want {
				t.Fatalf("consumer removed = %v, want %v", got, want)
			}
		})
	}
}

// With tiny limits, lagging commits and failovers that lose the uncommitted tail, a key never has two
// messages in flight and every message is acknowledged in the end.
func TestGroupsDrainWithLaggingCommits(t *testing.T) {
	const messages = 600
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		memory := group.NewBudget(1)
		r := newGroupRig(t, Config{Replicas: threeReplicas, GroupMemory: memory, GroupLimits: group.Limits{
			Ranges: 1 + rng.IntN(4), Parked: 1 + rng.IntN(4), LookAhead: rng.IntN(4),
		}})
		r.create(func(s *batch.GroupSettings) { s.OrderByKey, s.MaxAttempts = true, 0 })
		records := make([]batch.Record, messages)
		for i := range records {
			records[i] = keyed(fmt.Sprint(i % 7))
			records[i].Delay = time.Duration(rng.IntN(3)*rng.IntN(30)) * time.Second
		}
		for some := range slices.Chunk(records, 50) {
			r.push(some...)
		}
		r.lagging = true
		c := r.joinFew(4)
		var held []group.Handed
		for step := 0; r.info().Totals.Acked < messages; step++ {
			if step > 100*messages {
				t.Fatalf("seed %d: stalled: %+v", seed, r.info())
			}
			for _, h := range r.take(c) {
				if slices.ContainsFunc(held, func(x group.Handed) bool { return x.Offset%7 == h.Offset%7 }) {
					t.Fatalf("seed %d: delivered %v while holding %v", seed, h, held)
				}
				held = append(held, h)
			}
			switch n := rng.IntN(400); {
			case n == 0:
				r.log = r.log[:r.c.log.mark]
				r.c.Close()
				r.open()
				c, held = r.joinFew(4), nil
			case n < 5:
				r.step(&LeaveGroup{Consumer: c, Delivered: 1 << 60})
				c, held = r.joinFew(4), nil
			case n < 100:
				r.step(Quorum{Length: r.c.log.mark + rng.Uint64N(r.c.log.length-r.c.log.mark+1)})
			case len(held) > 0:
				i := rng.IntN(len(held))
				r.step(r.settling([]group.Op{group.Ack, group.Ack, group.Nack, group.Release, group.Postpone}[n%5], 0, held[i]))
				held = slices.Delete(held, i, i+1)
			default:
				r.advance(200 * time.Millisecond)
			}
		}
		if r.c.Close(); memory.Used() != 0 {
			t.Fatalf("seed %d: %d bytes are still charged after Close", seed, memory.Used())
		}
	}
}

func TestAckOfALostMessageDoesNotSettleItsSuccessor(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	survives := len(r.log)
	r.push(batch.Record{})
	lost := r.wantOffsets(r.join(), 0)
	r.log = r.log[:survives]
	r.open()
	r.push(batch.Record{})
	if r.settleAt(1, group.Ack, lost[0]) == nil {
		t.Error("the ack was accepted")
	}
	r.wantOffsets(r.join(), 0)
}

func TestGroupCommandNeedsAMajorityUnderAckLeader(t *testing.T) {
	r := newGroupRig(t, Config{Replicas: threeReplicas, Rule: AckLeader})
	r.lagging = true
	r.step(&GroupCommand{group.Command{To: "command"}})
	if _, responded := r.got["command"]; responded {
		t.Error("responded without a majority")
	}
	r.commitAll()
	if _, responded := r.got["command"]; !responded {
		t.Error("no response although a majority confirmed")
	}
}
