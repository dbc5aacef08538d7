// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// cache returns a log that keeps the newest record of each key.
func cache(t *testing.T, edit ...func(*shard.Config)) *log {
	t.Helper()
	cfg := shard.Config{KeepNewest: true}
	for _, f := range edit {
		f(&cfg)
	}
	var l *log
	cfg.Read = func(sequence, offset uint64) (batch.Record, error) {
		return shard.FindRecord(l.batches[sequence], offset)
	}
	l = newLog(t, cfg)
	l.know()
	return l
}

// know builds the key index.
func (l *log) know() {
	l.t.Helper()
	l.step(shard.Time{})
	l.collect()
	if l.build != nil {
		l.learn()
	}
	if l.core.View().Keys == nil {
		l.t.Fatal("the key index was not built")
	}
}

func ttl(d time.Duration) func(*batch.Record) { return func(r *batch.Record) { r.TTL = d } }

// pass advances the time and runs the timers that are due.
func (l *log) pass(to int64) {
	l.now = to - 1
	l.step(shard.Time{})
	l.flush()
}

// derive publishes one record that is computed from its key's value.
func (l *log) derive(op shard.Op, key, val string, producer, seq, previous uint64, edit ...func(*batch.Record)) {
	l.t.Helper()
	r := batch.Record{Key: []byte(key), Timestamp: 1}
	if op != shard.OpTouch {
		r.Value = []byte(val)
	}
	for _, f := range edit {
		f(&r)
	}
	l.step(&shard.Publish{Batch: build(l.t, producer, seq, r), Previous: previous, Derives: []shard.Derive{{Op: op}}, To: val})
}

func (l *log) add(key string, delta int64, edit ...func(*batch.Record)) {
	l.t.Helper()
	l.derive(shard.OpAdd, key, strconv.FormatInt(delta, 10), 0, 0, 0, edit...)
}

func (l *log) wantSum(want int64) {
	l.t.Helper()
	if a := l.lastResponse(); a.Err != nil || len(a.Ack.Sums) != 1 || a.Ack.Sums[0] != want {
		l.t.Fatalf("got %+v, %v; want the sum %d", a.Ack, a.Err, want)
	}
}

// value returns a key's value, found through the index.
func (l *log) value(key string) (string, bool) {
	l.t.Helper()
	v := l.core.View()
	e, ok := v.Keys.Get([]byte(key))
	if !ok || !v.Holds(e, max(l.now, v.LastAppend)) {
		return "", false
	}
	r, err := shard.FindRecord(l.batches[e.Sequence], e.Offset)
	if err != nil {
		l.t.Fatalf("%s at %+v: %v", key, e, err)
	}
	return string(r.Value), true
}

func (l *log) wantValue(key, want string) {
	l.t.Helper()
	if have, ok := l.value(key); !ok || have != want {
		l.t.Fatalf("%s holds %q, %v; want %q", key, have, ok, want)
	}
}

func (l *log) wantAbsent(key string) {
	l.t.Helper()
	if have, ok := l.value(key); ok {
		l.t.Fatalf("%s holds %q, want nothing", key, have)
	}
}

// expired returns the keys of the expiry tombstones.
func (l *log) expired() (keys []string) {
	for _, b := range l.batches {
		if !b.IsExpired() {
			continue
		}
		var m batch.Meta
		for metas := b.Metas(); ; {
			ok, err := metas.Next(&m)
			if err != nil {
				l.t.Fatal(err)
			}
			if !ok {
				break
			}
			keys = append(keys, string(m.Key))
		}
	}
	return keys
}

