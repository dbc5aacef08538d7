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

func TestLateWriteIsIgnoredAfterItsProducerIsForgotten(t *testing.T) {
	l := newLog(t, shard.Config{DedupWindow: time.Minute})
	l.external(7, 1, time.Second) // a proxy keeps the first attempt
	l.external(8, 1, 0)
	l.external(8, 1, 2*time.Second) // it keeps the second
	for id := range uint64(300) {
		if a := l.external((1+id)<<8, 1, time.Second); a.Err != nil { // ids that differ only in their lowest byte can collide
			t.Fatal(a.Err)
		}
	}
	l.now += (125 * time.Second).Microseconds()
	l.core.Roll(l.now, 0, &l.eff)
	l.flush()
	l.reopen()
	stored := len(l.seen)
	// A shard that still remembered the producers would report duplicates, and the fences would be untested.
	wantCode(t, l.external(7, 1, 0).Err, code.OutOfOrder)
	wantCode(t, l.external(8, 1, time.Second).Err, code.OutOfOrder)
	if len(l.seen) != stored {
		t.Errorf("%d writes are stored twice", len(l.seen)-stored)
	}
}

func (l *log) slowOriginal(producer uint64, took time.Duration) shard.Answer {
	l.step(&shard.Publish{Batch: records(l.t, producer, 1, 1), External: true, SlowOriginal: true, Doubt: took, To: "slow"})
	l.flush()
	return l.lastResponse()
}

func TestSlowOriginalIsRefusedOnlyIfItsRetryMayBeForgotten(t *testing.T) {
	const upload = 5 * time.Minute
	l := newLog(t, shard.Config{})
	l.external(7, 1, time.Second) // the retry overtakes the upload
	for id := range uint64(200) {
		l.external(100+id, 1, 0)
	}
	l.now += upload.Microseconds()
	if err := l.slowOriginal(8, upload).Err; err != nil {
		t.Errorf("while nothing is forgotten: %v", err)
	}

	for n := range uint64(50_000) { // these displace both the retry's producer and its fence
		l.external(1000+n%300, 1+n/300, time.Second)
	}
	wantCode(t, l.slowOriginal(7, upload).Err, code.OutOfOrder)
	l.core.Roll(l.now, 0, &l.eff)
	l.flush()
	l.reopen()
	wantCode(t, l.slowOriginal(7, upload).Err, code.OutOfOrder)
	if a := l.external(7, 1, 0); a.Err != nil || a.Ack.Duplicate {
		t.Errorf("the test proves nothing, because the shard remembers the retry: %+v, %v", a.Ack, a.Err)
	}
}

// Attempts of conditional writes arrive in any order, among failed writes, crashes and a full disk. Once an
// attempt is reported as fenced, no earlier one may be stored.
func TestFencedRefusalIsFinal(t *testing.T) {
	l, rng := newLog(t, shard.Config{SegmentBytes: 4 << 10}), rand.New(rand.NewPCG(3, 4))
	type attempt struct{ producer, number uint64 }
	l.learned()
	for step := range uint64(6000) {
		switch rng.IntN(12) {
		case 0:
			l.eff.Append = l.eff.Append[:0]
			l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
			l.collect()
		case 1:
			l.collect() // a crash loses the unwritten batches, but not the responses
			l.reopen()
			l.learned()
		case 2:
			l.step(shard.Space{Full: rng.IntN(4) == 0})
		case 3, 4:
			l.set("lock", "", func(r *batch.Record) { r.Value = nil })
		case 5, 6, 7:
			l.flush()
		default:
			a := attempt{1 + step/20 + rng.Uint64N(2), rng.Uint64N(4)}
			l.step(&shard.Publish{
				Batch:    build(t, a.producer, 1, batch.Record{Key: []byte("lock"), Value: []byte("v"), Timestamp: 1}),
				External: a.producer%2 == 0, Doubt: time.Duration(a.number) * time.Second, Attempt: uint32(a.number),
				Conditions: []shard.Condition{{}}, FenceCopies: a.producer%4 == 0, To: a,
			})
		}
	}
	fenced, stored := map[uint64]uint64{}, map[uint64]uint64{}
	for _, r := range l.responses {
		switch a, ok := r.To.(attempt); {
		case ok && isFenced(r.Err):
			fenced[a.producer] = max(fenced[a.producer], a.number)
		case ok && r.Err == nil && !r.Ack.Duplicate:
			stored[a.producer] = a.number
		}
	}
	for producer, number := range stored {
		if number < fenced[producer] {
			t.Errorf("producer %d: attempt %d is stored, although attempt %d was refused", producer, number, fenced[producer])
		}
	}
	if len(fenced) < 50 || len(stored) < 50 {
		t.Errorf("only %d writes were fenced, and %d stored", len(fenced), len(stored))
	}
}

