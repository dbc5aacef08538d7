// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"math"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func dedupID(id string) func(*batch.Record) {
	return func(r *batch.Record) { r.Headers = []batch.Header{{Key: batch.DedupHeader, Value: []byte(id)}} }
}

func identified(id string, key []byte) batch.Record {
	r := batch.Record{Key: key, Value: []byte("v"), Timestamp: 1}
	dedupID(id)(&r)
	return r
}

// sendID publishes a record with an id and a key, and returns its ack.
func (l *log) sendID(id string, key []byte) shard.Ack {
	l.t.Helper()
	l.step(&shard.Publish{Batch: build(l.t, 0, 0, identified(id, key)), To: id})
	l.flush()
	a := l.lastResponse()
	if a.Err != nil {
		l.t.Fatalf("id %q with the key %q: %v", id, key, a.Err)
	}
	return a.Ack
}

func (l *log) wantNewID(id, key string) (offset uint64) {
	l.t.Helper()
	ack := l.sendID(id, []byte(key))
	if ack.Duplicate {
		l.t.Fatalf("id %q with the key %q is a duplicate of offset %d", id, key, ack.BaseOffset)
	}
	return ack.BaseOffset
}

func (l *log) wantKnownID(id, key string, offset uint64) {
	l.t.Helper()
	if ack := l.sendID(id, []byte(key)); !ack.Duplicate || ack.BaseOffset != offset {
		l.t.Fatalf("id %q with the key %q: got %+v, want a duplicate of offset %d", id, key, ack, offset)
	}
}

func (l *log) checkpoint() {
	l.core.Roll(l.now, 0, &l.eff)
	l.flush()
}

// raiseFormat sets SharedIDs while the shard is open.
func (l *log) raiseFormat() {
	l.cfg.SharedIDs = true
	l.core.Update(l.cfg)
}

// appendIDs stores a batch with several ids, as another leader has done, and reopens the log.
func (l *log) appendIDs(records ...batch.Record) {
	l.t.Helper()
	builder := batch.NewBuilder(batch.Limits{})
	builder.ShareIDs()
	for _, r := range records {
		if err := builder.Add(r); err != nil {
			l.t.Fatal(err)
		}
	}
	b, err := builder.Build(0, 0, batch.None)
	if err != nil {
		l.t.Fatal(err)
	}
	last := l.batches[len(l.batches)-1]
	b.Assign(batch.Assigned{Sequence: last.Sequence() + 1, BaseOffset: last.NextOffset(), Generation: last.Generation(), AppendTime: l.now})
	l.batches = append(l.batches, b)
	l.reopen()
	if !l.core.NeedsRecords(b[:batch.HeaderSize]) {
		l.t.Error("a state note would skip the ids")
	}
}

// R17: a duplicate has the same id and the same key.
func TestDedupComparesIDAndKey(t *testing.T) {
	l := newLog(t, shard.Config{SharedIDs: true})
	long := make([]byte, batch.MaxKey)
	records := []batch.RecordID{
		{ID: []byte("ab")},
		{ID: []byte("ab"), Key: []byte{}},
		{ID: []byte("ab"), Key: []byte("c")},
		{ID: []byte("a"), Key: []byte("bc")},
		{ID: []byte("ab"), Key: long},
		{ID: []byte("ab"), Key: slices.Concat(long[1:], []byte{1})},
	}
	sendAll := func(duplicate bool) {
		for i, r := range records {
			if ack := l.sendID(string(r.ID), r.Key); ack.Duplicate != duplicate || ack.BaseOffset != uint64(i) {
				t.Fatalf("record %d: got %+v, want duplicate=%t", i, ack, duplicate)
			}
		}
	}
	sendAll(false)
	l.reopenFromNote()
	eachRecovery(l, func() { sendAll(true) })
}

func TestDedupIgnoresKeysBeforeTheRaise(t *testing.T) {
	l := cache(t)
	l.add("a", 5, dedupID("x"))
	l.flush()
	eachRecovery(l, func() {
		l.know()
		l.wantKnownID("x", "b", 0)
	})
	if types := l.entryTypes(0); types[batch.TypeDedup] != 1 || types[batch.TypeDedupHashes]+types[batch.TypeDedupSums] != 0 {
		t.Errorf("the entries by type are %v, which release 0.14 does not read as before", types)
	}
}

// R17: only the ids of a checkpoint from before the raise match any key, and only within their window.
func TestDedupIDsOutlastTheRaise(t *testing.T) {
	for name, raise := range map[string]func(*log){
		"open": (*log).raiseFormat,
		"restart": func(l *log) {
			l.cfg.SharedIDs = true
			l.reopen()
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLog(t, shard.Config{DedupWindow: time.Minute})
			old := l.wantNewID("old", "a")
			l.checkpoint()
			l.reopen()
			l.now += (30 * time.Second).Microseconds()
			recent := l.wantNewID("recent", "a")
			raise(l)
			other := l.wantNewID("recent", "b")
			eachRecovery(l, func() {
				l.wantKnownID("old", "a", old)
				l.wantKnownID("old", "b", old)
				l.wantKnownID("recent", "a", recent)
				l.wantKnownID("recent", "b", other)
			})
			l.now += (30 * time.Second).Microseconds()
			l.wantNewID("old", "a")
			l.wantNewID("old", "b")
			l.wantKnownID("recent", "a", recent)
		})
	}
}