// An expired key gets exactly one expiry tombstone, even if it expired while the shard had no
// leader. A key that was overwritten or deleted first gets none.
func TestKeysExpireOnce(t *testing.T) {
	for _, down := range []bool{false, true} {
		t.Run(fmt.Sprintf("down %v", down), func(t *testing.T) {
			l := cache(t)
			l.set("ends", "1", ttl(time.Second))
			l.set("again", "1", ttl(time.Second))
			l.set("kept", "1", ttl(time.Second))
			l.set("deleted", "1", ttl(time.Second))
			l.set("long", "1", ttl(time.Hour))
			l.flush()
			end := l.now + time.Second.Microseconds()
			l.set("again", "2", ttl(2*time.Second))
			l.set("kept", "2") // a put without a TTL removes the TTL
			l.set("deleted", "", func(r *batch.Record) { r.Value = nil })
			l.flush()
			if down {
				l.reopen()
				l.now = end + 10
				l.know()
			}
			l.wantValueUntil("ends", end, down)
			l.pass(end + 10)
			l.wantAbsent("ends")
			l.wantValue("again", "2")
			l.wantValue("kept", "2")
			l.pass(end + 20)
			if got := fmt.Sprint(l.expired()); got != "[ends]" {
				t.Fatalf("expired %s", got)
			}
			l.pass(end + time.Minute.Microseconds())
			l.reopen()
			l.know()
			l.pass(end + 2*time.Minute.Microseconds())
			if got := fmt.Sprint(l.expired()); got != "[ends again]" {
				t.Fatalf("expired %s", got)
			}
			l.wantValue("long", "1")
		})
	}
}

// wantValueUntil checks the value just before its expiry, unless that time has passed.
func (l *log) wantValueUntil(key string, end int64, passed bool) {
	l.t.Helper()
	if passed {
		l.wantAbsent(key)
		return
	}
	l.now = end - 10
	l.wantValue(key, "1")
}

// A key that is overwritten between its expiry and its tombstone keeps the new value, even while
// that is pending.
func TestExpiryIsDecidedInAppendOrder(t *testing.T) {
	l := cache(t)
	l.set("k", "1", ttl(time.Second))
	l.flush()
	l.now += 2 * time.Second.Microseconds()
	l.set("k", "2")
	l.step(shard.Time{})
	l.flush()
	l.pass(l.now + 10)
	if got := l.expired(); len(got) > 0 {
		t.Fatalf("expired %v", got)
	}
	l.wantValue("k", "2")
}

// If many keys expire at once, each step expires a limited number and the next step continues.
func TestManyKeysExpire(t *testing.T) {
	l := cache(t)
	const n = 10_000
	l.setExpiring("k", n, time.Second)
	l.flush()
	l.now += 2 * time.Second.Microseconds()
	for range 4 {
		l.step(shard.Time{})
		if len(l.eff.Append) > 1 {
			t.Fatalf("one step appended %d batches, want at most 1", len(l.eff.Append))
		}
		if l.eff.Expired > n/2 {
			t.Fatalf("one step expired %d keys", l.eff.Expired)
		}
		l.flush()
	}
	if got := len(l.expired()); got != n {
		t.Fatalf("%d keys expired, want %d", got, n)
	}
	if at := l.core.Next(); at != 0 {
		t.Fatalf("Next() = %d, want 0", at)
	}
}

// setExpiring publishes n new keys in one batch.
func (l *log) setExpiring(prefix string, n int, after time.Duration) {
	l.t.Helper()
	recs := make([]batch.Record, n)
	for i := range recs {
		recs[i] = batch.Record{Key: fmt.Append(nil, prefix, i), Value: []byte("1"), Timestamp: 1, TTL: after}
	}
	l.step(&shard.Publish{Batch: build(l.t, 0, 0, recs...), To: prefix})
}

// Each commit brings more keys than a step expires without load.
func TestExpiryKeepsUpWithWrites(t *testing.T) {
	l := cache(t)
	const perCommit = 10_000
	for round := range 10 {
		l.now += time.Second.Microseconds()
		l.step(shard.Time{})
		l.setExpiring(fmt.Sprint(round, "/"), perCommit, time.Millisecond)
		l.flush()
		if n := l.core.View().Keys.Len(); n > 2*perCommit {
			t.Fatalf("after %d commits, the index has %d keys", round+1, n)
		}
	}
}

