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

// put publishes one record under the condition that its key has this version.
func (l *log) put(key, val string, version uint64, edit ...func(*batch.Record)) {
	l.t.Helper()
	r := batch.Record{Key: []byte(key), Value: []byte(val), Timestamp: 1}
	for _, f := range edit {
		f(&r)
	}
	l.step(&shard.Publish{Batch: build(l.t, 0, 0, r), Conditions: []shard.Condition{{Version: version}}, To: val})
}

// set publishes one record without a condition.
func (l *log) set(key, val string, edit ...func(*batch.Record)) {
	l.t.Helper()
	r := batch.Record{Key: []byte(key), Value: []byte(val), Timestamp: 1}
	for _, f := range edit {
		f(&r)
	}
	l.step(&shard.Publish{Batch: build(l.t, 0, 0, r), To: val})
}

// learn completes the requested index build.
func (l *log) learn() {
	l.t.Helper()
	b := l.build
	if b == nil {
		l.t.Fatal("no index build was requested")
	}
	l.build = nil
	for _, x := range l.batches[b.From:b.Until] {
		if err := b.Add(x); err != nil {
			l.t.Fatal(err)
		}
	}
	l.step(shard.KeysBuilt{Build: b})
}

// learned builds the key index.
func (l *log) learned() {
	l.t.Helper()
	l.put("probe", "probe", 9999)
	l.flush()
	if wantOpening(l.lastResponse().Err) {
		l.learn()
	}
	l.flush()
}

func wantOpening(err *code.Error) bool { return err != nil && err.Code == code.Opening }

// wantStored checks that the last response acknowledges val at the offset.
func (l *log) wantStored(val string, offset uint64) {
	l.t.Helper()
	if a := l.lastResponse(); a.To != val || a.Err != nil || a.Ack.BaseOffset != offset {
		l.t.Fatalf("response to %v: %+v, %v; want %s stored at %d", a.To, a.Ack, a.Err, val, offset)
	}
}

func (l *log) wantConflict(val string, version uint64) {
	l.t.Helper()
	a := l.lastResponse()
	if a.To != val || a.Err == nil || a.Err.Code != code.Conflict || a.Err.Class != code.ClassFatal {
		l.t.Fatalf("response to %v: %+v, %v; want a conflict for %s", a.To, a.Ack, a.Err, val)
	}
	if have, ok := a.Err.Details.Get(code.DetailLatest); !ok || have != version {
		l.t.Fatalf("%s got version %d, want %d", val, have, version)
	}
}

// Of several publishes that expect one version, exactly one wins, even if all arrive before any is
// durable. The losers get their conflict only when the winner commits.
func TestExactlyOneWins(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.put("k", "first", 0)
	for i := range 5 {
		l.put("k", fmt.Sprintf("late%d", i), 0)
	}
	l.write()
	if len(l.responses) != 0 {
		t.Fatalf("responded before the pending batch committed: %+v", l.responses)
	}
	l.flush()
	if len(l.responses) != 6 || l.responses[0].Err != nil {
		t.Fatalf("got responses %+v, want 6, the first successful", l.responses)
	}
	l.wantConflict("late4", 1)
	l.put("k", "second", 1)
	l.flush()
	l.wantStored("second", 1)
	l.put("k", "stale", 1)
	l.flush()
	l.wantConflict("stale", 2)
	if d, _ := l.lastResponse().Err.Details.Get(code.DetailIndex); d != 0 {
		t.Errorf("index %d", d)
	}
}

// If the winner is rolled back, the loser gets no conflict. It is refused, and its retry wins.
func TestConflictWithARolledBackWriteIsNotReported(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.put("k", "first", 0)
	l.put("k", "late", 0)
	l.eff.Append = l.eff.Append[:0]
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	l.collect()
	if len(l.responses) != 2 {
		t.Fatalf("got responses %+v, want 2", l.responses)
	}
	for _, a := range l.responses {
		if a.Err == nil || a.Err.Code != code.StorageFull {
			t.Fatalf("%v got %v, want StorageFull", a.To, a.Err)
		}
	}
	l.put("k", "late", 0)
	l.flush()
	l.wantStored("late", 0)
}