// R17: a leader whose catalog lags learns of the raise from its log.
func TestLaggingLeaderComparesKeys(t *testing.T) {
	for name, evidence := range map[string]func(*log){
		"checkpoint": func(l *log) {
			l.checkpoint()
			l.reopen()
		},
		"batch": func(l *log) { l.appendIDs(identified("y", nil), identified("z", nil)) },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLog(t, shard.Config{SharedIDs: true})
			a, b := l.wantNewID("x", "a"), l.wantNewID("x", "b")
			l.cfg.SharedIDs = false
			evidence(l)
			c := l.wantNewID("x", "c")
			eachRecovery(l, func() {
				l.wantKnownID("x", "a", a)
				l.wantKnownID("x", "b", b)
				l.wantKnownID("x", "c", c)
			})
			l.now += shard.DefaultDedupWindow.Microseconds()
			l.publish(0, 0, 0, 1) // the table is empty now
			l.checkpoint()
			l.reopen()
			l.wantNewID("x", "a")
			l.wantNewID("x", "b")
		})
	}
}

// R17: if the log does not show the raise, a lagging leader still knows each id, and later also its key.
func TestLaggingLeaderKeepsKeysForTheRaise(t *testing.T) {
	l := newLog(t, shard.Config{SharedIDs: true})
	a, b := l.wantNewID("x", "a"), l.wantNewID("x", "b")
	l.cfg.SharedIDs = false
	l.reopen()
	l.wantKnownID("x", "b", b)
	l.raiseFormat()
	l.wantKnownID("x", "a", a)
	l.wantNewID("x", "c")
}

func TestEveryIDOfABatchIsReplayed(t *testing.T) {
	l := newLog(t, shard.Config{SharedIDs: true})
	l.wantNewID("first", "k")
	l.appendIDs(identified("x", []byte("a")), batch.Record{Value: []byte("plain")}, identified("x", []byte("b")))
	l.reopenFromNote()
	eachRecovery(l, func() {
		l.wantKnownID("x", "a", 1)
		l.wantKnownID("x", "b", 3)
	})
}

func TestRepairKeepsTheKeysOfDedupIDs(t *testing.T) {
	for _, raised := range []bool{false, true} {
		l := &holedLog{t: t, salvage: shard.NewSalvage(time.Hour), next: batch.Assigned{Generation: 1, AppendTime: 1}}
		if raised {
			l.salvage.CompareKeys()
		}
		l.add(batch.BuildCheckpoint()...)
		l.lose()
		l.add(build(t, 0, 0, identified("x", []byte("a"))))
		hashes, texts := salvaged[batch.DedupHashes](l), salvaged[batch.Dedup](l)
		if !raised {
			if len(hashes) != 0 || len(texts) != 1 {
				t.Errorf("format version 9: the checkpoint has %+v and %+v", hashes, texts)
			}
			continue
		}
		if len(hashes) != 1 || hashes[0].Rows[0].Hash != batch.HashID([]byte("x"), []byte("a")) {
			t.Errorf("format version 10: the checkpoint has %+v and %+v", hashes, texts)
		}
	}
}

// rememberedSum returns the sums for the repeat of an increment, without a read of the log.
func (l *log) rememberedSum(id, key string, offset uint64) []int64 {
	retry := &shard.Publish{Batch: build(l.t, 0, 0, identified(id, []byte(key))), Derives: []shard.Derive{{Op: shard.OpAdd}}}
	return l.core.RememberedSums(retry, offset)
}

// C3: the table has the sum of an increment after any recovery, but only for its own key.
func TestSumIsRememberedWithItsID(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.SharedIDs = true })
	l.add("a", 5, dedupID("x"))
	l.add("a", 2, dedupID("y"))
	l.add("b", math.MinInt64, dedupID("x"))
	l.flush()
	l.wantNewID("put", "a")
	check := func() {
		for offset, want := range []struct {
			id, key string
			sums    []int64
		}{{"x", "a", []int64{5}}, {"y", "a", []int64{7}}, {"x", "b", []int64{math.MinInt64}}, {"put", "a", nil}} {
			if got := l.rememberedSum(want.id, want.key, uint64(offset)); !slices.Equal(got, want.sums) {
				t.Fatalf("offset %d has the sums %v, want %v", offset, got, want.sums)
			}
		}
		if got := l.rememberedSum("x", "b", 0); got != nil {
			t.Fatalf("another key gets the sums %v", got)
		}
	}
	eachRecovery(l, check)
	l.reopenFromNote()
	check()
}

// C3: before the raise another key is a duplicate too, but must not learn the sum.
func TestSumIsNotLeakedToAnotherKey(t *testing.T) {
	l := cache(t)
	l.add("a", 5, dedupID("x"))
	l.flush()
	if own, other := l.rememberedSum("x", "a", 0), l.rememberedSum("x", "b", 0); !slices.Equal(own, []int64{5}) || other != nil {
		t.Errorf("its own key gets %v, and another %v", own, other)
	}
}

// C3: the sum of a failed write must not become that of the next record at its offset.
func TestSumIsRolledBackWithItsRecord(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.SharedIDs = true })
	l.wantNewID("first", "k")
	l.add("a", 5, dedupID("x"))
	l.eff.Append = l.eff.Append[:0]
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	l.collect()
	l.add("a", 6, dedupID("x"))
	l.flush()
	if got := l.rememberedSum("x", "a", 1); !slices.Equal(got, []int64{6}) {
		t.Errorf("the sums are %v, want 6", got)
	}
}

func TestCheckpointHasNoValueOfAPut(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.SharedIDs = true })
	put := identified("x", []byte("pin"))
	put.Value = []byte("1234")
	l.step(&shard.Publish{Batch: build(t, 0, 0, put), To: "put"})
	l.flush()
	l.checkpoint()
	if types := l.entryTypes(0); types[batch.TypeDedupHashes] != 1 || types[batch.TypeDedupSums] != 0 {
		t.Errorf("the entries by type are %v", types)
	}
}