// Only live keys make the refusal of a new key final.
func TestExpiredKeysOnlyDelayANewKey(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.MaxKeys = 10 })
	want := func(keys int, refusal code.Code) {
		t.Helper()
		l.setExpiring("new", keys, time.Hour)
		l.write()
		if err := l.lastResponse().Err; err == nil || err.Code != refusal {
			t.Fatalf("%d new keys: got %v, want %v", keys, err, refusal)
		}
	}
	l.setExpiring("brief", 4, time.Second)
	l.setExpiring("lasting", 6, time.Hour)
	l.flush()
	want(1, code.TooMany)
	l.now += 2 * time.Second.Microseconds()
	want(5, code.TooMany)
	want(4, code.Overloaded)
	l.step(shard.Time{}) // the tombstones make space before they commit
	l.setExpiring("new", 4, time.Hour)
	l.flush()
	l.wantValue("new3", "1")
}

// Uncommitted keys count towards the limit, so the size of the index would understate it.
func TestRefusalAtMaxKeysStatesTheLimit(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.MaxKeys = 10 })
	l.setExpiring("new", 11, time.Hour)
	l.write()
	if err := l.lastResponse().Err; err == nil || !strings.Contains(err.Message, "limit of 10 keys") {
		t.Errorf("got %v, want an error that states the limit", err)
	}
}

// An increment returns the new sum, in append order. A retry counts once, and a value that is not a
// number stays unchanged.
func TestCounters(t *testing.T) {
	l := cache(t)
	l.add("n", 5)
	l.add("n", -7)
	l.flush()
	l.wantSum(-2)
	l.wantValue("n", "-2")
	l.reopen()
	l.know()
	l.add("n", 10)
	l.flush()
	l.wantSum(8)
	l.set("n", "100")
	l.add("n", 1)
	l.flush()
	l.wantSum(101)
	l.set("n", "", func(r *batch.Record) { r.Value = nil })
	l.add("n", 1)
	l.flush()
	l.wantSum(1)

	l.derive(shard.OpAdd, "n", "4", 9, 1, 0)
	l.flush()
	l.wantSum(5)
	l.derive(shard.OpAdd, "n", "4", 9, 1, 0)
	l.flush()
	if a := l.lastResponse(); a.Err != nil || !a.Ack.Duplicate {
		t.Fatalf("the retry: %+v, %v", a.Ack, a.Err)
	}
	l.wantValue("n", "5")

	l.set("text", "one")
	l.set("high", "9223372036854775807")
	l.flush()
	length := l.core.View().Length
	for _, key := range []string{"text", "high"} {
		l.add(key, 1)
		l.flush()
		wantCode(t, l.lastResponse().Err, code.NotANumber)
	}
	l.derive(shard.OpAdd, "n", "1.5", 0, 0, 0)
	l.flush()
	wantCode(t, l.lastResponse().Err, code.BadRequest)
	if l.core.View().Length != length {
		t.Fatal("a refused increment was stored")
	}
}

// A refusal that depends on a pending batch waits for its commit, and fails if it is rolled back.
func TestRefusedIncrementWaitsForPendingWrites(t *testing.T) {
	l := cache(t)
	l.set("n", "text")
	l.add("n", 1)
	l.collectResponses()
	if len(l.responses) > 0 {
		t.Fatalf("responded before the pending batch committed: %+v", l.responses)
	}
	l.eff.Append = l.eff.Append[:0]
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	l.collect()
	wantCode(t, l.lastResponse().Err, code.StorageFull)
	l.add("n", 1)
	l.flush()
	l.wantSum(1)
}

// collectResponses takes the responses, and leaves the batches unwritten.
func (l *log) collectResponses() {
	l.responses = append(l.responses, l.eff.Answers...)
	l.eff.Answers = l.eff.Answers[:0]
}

func TestInitialTTLAppliesOnlyToAnAbsentKey(t *testing.T) {
	l := cache(t)
	count := func(key string) { l.derive(shard.OpAddInitialTTL, key, "1", 0, 0, 0, ttl(time.Second)) }
	l.set("lasting", "10")
	count("n")
	end := l.now + time.Second.Microseconds()
	l.now += 300_000
	count("n") // the first is still pending
	l.flush()
	l.now += 300_000
	count("n")
	count("lasting")
	l.flush()
	l.wantValue("n", "3")
	l.now = end + 10 // the key has expired, but no turn has removed it
	count("n")
	l.flush()
	l.pass(end + 900_000)
	l.wantValue("n", "1")
	l.pass(end + 1_100_000)
	l.wantAbsent("n")
	l.wantValue("lasting", "11")
}

