// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func (l *log) external(producer, sequence uint64, doubt time.Duration) shard.Answer {
	l.t.Helper()
	l.step(&shard.Publish{Batch: records(l.t, producer, sequence, 1), External: true, Doubt: doubt, To: "external"})
	l.flush()
	return l.lastResponse()
}

// The writes of one span arrive in any order and any number of times, across checkpoints and restarts.
func TestExternalSequenceIsStoredOnce(t *testing.T) {
	l, rng := newLog(t, shard.Config{SegmentBytes: 4 << 10}), rand.New(rand.NewPCG(1, 2))
	offsets := map[uint64]uint64{}
	for step := range uint64(4000) {
		sequence := 1 + step/4 + rng.Uint64N(shard.ExternalSpan)
		a := l.external(7, sequence, 0)
		first, repeated := offsets[sequence]
		if a.Err != nil || a.Ack.Duplicate != repeated || (repeated && a.Ack.BaseOffset != first) {
			t.Fatalf("sequence %d, stored before: %v at %d; got %+v, %v", sequence, repeated, first, a.Ack, a.Err)
		}
		offsets[sequence] = a.Ack.BaseOffset
		if rng.IntN(200) == 0 {
			l.reopen()
		}
	}
	if a := l.external(7, 1, 0); a.Err == nil || a.Err.Class != code.ClassUnknown {
		t.Errorf("a sequence below the window: %+v, %v", a.Ack, a.Err)
	}
}

func TestExternalProducersHaveTheirOwnLimit(t *testing.T) {
	const limit = 1500
	l := newLog(t, shard.Config{MaxProducers: 2, MaxExternals: limit / 5})
	for id := range uint64(limit) {
		if a := l.external(100+id, 1, 0); a.Err != nil {
			t.Fatal(a.Err)
		}
	}
	l.reopen()
	wantCode(t, l.external(9000, 1, 0).Err, code.ProducersFull)
	l.publish(1, 1, 0, 1)
	l.flush()
	if err := l.lastResponse().Err; err != nil {
		t.Errorf("a native producer: %v", err)
	}

	idle := shard.MinExternalIdle + time.Second
	l.now += idle.Microseconds()
	if a := l.external(9000, 1, 0); a.Err != nil {
		t.Errorf("once the others are idle: %v", a.Err)
	}
	if a := l.external(100, 1, idle); a.Err == nil || a.Err.Class != code.ClassUnknown {
		t.Errorf("the retry of a forgotten producer: %+v, %v", a.Ack, a.Err)
	}
	if a := l.external(100+limit-1, 1, idle); !a.Ack.Duplicate {
		t.Errorf("the retry of a remembered producer: %+v, %v", a.Ack, a.Err)
	}
}

func TestShortLivedExternalProducersLockNoOneOut(t *testing.T) {
	limit := shard.MaxExternalProducers
	if testing.Short() {
		limit = 1000
	}
	l := newLog(t, shard.Config{DedupWindow: time.Hour, MaxExternals: limit})
	began := l.now
	for id := range uint64(6 * limit) { // that many each minute
		if a := l.external(100+id, 1, 0); a.Err != nil {
			t.Fatalf("client %d: %v", id, a.Err)
		}
		l.now += time.Minute.Microseconds() / int64(limit)
	}
	l.core.Roll(l.now, 0, &l.eff)
	l.flush()
	l.reopen()
	if a := l.external(100, 1, time.Duration(l.now-began)*time.Microsecond); a.Err == nil || a.Err.Class != code.ClassUnknown {
		t.Errorf("the retry of a producer that was forgotten early: %+v, %v", a.Ack, a.Err)
	}
}

func TestExternalProducerIDNeedsItsSecret(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.external(7, 1, 0)
	l.publish(7, 2, 0, 1)
	l.flush()
	wantCode(t, l.lastResponse().Err, code.PermissionDenied)
	l.step(shard.CloseProducer{ID: 7})
	if first, second := l.external(7, 1, 0), l.external(7, 2, 0); !first.Ack.Duplicate || second.Err != nil || second.Ack.Duplicate {
		t.Errorf("got %+v, then %+v", first, second)
	}
}

func TestProbeStoresNothing(t *testing.T) {
	l := newLog(t, shard.Config{DedupWindow: time.Hour, MaxDedupIDs: 1})
	probe := func(id string, shards uint32) shard.Answer {
		r := batch.Record{Timestamp: 1, Headers: []batch.Header{{Key: batch.DedupHeader, Value: []byte(id)}}}
		l.step(&shard.Publish{Batch: build(t, 0, 0, r), Probe: shards, To: id})
		l.flush()
		return l.lastResponse()
	}
	l.tell("a")
	l.flush()
	stored := len(l.batches)
	if a := probe("a", 2); !a.Ack.Duplicate {
		t.Errorf("a stored id: %+v, %v", a.Ack, a.Err)
	}
	for _, x := range []struct {
		shards  uint32
		askMore bool
	}{{2, true}, {2, false}, {3, true}} {
		err := probe("b", x.shards).Err
		wantCode(t, err, code.NotFound)
		if (err.RetryAfter >= time.Hour) != x.askMore {
			t.Errorf("%+v: probes are needed for %v", x, err.RetryAfter)
		}
		l.now += (2 * time.Hour).Microseconds()
	}
	if len(l.batches) != stored {
		t.Errorf("probes stored %d batches", len(l.batches)-stored)
	}
}

func TestExternalWriteThatFailedIsForgotten(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.external(7, 1, 0)
	for _, id := range []uint64{7, 8} {
		l.step(&shard.Publish{Batch: records(t, id, 2, 1), External: true, To: "external"})
	}
	l.eff.Append = l.eff.Append[:0]
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	l.collect()
	for _, repeated := range []bool{false, true} {
		for _, id := range []uint64{7, 8} {
			responses := len(l.responses)
			if a := l.external(id, 2, 0); len(l.responses) == responses || a.Err != nil || a.Ack.Duplicate != repeated {
				t.Errorf("producer %d, repeated %v: %+v, %v", id, repeated, a.Ack, a.Err)
			}
		}
		l.reopen()
	}
}
