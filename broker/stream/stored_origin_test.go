// SPDX-License-Identifier: Apache-2.0

package stream_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file tests the readers of stored bytes: records that were written below format version 4.

func (c *compactedLog) raiseFormat(f control.Format) {
	c.plane.SetFormat(f)
	synctest.Wait()
}

// writeIdempotently stores a key as the first batch of an idempotent Kafka producer.
func (c *compactedLog) writeIdempotently(producer uint64, key string) {
	c.t.Helper()
	record := batch.Record{Key: []byte(key), Value: []byte("v"), Timestamp: 1000}
	builder := batch.NewBuilder(batch.Limits{})
	if err := builder.Add(record); err != nil {
		c.t.Fatal(err)
	}
	b, err := builder.Build(producer, 1, batch.None)
	if err != nil {
		c.t.Fatal(err)
	}
	r := hosttest.RequestOf(c.t, c.acks, c.sent, record)
	r.Publish = shard.Publish{Batch: b, Derived: true, FromKafka: true, Epoch: shard.Epoch{Family: producer}, To: r}
	c.send(r)
}

func TestRecordsOfUnknownOriginExpireOnlyOnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactedLogAt(t, control.FormatTransactions, 24*time.Hour)
		wantReported := func(when string, want int64) {
			t.Helper()
			if n := c.shard.RecordsOfUnknownOrigin(); n != want {
				t.Errorf("%s: %d records are reported, want %d", when, n, want)
			}
		}
		c.submit(
			batch.Record{Key: []byte("microseconds"), Value: []byte("v"), Timestamp: 1},
			batch.Record{Key: []byte("whole milliseconds"), Value: []byte("v"), Timestamp: 1000},
		)
		c.raiseFormat(control.NewestFormat())
		c.write(20, "native")
		c.retain(time.Minute)
		c.setConfigs(deletePolicy)
		c.wantKeys("without a decision", 3)
		wantReported("without a decision", 2)
		c.compactAll() // it adds a native key
		c.restart()
		pass(10 * time.Minute)
		wantReported("after their relocation", 2)
		c.setConfigs(deletePolicy + ";" + control.KafkaExpireUnknown + "=false")
		c.wantKeys("after the decision to keep them", 4)
		wantReported("after the decision to keep them", 0)
		c.setConfigs(deletePolicy + ";" + control.KafkaExpireUnknown + "=true")
		c.wantKeys("after the decision to expire them", 2, "native", "hot")
		wantReported("after the decision to expire them", 0)
	})
}

// In a cache without a TTL or a policy, Kafka's records have no mark below format version 4.
func TestAnnouncedProducerProvesTheOriginOfOldRecords(t *testing.T) {
	for _, relocated := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCompactedLogAt(t, control.FormatTransactions, 24*time.Hour)
			c.writeIdempotently(7, "first")
			c.kafka = true
			c.write(20, "not idempotent")
			c.kafka = false
			c.write(20, "hot")
			c.writeIdempotently(8, "second")
			c.raiseFormat(control.NewestFormat())
			if relocated {
				c.compactAll()
			}
			c.restart()
			c.retain(time.Minute)
			c.setConfigs(deletePolicy)
			c.wantKeys(fmt.Sprint("relocated ", relocated), 2, "not idempotent", "hot")
		})
	}
}

func TestMarksProveTheOriginOfOldRecords(t *testing.T) {
	for _, relocated := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCompactedLogAt(t, control.FormatTransactions, 24*time.Hour)
			c.setConfigs(deletePolicy + ";" + control.KafkaExpireUnknown + "=true") // none of these is unknown
			c.kafka = true
			c.write(20, "kafka")
			c.kafka = false
			c.submit(batch.Record{Key: []byte("hot"), Value: []byte("v"), Timestamp: 1000})
			c.submit(batch.Record{Key: []byte("native"), Value: []byte("v"), Timestamp: 1000})
			c.raiseFormat(control.NewestFormat())
			if relocated {
				c.compactAll()
			}
			c.restart()
			c.retain(time.Minute)
			pass(10 * time.Minute)
			c.wantKeys(fmt.Sprint("relocated ", relocated), 2, "native", "hot")
		})
	}
}