// An increment keeps the key's deadline unless it sets a new one. A touch keeps the value and
// replaces or removes the deadline.
func TestDeadlinesOfDerivedRecords(t *testing.T) {
	l := cache(t)
	l.add("n", 1, ttl(time.Second))
	l.set("v", "value", ttl(time.Second), func(r *batch.Record) { r.Headers = []batch.Header{{Key: "h", Value: []byte("x")}} })
	l.flush()
	end := l.now + time.Second.Microseconds()
	l.now += 500_000
	l.add("n", 1)
	l.derive(shard.OpTouch, "v", "", 0, 0, 0, ttl(10*time.Second))
	l.flush()
	l.pass(end + 10)
	l.wantAbsent("n")
	l.wantValue("v", "value")
	l.derive(shard.OpTouch, "v", "", 0, 0, 0)
	l.flush()
	l.pass(end + time.Hour.Microseconds())
	l.wantValue("v", "value")
	e, _ := l.core.View().Keys.Get([]byte("v"))
	if r, err := shard.FindRecord(l.batches[e.Sequence], e.Offset); err != nil || len(r.Headers) != 1 || r.Headers[0].Key != "h" {
		t.Fatalf("headers %+v, %v", r.Headers, err)
	}
	l.derive(shard.OpTouch, "n", "", 0, 0, 0, ttl(time.Second))
	l.flush()
	wantCode(t, l.lastResponse().Err, code.NotFound)
}

// The cached sum of a batch that was rolled back is forgotten, because another record reuses its
// offset.
func TestSumOfARolledBackBatchIsForgotten(t *testing.T) {
	for name, lose := range map[string]func(l *log){
		"refused": func(l *log) {
			l.step(&shard.Publish{
				Batch:   build(t, 0, 0, batch.Record{Key: []byte("n"), Value: []byte("5"), Timestamp: 1}, batch.Record{Key: []byte("one too many"), Timestamp: 1, Value: []byte("v")}),
				Derives: []shard.Derive{{Op: shard.OpAdd}}, To: "refused",
			})
			l.flush()
			wantCode(t, l.lastResponse().Err, code.TooMany)
		},
		"not written": func(l *log) {
			l.add("n", 5)
			l.eff.Append = l.eff.Append[:0]
			l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
			l.collect()
			wantCode(t, l.lastResponse().Err, code.StorageFull)
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := cache(t, func(cfg *shard.Config) { cfg.MaxKeys = 1 })
			l.set("n", "1")
			l.flush()
			lose(l)
			l.set("n", "100")
			l.add("n", 1)
			l.flush()
			l.wantSum(101)
		})
	}
}

// A touched counter keeps its headers, even while its sum is cached.
func TestTouchedCounterKeepsItsHeaders(t *testing.T) {
	l := cache(t)
	l.add("n", 1, func(r *batch.Record) { r.Headers = []batch.Header{{Key: "h", Value: []byte("x")}} })
	l.derive(shard.OpTouch, "n", "", 0, 0, 0, ttl(time.Second))
	l.flush()
	e, _ := l.core.View().Keys.Get([]byte("n"))
	if r, err := shard.FindRecord(l.batches[e.Sequence], e.Offset); err != nil || string(r.Value) != "1" || len(r.Headers) != 1 || r.Headers[0].Key != "h" {
		t.Fatalf("%q with headers %+v, %v", r.Value, r.Headers, err)
	}
}