// A key is absent if it was never written, was deleted, or has reached its deadline by the shard's
// clock, which never goes back. The same holds for an index that was rebuilt from the log.
func TestAbsentKeys(t *testing.T) {
	for _, again := range []bool{false, true} {
		t.Run(fmt.Sprintf("made again %v", again), func(t *testing.T) {
			l := newLog(t, shard.Config{})
			l.put("gone", "a", 0)
			l.set("gone", "", func(r *batch.Record) { r.Value = nil })
			l.set("empty", "")
			l.set("ttl", "b", func(r *batch.Record) { r.TTL = time.Second })
			l.set("long", "c", func(r *batch.Record) { r.TTL = 1 << 62 })
			l.flush()
			until := l.batches[len(l.batches)-2].AppendTime() + time.Second.Microseconds()
			if again {
				l.reopen()
			}
			l.now = until - 10
			l.learned()
			l.put("empty", "x", 0)
			l.flush()
			l.wantConflict("x", 3)
			l.put("long", "y", 0)
			l.flush()
			l.wantConflict("y", 5)
			l.now = until - 2
			l.put("ttl", "early", 0)
			l.flush()
			l.wantConflict("early", 4)
			l.now = until - 1 // the step is at until
			l.set("other", "passes the deadline")
			l.now = until - 500_000
			l.put("ttl", "z", 0)
			l.flush()
			l.wantStored("z", 6)
			l.put("gone", "back", 0)
			l.flush()
			l.wantStored("back", 7)
		})
	}
}

// All conditions of a batch must hold, or nothing is stored. Invalid conditions are rejected.
func TestConditionsOfOneBatch(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.put("a", "a1", 0)
	l.put("b", "b1", 0)
	l.flush()
	both := func(conds ...shard.Condition) shard.Answer {
		t.Helper()
		rec := func(k string) batch.Record { return batch.Record{Key: []byte(k), Value: []byte("2"), Timestamp: 1} }
		free := batch.Record{Value: []byte("no key"), Timestamp: 1}
		l.step(&shard.Publish{Batch: build(t, 0, 0, rec("a"), free, rec("b")), Conditions: conds, To: "both"})
		l.flush()
		return l.lastResponse()
	}
	length := l.core.View().Length
	for name, conds := range map[string][]shard.Condition{
		"the second fails":          {{Record: 0, Version: 1}, {Record: 2, Version: 1}},
		"record index out of range": {{Record: 0, Version: 1}, {Record: 3, Version: 2}},
		"no key":                    {{Record: 0, Version: 1}, {Record: 1, Version: 0}},
		"record indexes decrease":   {{Record: 2, Version: 2}, {Record: 0, Version: 1}},
		"twice":                     {{Record: 0, Version: 1}, {Record: 0, Version: 1}},
	} {
		a := both(conds...)
		want := code.BadRequest
		if name == "the second fails" {
			want = code.Conflict
			if i, ok := a.Err.Details.Get(code.DetailIndex); !ok || i != 2 {
				t.Errorf("the error names record %d, want 2", i)
			}
		}
		if a.Err == nil || a.Err.Code != want || l.core.View().Length != length {
			t.Errorf("%s: %+v, %v, length %d", name, a.Ack, a.Err, l.core.View().Length)
		}
	}
	if a := both(shard.Condition{Record: 0, Version: 1}, shard.Condition{Record: 2, Version: 2}); a.Err != nil || a.Ack.BaseOffset != 2 {
		t.Fatalf("with both conditions true: got %+v, want offset 2", a)
	}
}

// S7: the retry of a conditional batch that was stored is a duplicate, though its condition no longer holds.
func TestRetryOfConditionalPublishIsADuplicate(t *testing.T) {
	l := newLog(t, shard.Config{})
	try := func() {
		t.Helper()
		b := build(t, 7, 1, batch.Record{Key: []byte("k"), Value: []byte("v"), Timestamp: 1})
		l.step(&shard.Publish{Batch: b, Conditions: []shard.Condition{{}}, To: "try"})
	}
	try()
	try()
	l.flush()
	l.reopen()
	try()
	l.flush()
	if len(l.responses) != 3 {
		t.Fatalf("got responses %+v, want 3", l.responses)
	}
	for i, a := range l.responses {
		if a.Err != nil || a.Ack.BaseOffset != 0 || a.Ack.Duplicate != (i > 0) {
			t.Errorf("try %d: %+v, %v", i, a.Ack, a.Err)
		}
	}
}

