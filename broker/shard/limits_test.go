// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"runtime"
	"strconv"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func (r *groupRig) advance(d time.Duration) {
	r.now += d.Microseconds()
	r.step(Time{})
}

// pushMany pushes n records, a multiple of 1,000.
func (r *groupRig) pushMany(n int, record func(i int) batch.Record) {
	records := make([]batch.Record, 1000)
	for from := 0; from < n; from += len(records) {
		for i := range records {
			records[i] = record(from + i)
		}
		r.push(records...)
	}
}

// settleAll settles deliveries until no more arrive, and returns their number.
func (r *groupRig) settleAll(c *group.Consumer, op group.Op) (n int) {
	for got := r.take(c); len(got) > 0; got = r.take(c) {
		x := &group.Settlement{Group: 7, Generation: r.cfg.Generation}
		for _, h := range got {
			x.Tokens = append(x.Tokens, group.Token{Op: op, HandOut: h.HandOut, Offset: h.Offset})
		}
		r.step(&Settle{List: []*group.Settlement{x}})
		n += len(got)
	}
	return n
}

func TestDeliveryResumesAtRangeLimit(t *testing.T) {
	const messages = 2000
	r := newGroupRig(t, Config{GroupLimits: group.Limits{Ranges: 900}})
	r.create(ordered)
	c := r.join()
	r.push(keyed("locked"))
	first := r.wantOffsets(c, 0)
	r.pushMany(messages, func(i int) batch.Record { return []batch.Record{keyed("locked"), {}}[i%2] })
	acked := r.settleAll(c, group.Ack)
	if i := r.info(); i.Held != group.HeldRanges {
		t.Fatalf("the limit is not reported: %+v", i)
	}
	r.push(batch.Record{})
	r.wantOffsets(c) // a new message could add a range
	r.ackAll(first)
	if acked += r.settleAll(c, group.Ack); acked != messages+1 {
		t.Fatalf("delivered %d of %d messages", acked, messages+1)
	}
}

func TestRetriesContinueAtParkedLimit(t *testing.T) {
	r := newGroupRig(t, Config{GroupLimits: group.Limits{Parked: 10}})
	r.create(nil)
	r.pushMany(1000, func(int) batch.Record { return batch.Record{} })
	c := r.joinFew(1)
	if n := r.settleAll(c, group.Nack); n != 10 || r.info().Held != group.HeldParked {
		t.Fatalf("%d messages are parked, want 10: %+v", n, r.info())
	}
	r.advance(time.Second)
	if n := r.settleAll(c, group.Ack); n != 1000 {
		t.Fatalf("delivered %d of 1000 messages", n)
	}
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestGroupsShareMemoryBudget(t *testing.T) {
	const messages, budget = 50_000, 4 << 20
	r := newGroupRig(t, Config{GroupMemory: group.NewBudget(budget)})
	r.pushMany(messages, func(i int) batch.Record { return keyed(strconv.Itoa(i)) })
	before := liveHeap()
	settings := batch.DefaultGroupSettings()
	ordered(&settings)
	for i := range 9 {
		name := strconv.Itoa(i)
		r.command(group.Command{Op: group.Create, Name: name, Group: uint64(100 + i), Settings: &settings})
		r.step(&JoinGroup{Group: name, Consumer: native(group.Consumer{Credit: &few{most: 1}})})
	}
	if grown := liveHeap() - before; grown > budget*3/2 {
		t.Errorf("the groups take %d bytes, with a budget of %d", grown, budget)
	}
	r.create(ordered)
	if n := r.settleAll(r.joinFew(256), group.Ack); n != messages {
		t.Errorf("the last group received %d of %d messages", n, messages)
	}
}

func TestDelayedBacklogDoesNotBlockReadyMessages(t *testing.T) {
	const messages, budget = 20_000, 128 << 10
	memory := group.NewBudget(budget)
	r := newGroupRig(t, Config{GroupMemory: memory})
	r.create(nil)
	r.pushMany(messages, func(i int) batch.Record { return batch.Record{Delay: time.Duration(1+i%20) * time.Hour} })
	r.push(batch.Record{})
	c := r.joinFew(256)
	if n := r.settleAll(c, group.Ack); n != 1 || memory.Used() > budget || r.info().Delayed != messages {
		t.Fatalf("delivered %d messages using %d bytes: %+v", n, memory.Used(), r.info())
	}
	for hour := range 20 {
		r.advance(time.Hour)
		if n := r.settleAll(c, group.Ack); n != messages/20 {
			t.Fatalf("hour %d: delivered %d messages, want %d", hour+1, n, messages/20)
		}
	}
}

// produce publishes the first batch of a producer.
func (r *groupRig) produce(id uint64) Answer {
	b := batch.NewBuilder(batch.Limits{})
	if err := b.Add(batch.Record{Value: []byte("v")}); err != nil {
		r.t.Fatal(err)
	}
	built, err := b.Build(id, 1, batch.None)
	if err != nil {
		r.t.Fatal(err)
	}
	r.step(&Publish{Batch: built, To: "produce"})
	return r.got["produce"]
}

func TestIdleProducersExpireWithoutAppends(t *testing.T) {
	r := newGroupRig(t, Config{})
	for id := range uint64(MaxProducers) {
		r.produce(id + 1)
	}
	if a := r.produce(MaxProducers + 1); a.Err == nil || a.Err.Code != code.ProducersFull {
		t.Fatalf("publish to a full table: %+v", a)
	}
	r.advance(ProducerIdle + time.Second)
	if a := r.produce(MaxProducers + 1); a.Err != nil {
		t.Fatal(a.Err)
	}
}

func TestClosedProducersDoNotFillTable(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.produce(1)
	for id := uint64(2); id < MaxProducers+200; id++ {
		if a := r.produce(id); a.Err != nil {
			t.Fatalf("producer %d: %v", id, a.Err)
		}
		r.step(CloseProducer{ID: id})
		if id == MaxProducers+100 {
			r.open()
		}
	}
	if a := r.produce(1); !a.Ack.Duplicate {
		t.Fatalf("the open producer was forgotten: %+v", a)
	}
}
