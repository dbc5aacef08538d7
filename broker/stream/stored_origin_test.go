// SPDX-License-Identifier: Apache-2.0

package stream_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire/control"
)

// This file tests the readers of stored bytes. Release 0.13 has written the logs in testdata at format version 3.

// storedLog returns a cache that holds one of those logs.
func storedLog(t *testing.T, name string) *compactedLog {
	t.Helper()
	c := newCompactedLog(t, 24*time.Hour)
	c.rig.Install(c.log.ID, "testdata/format3_"+name+".hex")
	time.Sleep(time.Hour) // the logs were written in the first minutes of a bubble
	c.restart()
	return c
}

func TestRecordsOfUnknownOriginExpireOnlyOnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := storedLog(t, "unmarked") // two native records, of which one has a timestamp in whole milliseconds
		wantReported := func(when string, want int64) {
			t.Helper()
			if n := c.shard.RecordsOfUnknownOrigin(); n != want {
				t.Errorf("%s: %d records are reported, want %d", when, n, want)
			}
		}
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
			c := storedLog(t, "announced") // it also has two keys of idempotent producers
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

// The logs have a key of a Kafka producer, four native keys, and the expiry of a fifth.
func TestMarksProveTheOriginOfOldRecords(t *testing.T) {
	for _, name := range []string{"marked", "marked_relocated"} {
		for _, relocated := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c := storedLog(t, name)
				c.setConfigs(deletePolicy + ";" + control.KafkaExpireUnknown + "=true") // none of these is unknown
				if relocated {
					c.compactAll()
				}
				c.restart()
				when := fmt.Sprint(name, ", relocated ", relocated)
				c.wantKeys(when, 5, "kafka")
				c.retain(time.Minute)
				pass(10 * time.Minute)
				c.wantKeys(when, 4, "hot", "whole milliseconds", "own TTL", "own delay")
			})
		}
	}
}