// Increments of one key in one batch apply in order.
func TestIncrementsInOneBatchApplyInOrder(t *testing.T) {
	l := cache(t)
	rec := func(key, val string) batch.Record {
		return batch.Record{Key: []byte(key), Value: []byte(val), Timestamp: 1}
	}
	l.step(&shard.Publish{
		Batch:   build(t, 0, 0, rec("n", "1"), rec("other", "text"), rec("n", "2"), rec("m", "3")),
		Derives: []shard.Derive{{Record: 0, Op: shard.OpAdd}, {Record: 2, Op: shard.OpAdd}, {Record: 3, Op: shard.OpAdd}}, To: "all",
	})
	l.flush()
	if a := l.lastResponse(); a.Err != nil || fmt.Sprint(a.Ack.Sums) != "[1 3 3]" {
		t.Fatalf("got %+v, %v; want sums [1 3 3]", a.Ack, a.Err)
	}
	l.wantValue("n", "3")
	l.wantValue("other", "text")
	for _, ds := range [][]shard.Derive{{{Record: 4, Op: shard.OpAdd}}, {{Record: 0, Op: shard.OpAdd}, {Record: 0, Op: shard.OpAdd}}, {{Record: 0, Op: 9}}} {
		l.step(&shard.Publish{Batch: build(t, 0, 0, rec("n", "1"), rec("n", "1")), Derives: ds, To: "bad"})
		l.flush()
		wantCode(t, l.lastResponse().Err, code.BadRequest)
	}
}

// At its key limit, a log with a complete index refuses new keys and nothing else.
func TestNewKeysAreBounded(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.MaxKeys = 3 })
	for i := range 3 {
		l.set(fmt.Sprintf("k%d", i), "1")
	}
	l.flush()
	l.set("k3", "1")
	l.flush()
	wantCode(t, l.lastResponse().Err, code.TooMany)
	l.set("k1", "2")
	l.flush()
	l.wantValue("k1", "2")
	l.set("k0", "", func(r *batch.Record) { r.Value = nil })
	l.flush()
	l.set("k3", "1")
	l.flush()
	l.wantValue("k3", "1")
	l.step(shard.KeyRoom{Err: code.New(code.TooMany, "no memory")})
	l.set("k1", "", func(r *batch.Record) { r.Value = nil })
	l.flush()
	l.set("k4", "1")
	l.flush()
	wantCode(t, l.lastResponse().Err, code.TooMany)
	l.step(shard.KeyRoom{})
	l.set("k4", "1")
	l.flush()
	l.wantValue("k4", "1")
}

// If touched values do not fit in one batch, the error names the last of them, which can be sent in
// another batch.
func TestTouchedValuesThatDoNotFitOneBatch(t *testing.T) {
	l := cache(t)
	val := strings.Repeat("x", 3<<20)
	var touches []batch.Record
	var derives []shard.Derive
	for i, key := range []string{"a", "b", "c"} {
		l.set(key, val)
		l.flush()
		touches = append(touches, batch.Record{Key: []byte(key), Timestamp: 1, TTL: time.Hour})
		derives = append(derives, shard.Derive{Record: i, Op: shard.OpTouch})
	}
	touches = append(touches, batch.Record{Key: []byte("d"), Value: []byte("v"), Timestamp: 1})
	l.step(&shard.Publish{Batch: build(t, 0, 0, touches...), Derives: derives, To: "all"})
	l.flush()
	a := l.lastResponse()
	wantCode(t, a.Err, code.TooLarge)
	if i, ok := a.Err.Details.Get(code.DetailIndex); !ok || i != 2 || a.Err.Class != code.ClassFatal {
		t.Fatalf("got %v with index %d (set %v), want a fatal error with index 2", a.Err, i, ok)
	}
	l.step(&shard.Publish{Batch: build(t, 0, 0, touches[0], touches[1], touches[3]), Derives: derives[:2], To: "two"})
	l.flush()
	if a := l.lastResponse(); a.Err != nil {
		t.Fatal(a.Err)
	}
}

// A refusal at the key limit that depends on pending keys waits for their commit, and fails if they
// are rolled back.
func TestKeyLimitRefusalWaitsForPendingKeys(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.MaxKeys = 1 })
	l.set("a", "1")
	l.set("b", "1")
	l.collectResponses()
	if len(l.responses) > 0 {
		t.Fatalf("responded before the pending batch committed: %+v", l.responses)
	}
	l.eff.Append = l.eff.Append[:0]
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	l.collect()
	wantCode(t, l.lastResponse().Err, code.StorageFull)
	l.set("b", "1")
	l.flush()
	l.wantValue("b", "1")
	l.set("c", "1")
	l.flush()
	wantCode(t, l.lastResponse().Err, code.TooMany)
}
