// SPDX-License-Identifier: Apache-2.0

package produce

import (
	"testing"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire/code"
)

func TestSequencesContinueAcrossTheWrap(t *testing.T) {
	const wrap = protocol.SequenceSpace
	for _, c := range []struct {
		last     uint64
		base     int32
		previous uint64
	}{
		{0, 0, 0},
		{10, 4, 4},                       // a retry
		{wrap + 3, 3, wrap + 3},          // the last batch crossed the wrap
		{wrap - 2, 5, wrap + 5},          // pipelined across it
		{wrap + 3, wrap - 2, wrap - 2},   // a retry from before it
		{5, wrap - 3, wrap - 3},          // never negative
		{7 * wrap, wrap - 1, 7*wrap - 1}, // many wraps later
	} {
		ch := chain{idempotent: true, last: c.last}
		if previous, sequence := ch.number(c.base, 5); previous != c.previous || sequence != c.previous+5 {
			t.Errorf("base %d after %d: got %d to %d, want to start at %d", c.base, c.last, previous, sequence, c.previous)
		}
	}
}

func outOfOrder(last uint64) *code.Error {
	return code.New(code.OutOfOrder, "out of order").With(code.DetailLastSequence, last)
}

func TestSuccessorInheritsRetriableFailure(t *testing.T) {
	now := time.Now()
	ch := chain{idempotent: true}
	first, second := numbering{base: 10}, numbering{base: 20}
	expect := func(l numbering, err *code.Error, at time.Time, want int16) {
		t.Helper()
		got := ch.judge(&l, err, at)
		if ch.finish(l, got, at); got == nil || got.Code != want {
			t.Fatalf("batch %d after %v: got %v, want code %d", l.base, err, got, want)
		}
	}
	expect(first, code.New(code.Opening, "opening"), now, errcode.NotLeaderOrFollower)
	expect(second, outOfOrder(10), now, errcode.NotLeaderOrFollower)
	expect(numbering{base: 30}, code.New(code.ProducerUnknown, "unknown"), now, errcode.NotLeaderOrFollower)
	expect(first, outOfOrder(5), now, errcode.OutOfOrderSequenceNumber) // its own fault

	expect(first, code.New(code.Timeout, "late"), now, errcode.RequestTimedOut)
	expect(second, outOfOrder(10), now.Add(2*failureMemory), errcode.OutOfOrderSequenceNumber)
}

func TestUnknownProducerBeginsOnlyWithItsOldestBatch(t *testing.T) {
	var ch *chain
	// begins reports whether a batch of ten records is sent as its producer's first. It then fails with
	// result, or is stored.
	begins := func(base int32, seesAllRetries bool, result *errcode.Error) bool {
		t.Helper()
		l := numbering{base: base, previous: uint64(base), sequence: uint64(base) + 10, seesAllRetries: seesAllRetries}
		if refusal := ch.judge(&l, code.New(code.ProducerUnknown, "unknown"), time.Now()); refusal != nil {
			if !refusal.Retriable() {
				t.Fatalf("batch %d: %v", base, refusal)
			}
			result = refusal
		}
		ch.finish(l, result, time.Now())
		return l.follows() == 0
	}
	for _, failure := range []int16{errcode.KafkaStorageError, errcode.MessageTooLarge} { // Java splits and retries the second
		ch = &chain{idempotent: true}
		if !begins(10, true, errcode.New(failure, "failed")) {
			t.Error("the first batch to the only broker does not begin")
		}
		if begins(20, true, nil) || begins(30, true, nil) {
			t.Errorf("a batch overtakes one that failed with code %d", failure)
		}
		if !begins(10, true, nil) || !begins(20, true, nil) {
			t.Error("a retry, or the successor of a stored batch, does not begin")
		}
		if begins(40, true, nil) {
			t.Error("a batch begins after a gap")
		}
	}
	ch = &chain{idempotent: true}
	if begins(20, false, nil) {
		t.Error("a batch overtakes one that may be in flight to another broker")
	}
	if !begins(10, false, nil) {
		t.Error("the retry of its predecessor does not begin")
	}
}

func TestSuccessorOfResentBatchIsResentOnce(t *testing.T) {
	ch := chain{idempotent: true}
	l := numbering{base: 20}
	ch.resends.Add(1)
	if got := ch.judge(&l, outOfOrder(10), time.Now()); got != nil {
		t.Fatalf("first refusal: %v", got)
	}
	if got := ch.judge(&l, outOfOrder(10), time.Now()); got == nil {
		t.Fatal("the batch is resent again")
	}
}

func TestBatchWithoutProducerSkipsFailedPredecessor(t *testing.T) {
	var ch chain
	l := numbering{previous: 4, sequence: 5}
	if got := ch.judge(&l, outOfOrder(3), time.Now()); got != nil || l.previous != 3 {
		t.Errorf("got %v, previous %d", got, l.previous)
	}
	if got := ch.judge(&l, code.New(code.ProducerUnknown, "unknown"), time.Now()); got != nil || l.previous != 0 {
		t.Errorf("got %v, previous %d", got, l.previous)
	}
}

func TestUnknownOutcomeIsNeverRefusedOrResent(t *testing.T) {
	for _, c := range code.All() {
		for _, idempotent := range []bool{false, true} {
			ch := chain{idempotent: idempotent}
			ch.resends.Add(1)
			got := ch.judge(&numbering{previous: 4, sequence: 5}, code.New(c, "failed").WithClass(code.ClassUnknown), time.Now())
			want := errcode.RequestTimedOut
			if c == code.OutOfOrder {
				want = errcode.OutOfOrderSequenceNumber // older than any retry
			}
			if got == nil || got.Code != want {
				t.Errorf("%v: got %v, want code %d", c, got, want)
			}
		}
	}
}
