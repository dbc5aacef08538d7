// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"fmt"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func (l *log) tell(id string) {
	l.t.Helper()
	r := batch.Record{Value: []byte("v"), Timestamp: 1, Headers: []batch.Header{{Key: batch.DedupHeader, Value: []byte(id)}}}
	l.step(&shard.Publish{Batch: build(l.t, 0, 0, r), To: id})
}

// A dedup id counts for the window from the append time of its first record, and duplicates do not
// extend it. A restart or retention changes nothing.
func TestDedupWindow(t *testing.T) {
	between := map[string]func(l *log){
		"nothing": func(*log) {},
		"restart": func(l *log) { l.reopen() },
		"retention": func(l *log) {
			for i := range 200 {
				l.set("k", fmt.Sprintf("%0100d", i))
				l.flush()
			}
			l.retainByBytes()
			if l.core.View().Start.Offset == 0 {
				l.t.Fatal("retention deleted nothing")
			}
		},
		"retention and restart": func(l *log) {
			for i := range 200 {
				l.set("k", fmt.Sprintf("%0100d", i))
				l.flush()
			}
			l.retainByBytes()
			l.reopen()
		},
	}
	for name, happens := range between {
		t.Run(name, func(t *testing.T) {
			l := newLog(t, shard.Config{DedupWindow: 10 * time.Second, SegmentBytes: 4 << 10, MaxBytes: 8 << 10})
			began := l.now
			var firsts []uint64
			for _, at := range []time.Duration{0, 6 * time.Second, 12 * time.Second, 18 * time.Second} {
				l.now = began + at.Microseconds()
				l.tell("x")
				l.flush()
				a := l.lastResponse()
				if a.Err != nil || a.Ack.Duplicate != (at == 6*time.Second || at == 18*time.Second) {
					t.Fatalf("at %v: %+v, %v", at, a.Ack, a.Err)
				}
				if !a.Ack.Duplicate {
					firsts = append(firsts, a.Ack.BaseOffset)
				} else if a.Ack.BaseOffset != firsts[len(firsts)-1] {
					t.Fatalf("at %v: the original is at offset %d, but the duplicate's ack has %d", at, firsts[len(firsts)-1], a.Ack.BaseOffset)
				}
				happens(l)
			}
		})
	}
}

// The window ends to the microsecond, by append time.
func TestDedupWindowEnds(t *testing.T) {
	l := newLog(t, shard.Config{DedupWindow: time.Second})
	l.tell("x")
	l.flush()
	first := l.batches[len(l.batches)-1].AppendTime()
	l.now = first + 999_999 - 1
	l.tell("x")
	l.flush()
	if !l.lastResponse().Ack.Duplicate {
		t.Fatal("a duplicate within the window was stored")
	}
	l.now = first + 1_000_000 - 1
	l.tell("x")
	l.flush()
	if a := l.lastResponse(); a.Ack.Duplicate || a.Ack.BaseOffset != 1 {
		t.Fatalf("after the window: %+v", a)
	}
}

// At the limit of ids, a new one is refused with a retry delay. Known ids and records without an id
// are unaffected.
func TestDedupIsBounded(t *testing.T) {
	l := newLog(t, shard.Config{DedupWindow: time.Second, MaxDedupIDs: 100})
	for i := range 101 {
		l.tell(fmt.Sprint(i))
		l.flush()
	}
	a := l.lastResponse()
	wantCode(t, a.Err, code.TooMany)
	if a.Err.Class != code.ClassRefused || a.Err.RetryAfter <= 0 || a.Err.RetryAfter > time.Second {
		t.Errorf("refused with %+v", a.Err)
	}
	l.tell("7")
	l.flush()
	if a := l.lastResponse(); !a.Ack.Duplicate {
		t.Errorf("a known id: %+v", a)
	}
	l.publish(0, 0, 0, 1)
	l.flush()
	if a := l.lastResponse(); a.Err != nil {
		t.Errorf("no id: %v", a.Err)
	}
	l.reopen()
	l.now += a.Err.RetryAfter.Microseconds()
	l.tell("100")
	l.flush()
	if a := l.lastResponse(); a.Err != nil || a.Ack.Duplicate {
		t.Errorf("below the limit again: got %+v, want the record stored", a)
	}
}

// An id is remembered only with its record. After a failed write the retry is stored, and no
// duplicate is reported before the original is durable.
func TestDedupIDIsRolledBackWithItsRecord(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.tell("x")
	l.tell("x")
	l.eff.Append = l.eff.Append[:0]
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	l.collect()
	for _, a := range l.responses {
		wantCode(t, a.Err, code.StorageFull)
	}
	l.tell("x")
	l.tell("x")
	l.write()
	if len(l.responses) != 2 {
		t.Fatalf("responded before the flush: %+v", l.responses)
	}
	l.flush()
	if len(l.responses) != 4 || l.responses[2].Ack.Duplicate || !l.responses[3].Ack.Duplicate || l.responses[3].Ack.Generation != 1 {
		t.Fatalf("got responses %+v, want an ack and then a duplicate", l.responses[2:])
	}
}