func TestFenceNeedsAMajorityWithWeakAcks(t *testing.T) {
	l := newLog(t, shard.Config{Replicas: []string{"n1", "n2", "n3"}, Rule: shard.AckLeader})
	confirm := func() {
		l.step(shard.Quorum{Length: uint64(len(l.batches)), Copies: 2})
		l.collect()
	}
	l.publish(1, 1, 0, 1)
	l.flush()
	confirm()
	l.step(shard.Space{Full: true})
	if a := l.external(7, 1, time.Second); a.To == "external" {
		t.Fatalf("the refusal came before a majority had its fence: %v", a.Err)
	}
	confirm()
	if err := l.lastResponse().Err; !isFenced(err) {
		t.Errorf("the refusal is not fenced: %v", err)
	}
}

func TestVerdictsAreBoundedAndSpareFirstAttempts(t *testing.T) {
	l := newLog(t, shard.Config{})
	var sequence uint64
	retry := func() *code.Error {
		sequence++
		return l.external(7, sequence, time.Second).Err
	}
	for retry() == nil {
		if sequence > 100_000 {
			t.Fatal("the table has no bound")
		}
	}
	wantCode(t, l.lastResponse().Err, code.Overloaded)
	batches := len(l.batches)
	if a := l.external(7, sequence, 0); a.Err != nil || len(l.batches) != batches+1 {
		t.Errorf("a first attempt took %d batches: %v", len(l.batches)-batches, a.Err)
	}
	l.now += (3 * time.Minute).Microseconds()
	if err := retry(); err != nil {
		t.Errorf("after three minutes: %v", err)
	}
}

func TestPolledLockDisplacesNoRecords(t *testing.T) {
	l := newLog(t, shard.Config{MaxBytes: 1 << 20})
	l.learned()
	l.set("lock", "holder")
	l.flush()
	batches := len(l.batches)
	poll := func(producer uint64) {
		l.step(&shard.Publish{
			Batch:    build(t, producer, 1, batch.Record{Key: []byte("lock"), Value: []byte("v"), Timestamp: 1}),
			External: true, FenceCopies: true, Conditions: []shard.Condition{{}}, To: "poll",
		})
		l.flush()
	}
	poll(7)
	err := l.lastResponse().Err
	wantCode(t, err, code.Conflict)
	if len(l.batches) != batches || isFenced(err) {
		t.Errorf("the refusal took %d batches of a log with a size limit; fenced: %v", len(l.batches)-batches, isFenced(err))
	}

	l.now += (90 * time.Second).Microseconds()
	l.set("lock", "", func(r *batch.Record) { r.Value = nil })
	l.flush()
	poll(7)
	wantCode(t, l.lastResponse().Err, code.OutOfOrder) // a proxy's copy
	poll(8)
	if l.lastResponse().Err != nil {
		t.Errorf("another caller: %v", l.lastResponse().Err)
	}
}

// isFenced reads a refusal as a client does. A core may not import the package of frames, which has that rule.
func isFenced(err *code.Error) bool {
	return err != nil && err.Class != code.ClassUnknown && err.Code != code.OutOfOrder &&
		err.Details.Set.Has(code.DetailLastSequence)
}
