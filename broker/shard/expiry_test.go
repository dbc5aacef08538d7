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

// agedTopic returns a Kafka topic whose keys "a" and "b" are past its retention of an hour.
func agedTopic(t *testing.T, edit ...func(*shard.Config)) *log {
	t.Helper()
	l := cache(t, append(edit, func(c *shard.Config) {
		c.Cleanup = shard.Cleanup{Retention: time.Hour, KafkaTopic: true, DeletePolicy: true}
	})...)
	l.produce("a", "old")
	l.produce("b", "old")
	l.flush()
	l.now += time.Hour.Microseconds()
	return l
}

// produce publishes a record as the Kafka listener does.
func (l *log) produce(key, value string) {
	l.step(&shard.Publish{Batch: build(l.t, 0, 0, batch.Record{Key: []byte(key), Value: []byte(value), Timestamp: 1000}), FromKafka: true})
}

// judge starts an expiry scan and passes it every record.
func (l *log) judge() *shard.Expire {
	l.t.Helper()
	l.look()
	if l.scan == nil {
		l.t.Fatal("no expiry scan was requested")
	}
	var page []shard.StoredRecord
	for _, b := range l.batches {
		var r shard.StoredRecord
		for metas := b.Metas(); ; {
			if ok, _ := metas.Next(&r.Meta); !ok {
				break
			}
			r.Offset, r.Sequence, r.AppendTime = metas.Offset(), b.Sequence(), metas.AppendTime()
			r.Origin = metas.Origin(&r.Meta)
			page = append(page, r)
		}
	}
	ev, _ := l.scan.Judge(page, l.core.View().Ceiling, func(*shard.StoredRecord) bool { return true })
	return ev
}

func TestRetentionIsDecidedInAppendOrder(t *testing.T) {
	l := agedTopic(t)
	ev := l.judge()
	l.produce("a", "new")
	l.step(ev)
	l.flush()
	l.wantValue("a", "new")
	if got := fmt.Sprint(l.expired()); got != "[b]" {
		t.Errorf("expired %s, want only b", got)
	}
}

func TestTrimOfACacheIsDecidedInAppendOrder(t *testing.T) {
	l := cache(t)
	l.produce("a", "old")
	l.produce("b", "old")
	l.flush()
	ev := &shard.TrimKeys{Offset: 2, Keys: [][]byte{[]byte("a"), []byte("b")}, Last: true}
	l.produce("a", "new")
	l.step(ev)
	if trimmed := l.core.View().Trimmed; trimmed != 0 {
		t.Errorf("the log is trimmed to %d before the commit", trimmed)
	}
	l.flush()
	l.wantValue("a", "new")
	if got, v := fmt.Sprint(l.expired()), l.core.View(); got != "[b]" || v.Trimmed != 2 {
		t.Errorf("expired %s and trimmed to %d, want only b, and 2", got, v.Trimmed)
	}
}

func TestRetentionThatIsRaisedDuringAScanExpiresNothing(t *testing.T) {
	l := agedTopic(t)
	ev := l.judge()
	l.cfg.Cleanup.Retention = 2 * time.Hour
	l.core.Update(l.cfg)
	l.step(ev)
	l.flush()
	wantCode(t, l.lastResponse().Err, code.Conflict)
	l.wantValue("a", "old")
}

func TestStaleCatalogSuspendsExpiry(t *testing.T) {
	l := agedTopic(t)
	l.stale = true
	l.look()
	if l.scan != nil {
		t.Fatal("a scan started with a stale catalog")
	}
	l.stale = false
	ev := l.judge()
	l.stale = true
	l.look()
	l.step(ev)
	l.flush()
	l.wantValue("a", "old")
}

func TestCompactionWaitsForALagThatMayHaveChanged(t *testing.T) {
	l := cache(t, small)
	l.fill()
	l.cfg.Cleanup.MinLag = time.Hour
	l.core.Update(l.cfg)
	l.relocateAll()
	if len(l.moves) > 0 {
		t.Fatal("a compaction that began before the lag was set deleted its segment")
	}
	l.now += 2 * time.Hour.Microseconds()
	l.stale = true
	l.look()
	if l.head != nil {
		t.Fatal("a compaction started with a stale catalog")
	}
	l.stale = false
	l.look()
	if l.head == nil {
		t.Fatal("no compaction started after the lag")
	}
}

// Kafka's keys and headers may be as large as a batch.
func TestTombstonesAndRelocationsOfLargeRecordsFitTheirBatches(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.SegmentBytes = 32 << 20 })
	large := make([]byte, 3<<20)
	for i := range byte(3) {
		for _, r := range []batch.Record{
			{Key: append([]byte{i}, large...), Value: []byte("v"), TTL: time.Hour},
			{Key: []byte{i}, Value: []byte("v"), Headers: []batch.Header{{Key: "h", Value: large}}},
		} {
			builder := batch.NewBuilder(batch.Limits{Key: batch.MaxBatch, HeaderBytes: batch.MaxBatch})
			if err := builder.Add(r); err != nil {
				t.Fatal(err)
			}
			b, _ := builder.Build(0, 0, batch.None)
			l.step(&shard.Publish{Batch: b})
		}
	}
	l.flush()
	l.pass(l.now + 2*time.Hour.Microseconds())
	l.head = &shard.ReclaimHead{To: shard.LogStart{Sequence: uint64(len(l.batches))}}
	for _, b := range l.batches {
		if _, err := batch.CheckStored(b); err != nil {
			t.Fatal(err)
		}
	}
	l.step(l.liveOf())
	l.flush()
	if a := l.lastResponse(); a.Err != nil || a.Ack.Count != 3 || len(l.expired()) != 3 {
		t.Errorf("relocated %d records (%v) and expired %d, want 3 each", a.Ack.Count, a.Err, len(l.expired()))
	}
}
