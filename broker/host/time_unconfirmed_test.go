// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"slices"
	"testing"
	"time"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// registerA lists a's current process in the catalog.
func (x *trio) registerA() {
	x.catalog.Version++
	x.catalog.Nodes = slices.Clone(x.catalog.Nodes)
	x.catalog.Nodes[0] = x.a.node
}

// restartAloneAndAhead returns a trio in which a has written 100 records, and has then restarted with
// its clock two minutes ahead and no other clock to compare it with. The functions run before the restart.
func restartAloneAndAhead(t *testing.T, maxAge time.Duration, before ...func(*trio)) *trio {
	t.Helper()
	x := newTrioOn(t, func(l *control.Log) { l.MaxAge, l.SegmentBytes = maxAge, 4<<10 }, "a")
	for range 100 {
		x.want(x.acked(x.publish(x.a)), "the publish was not acknowledged")
	}
	for _, f := range before {
		f(x)
	}
	x.b.cutOff, x.c.cutOff = true, true
	x.restart(&x.a, nil)
	x.a.ahead = 2 * time.Minute
	x.registerA()
	x.run(20 * time.Second)
	x.want(x.shard(x.a) != nil, "a does not serve")
	ahead := time.UnixMicro(x.shard(x.a).Now()).Sub(time.Unix(1e9, 0).Add(x.now))
	records := len(hosttest.Records(t, x.shard(x.a)))
	x.want(ahead <= 0 && records == 100, "the shard's time is %v ahead, and it has %d of 100 records", ahead, records)
	return x
}

func TestBrokerThatStartsAloneExpiresNothingByItsClock(t *testing.T) {
	x := restartAloneAndAhead(t, time.Minute)
	x.b.cutOff, x.c.cutOff = false, false
	x.run(5 * time.Second)
	x.wantTrueTime(x.a)
	x.run(time.Minute)
	x.want(x.shard(x.a).View().Start.Offset > 0, "retention has not resumed")
}

func TestBrokerThatStartsAlonePostponesACommitWhoseRecordsWouldExpireEarly(t *testing.T) {
	x := restartAloneAndAhead(t, 0, func(x *trio) {
		x.changeSlot(batch.SlotOpen)
		x.sent++
		request, builder := hosttest.StagedRequest(t, x.answers, x.sent, 7), batch.NewBuilder(batch.Limits{})
		_ = builder.Add(batch.Record{Value: []byte("v"), TTL: time.Minute}) // within every limit
		request.Publish.Batch, _ = builder.Build(7, 1, batch.None)
		x.want(x.shard(x.a).Submit(request) == nil, "the batch was refused")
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

func TestBrokerThatStartsAloneRefusesOnlyRecordsWithADelayOrTTL(t *testing.T) {
	x := restartAloneAndAhead(t, time.Minute)
	submit := func(rec batch.Record) uint64 {
		x.sent++
		x.want(x.shard(x.a).Submit(hosttest.RequestOf(t, x.answers, x.sent, rec)) == nil, "the inbox refused the record")
		x.settle()
		return x.sent
	}
	x.wantError(submit(batch.Record{Delay: time.Second}), code.Unavailable)
	x.wantError(submit(batch.Record{TTL: time.Second}), code.Unavailable)
	x.want(x.acked(submit(batch.Record{Priority: 1})), "the record with a priority was not acknowledged")
}

// The log is idle for longer than its age limit, so the held time is too early by more than that.
func TestRecordsStampedByAHeldTimeKeepTheirAgeLimit(t *testing.T) {
	for _, crashes := range []bool{false, true} {
		x := restartAloneAndAhead(t, time.Minute, func(x *trio) { x.now += time.Hour })
		for range 100 { // several segments' worth
			x.want(x.acked(x.publish(x.a)), "the publish was not acknowledged")
		}
		x.run(20 * time.Second)
		if crashes {
			x.restart(&x.a, nil)
			x.registerA()
		}
		x.b.cutOff, x.c.cutOff = false, false
		x.run(5 * time.Second)
		x.want(x.acked(x.publish(x.a)), "the publish was not acknowledged")
		x.run(30 * time.Second)
		start := x.shard(x.a).View().Start.Offset
		x.want(start > 0 && start <= 100, "crashes=%v: the log starts at %d, and the hold began at 100", crashes, start)
		_, err := x.a.disk.Stat("/data/unconfirmed-time.json")
		x.want(err != nil, "crashes=%v: the hold is still noted", crashes)
		x.run(time.Minute)
		x.want(x.shard(x.a).View().Start.Offset == 201, "crashes=%v: the records do not expire", crashes)
	}
}
