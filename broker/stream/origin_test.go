// SPDX-License-Identifier: Apache-2.0

package stream_test

import (
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const deletePolicy = "cleanup.policy=compact,delete"

func (c *compactedLog) setConfigs(configs string) {
	c.configure(func(l *control.Log) { l.KafkaConfigs = configs })
	pass(10 * time.Minute)
}

// storedBatches returns the batches from the log's start on.
func (c *compactedLog) storedBatches() (all []batch.Batch) {
	c.t.Helper()
	v := c.shard.View()
	for sequence := v.Start.Sequence; sequence < v.Mark; sequence++ {
		b, err := c.shard.Batch(nil, sequence)
		if err != nil {
			c.t.Fatal(err)
		}
		all = append(all, b)
	}
	return all
}

func TestRetentionSparesNativeRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactedLog(t, 24*time.Hour)
		c.setConfigs(deletePolicy + ";" + control.KafkaExpireUnknown + "=true") // none of these is unknown
		c.kafka = true
		c.write(20, "kafka")
		c.kafka = false
		value := []byte("v")
		c.submit(
			batch.Record{Key: []byte("forever"), Value: value, Timestamp: 1},
			batch.Record{Key: []byte("whole milliseconds"), Value: value, Timestamp: 1000},
			batch.Record{Key: []byte("own TTL"), Value: value, Timestamp: 1000, TTL: 24 * time.Hour},
			batch.Record{Key: []byte("own delay"), Value: value, Timestamp: 1000, Delay: batch.DelayKafka},
		)
		c.retain(time.Minute)
		for range 2 { // in their first batch, then relocated
			pass(10 * time.Minute)
			c.wantKeys("after the retention", 4, "forever", "whole milliseconds", "own TTL", "own delay")
			c.restart()
		}
	})
}

func TestTTLOfANativeCacheExpiresOnlyLaterRecordsOfKafka(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactedLog(t, 24*time.Hour)
		c.kafka = true
		c.write(20, "before")
		c.retain(time.Minute)
		c.write(20, "after")
		pass(10 * time.Minute)
		c.wantKeys("in a native cache", 1, "before")
		c.setConfigs("cleanup.policy=compact")
		c.wantKeys("in a topic that only compacts", 1, "before")
		c.setConfigs(deletePolicy)
		c.wantKeys("with a delete policy", 0)
	})
}

func TestTTLOfATopicThatOnlyCompactsExpiresNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactedLog(t, 24*time.Hour)
		c.setConfigs("cleanup.policy=compact")
		c.kafka = true
		c.write(20, "k")
		c.retain(time.Minute)
		pass(10 * time.Minute)
		c.wantKeys("in a topic that only compacts", 1)
		c.setConfigs(deletePolicy)
		c.wantKeys("with a delete policy", 0)
	})
}

func TestEveryBatchStatesItsOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactedLog(t, 24*time.Hour)
		c.write(20, "native")
		c.setConfigs(deletePolicy)
		c.submit(batch.Record{Key: []byte("expiring"), Value: []byte("v"), TTL: time.Second})
		c.kafka = true
		c.write(20, "kafka")
		pass(time.Minute)
		for _, relocated := range []bool{false, true} {
			if relocated {
				c.compactAll()
			}
			expiries, delays := 0, 0
			for _, b := range c.storedBatches() {
				if !b.IsControl() && !b.StatesOrigin() {
					t.Fatalf("batch %d does not state its origin", b.Sequence())
				}
				var m batch.Meta
				metas := b.Metas()
				for ok, _ := metas.Next(&m); ok; ok, _ = metas.Next(&m) {
					if metas.IsExpiry(&m) {
						expiries++
					}
					if m.Delay != 0 {
						delays++
					}
				}
			}
			if expiries == 0 || delays > 0 {
				t.Errorf("relocated %v: %d expiries and %d delays", relocated, expiries, delays)
			}
		}
	})
}
