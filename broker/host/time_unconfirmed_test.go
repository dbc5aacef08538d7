// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"slices"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// assignAlone makes a's current process the leader and the only member.
func (x *trio) assignAlone(generation uint64) {
	x.catalog.Version++
	x.catalog.Nodes = slices.Clone(x.catalog.Nodes)
	x.catalog.Nodes[0] = x.a.node
	x.catalog.Assignments = []control.Assignment{{
		Log: x.catalog.Logs[0].ID, Leader: "a", Generation: generation,
		Replication: &control.Replication{Members: []string{"a"}, LeaderStart: x.a.node.Incarnation.StartID},
	}}
}

// restartAloneAndAhead returns a trio in which a has written 100 records, and has then restarted with
// its clock two minutes ahead and no other clock to compare it with. The functions run before the restart.
func restartAloneAndAhead(t *testing.T, maxAge time.Duration, before ...func(*trio)) *trio {
	t.Helper()
	x := &trio{t: t, now: time.Second, answers: hosttest.NewAnswers()}
	x.catalog.Logs = []control.Log{hosttest.Log(func(l *control.Log) { l.MaxAge, l.SegmentBytes = maxAge, 4<<10 })}
	x.a, x.b, x.c = x.add("a"), x.add("b"), x.add("c")
	x.assignAlone(1)
	x.run(2 * time.Second)
	for range 100 {
		x.want(x.acked(x.publish(x.a)), "the publish was not acknowledged")
	}
	for _, f := range before {
		f(x)
	}
	x.b.cutOff, x.c.cutOff = true, true
	x.restart(&x.a, nil)
	x.a.ahead = 2 * time.Minute
	x.assignAlone(2)
	x.run(20 * time.Second)
	x.want(x.shard(x.a) != nil, "a does not serve")
	ahead := time.UnixMicro(x.shard(x.a).Now()).Sub(time.Unix(1e9, 0).Add(x.now))
	records := len(hosttest.Records(t, x.shard(x.a)))
	x.want(ahead <= 0 && records == 100, "the shard's time is %v ahead, and it has %d of 100 records", ahead, records)
	return x
}

func TestBrokerThatStartsAloneExpiresNothingByItsClock(t *testing.T) {
	x := restartAloneAndAhead(t, time.Minute)
	x.wantError(x.publish(x.a), code.Unavailable) // it would be stamped too early, and so expire too early
	x.b.cutOff, x.c.cutOff = false, false
	x.run(5 * time.Second)
	x.wantTrueTime(x.a)
	x.run(time.Minute)
	x.want(x.shard(x.a).View().Start.Offset > 0, "retention has not resumed")
}

func TestBrokerThatStartsAlonePostponesACommitWhoseRecordsWouldExpireEarly(t *testing.T) {
	x := restartAloneAndAhead(t, time.Minute, func(x *trio) {
		x.changeSlot(batch.SlotOpen)
		x.sent++
		x.want(x.shard(x.a).Submit(stagedRequest(t, x.answers, x.sent, 7)) == nil, "the batch was refused")
		x.settle()
		x.want(x.acked(x.sent), "the batch was not staged")
	})
	x.changeSlot(batch.SlotCommitted)
	x.want(x.shard(x.a).View().Ceiling == 100, "the record was stamped with an unconfirmed time")
	x.b.cutOff, x.c.cutOff = false, false
	x.run(5 * time.Second)
	x.want(x.shard(x.a).View().Ceiling == 101, "the release has not resumed")
}

func TestBrokerThatStartsAloneStoresRecordsThatCannotExpire(t *testing.T) {
	x := restartAloneAndAhead(t, 0)
	x.want(x.acked(x.publish(x.a)), "the publish was not acknowledged")
	x.b.cutOff = false // one clock against one: the earlier counts
	x.run(5 * time.Second)
	x.wantTrueTime(x.a)
}

// A claim or a backoff that began before the time jumps forward would end early.
func TestBrokerThatStartsAloneAdmitsNoConsumer(t *testing.T) {
	x := restartAloneAndAhead(t, 0)
	join := func() *code.Error {
		to := host.Func(func(shard.Answer) {})
		return x.shard(x.a).Post(&shard.JoinGroup{Group: "g", Consumer: &group.Consumer{}, To: to}, to)
	}
	err := join()
	x.want(err != nil && err.Code == code.Unavailable && err.RetryAfter > 0, "the join returned %v", err)
	x.b.cutOff = false
	x.run(5 * time.Second)
	err = join()
	x.want(err == nil, "with a second clock, the join returned %v", err)
}