// A shard with more keys than its limit refuses only conditions, never decides one wrongly, and
// accepts them again when it has fewer keys. Absent keys soon stop counting.
func TestKeysAreBounded(t *testing.T) {
	l := newLog(t, shard.Config{MaxKeys: 80, SegmentBytes: 4 << 10, MaxBytes: 8 << 10})
	l.put("k", "first", 0)
	for i := range 400 { // far more than the limit, but few of them live
		l.set(fmt.Sprintf("t%d", i), "x", func(r *batch.Record) { r.TTL = 5 * time.Microsecond })
		l.flush()
	}
	l.put("k", "second", 1)
	l.flush()
	l.wantStored("second", 401)
	for i := range 90 {
		l.set(fmt.Sprintf("k%d", i), "x")
	}
	l.flush()
	l.put("k", "third", 402)
	l.flush()
	if a := l.lastResponse(); a.Err == nil || a.Err.Code != code.TooMany || a.Err.Class != code.ClassRefused {
		t.Fatalf("with too many keys: %+v", a)
	}
	l.set("k", "free")
	l.flush()
	l.wantStored("free", 492)
	l.now += time.Hour.Microseconds()
	for i := range 300 { // until retention has deleted those keys
		l.set("k", fmt.Sprintf("%0100d", i))
		l.flush()
	}
	l.retainByBytes()
	l.learned()
	l.put("k", "fourth", 793)
	l.flush()
	l.wantStored("fourth", 793)
	l.put("k0", "new", 0) // keys that retention deleted are absent
	l.flush()
	l.wantStored("new", 794)
}

// An index that overflowed during its build is not used, even if there are fewer keys by then. An
// omitted key would seem absent.
func TestOverflowedKeyIndexIsNotUsed(t *testing.T) {
	l := newLog(t, shard.Config{MaxKeys: 80})
	for i := range 90 {
		l.set(fmt.Sprintf("k%d", i), "x", func(r *batch.Record) {
			if i < 70 {
				r.TTL = time.Second
			}
		})
	}
	l.flush()
	l.put("k89", "x", 0)
	l.flush()
	l.now += time.Minute.Microseconds()
	l.learn()
	l.put("k89", "x", 0)
	l.flush()
	wantCode(t, l.lastResponse().Err, code.TooMany)
	l.now += time.Hour.Microseconds()
	l.learned()
	l.put("k89", "x", 0)
	l.flush()
	l.wantConflict("x", 90)
}

// retainByBytes runs retention on the log's segments.
func (l *log) retainByBytes() {
	var segs []shard.Segment
	for _, b := range l.batches {
		if b.IsCheckpointStart() {
			segs = append(segs, shard.Segment{BaseSequence: b.Sequence(), BaseOffset: b.BaseOffset()})
		}
		segs[len(segs)-1].Bytes += int64(b.Size())
	}
	l.step(shard.Tick{Segments: segs})
	l.flush()
}

// If the log cannot be read, conditions are briefly refused with the cause, and then the build is
// retried. The result of an abandoned build is ignored.
func TestKeyIndexBuildIsRetriedAfterAReadError(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.set("k", "v")
	l.flush()
	l.put("k", "x", 1)
	l.flush()
	stale := l.build
	l.step(shard.KeysBuilt{Build: stale, Err: code.New(code.Unavailable, "no")})
	l.put("k", "x", 1)
	l.flush()
	wantCode(t, l.lastResponse().Err, code.Unavailable)
	l.now += 2 * time.Second.Microseconds()
	l.put("k", "x", 1)
	l.flush()
	wantCode(t, l.lastResponse().Err, code.Opening)
	l.step(shard.KeysBuilt{Build: stale}) // empty, so every key would seem absent
	l.put("k", "x", 0)
	l.flush()
	wantCode(t, l.lastResponse().Err, code.Opening)
	l.learn()
	l.put("k", "x", 1)
	l.flush()
	l.wantStored("x", 1)
}

// An unused index is dropped, and rebuilt on demand.
func TestUnusedKeyIndexIsDropped(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.put("k", "v", 0)
	l.flush()
	idle := l.core.KeysIdleAt()
	if idle == 0 {
		t.Fatal("there is no key index")
	}
	l.now = idle - 10
	l.step(shard.Tick{})
	if l.core.KeysIdleAt() == 0 {
		t.Fatal("the key index was dropped early")
	}
	l.now = idle
	l.step(shard.Tick{})
	if l.core.KeysIdleAt() != 0 {
		t.Fatal("the idle key index was not dropped")
	}
	l.learned()
	l.put("k", "w", 1)
	l.flush()
	l.wantStored("w", 1)
}

// A producer's last sequence counts only committed batches. Otherwise the producer would skip a
// batch that may be rolled back.
func TestProducerLast(t *testing.T) {
	l := newLog(t, shard.Config{})
	check := func(seq, offset uint64, known bool) {
		t.Helper()
		if s, o, k := l.core.ProducerLast(5); s != seq || o != offset || k != known {
			t.Fatalf("ProducerLast = %d at %d, %v; want %d at %d, %v", s, o, k, seq, offset, known)
		}
	}
	check(0, 0, false)
	l.publish(5, 3, 0, 2)
	l.write()
	check(0, 0, false)
	l.flush()
	check(3, 0, true)
	l.publish(5, 10, 3, 1)
	l.write()
	check(3, 0, true)
	l.flush()
	check(10, 2, true)
	l.reopen()
	check(10, 2, true)
}
