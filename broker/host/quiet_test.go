// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

// play runs the steps of a script while the clock stands still. The leader, a, takes a turn only if it is woken.
// play returns the steps after which it was.
//
// The steps are "publish", "flush" for the leader's flush, and "b" or "c" for a follower's ack.
func (x *trio) play(script string) (woken string) {
	x.t.Helper()
	deliver := func() {
		for ; len(x.queue) > 0; x.queue = x.queue[1:] {
			x.queue[0]()
		}
	}
	leader := x.a.Replicas()[0]
	var steps []string
	for step := range strings.FieldsSeq(script) {
		switch follower := map[string]*member{"b": x.b, "c": x.c}[step]; step {
		case "publish":
			x.sent++
			x.want(x.shard(x.a).Submit(hosttest.Request(x.t, x.answers, x.sent, hosttest.Value(x.sent))) == nil, "the publish was refused")
		case "flush":
			x.want(x.a.Jobs() == 1, "the leader has %d jobs, want its flush", x.a.Jobs())
			x.a.Work(x.t.Context())
		default:
			follower.TurnReplica(x.t.Context(), follower.Replicas()[0])
		}
		if deliver(); leader.Busy() {
			steps = append(steps, step)
			x.a.TurnReplica(x.t.Context(), leader)
			deliver()
		}
	}
	return strings.Join(steps, " ")
}

// newBusyTrio returns a trio that has committed a record, and allows no weak acks.
func newBusyTrio(t *testing.T) *trio {
	x := newTrio(t, func(l *control.Log) { l.MinAck = control.AckQuorum })
	x.publish(x.a)
	return x
}

func TestLeaderTakesTwoTurnsForABatch(t *testing.T) {
	for script, want := range map[string]string{
		"publish flush b c": "publish b",
		"publish c flush b": "publish flush",
		"publish b c flush": "publish flush",
		// An ack commits the first batch while the second is being flushed.
		"publish flush publish b flush c": "publish publish b flush",
	} {
		x := newBusyTrio(t)
		woken := x.play(script)
		x.want(woken == want && x.acked(x.sent), "%s: the leader was woken by %q, want %q and a commit", script, woken, want)
	}
}

func TestEndOfFlushStartsTheNextRound(t *testing.T) {
	x := newBusyTrio(t)
	x.play("publish")
	// The second request cannot begin until the flush has ended. Busy would report it even without a wake-up.
	x.play("publish")
	x.a.Work(t.Context())
	x.want(x.a.Replicas()[0].Woken(), "the flush has not woken the leader")
}

func TestFailedFlushWakesTheLeader(t *testing.T) {
	x := newBusyTrio(t)
	x.play("publish")
	x.a.faults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Err: syscall.EIO})
	x.play("flush")
	x.want(x.shard(x.a) == nil, "the leader still serves")
}

func TestWeakAcksNeedEveryTurn(t *testing.T) {
	x := newBusyTrio(t)
	x.catalog.Logs = slices.Clone(x.catalog.Logs)
	x.catalog.Logs[0].MinAck = control.AckLeader
	x.catalog.Logs[0].Version++
	x.catalog.Version++
	x.run(0)
	woken := x.play("publish flush b c")
	x.want(woken == "publish flush b c", "the leader was woken by %q", woken)
}
