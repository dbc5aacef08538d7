// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/wire/await"
)

// deleteRecords trims partition 0.
func (c *socket) deleteRecords(topic string, offset int64) kmsg.DeleteRecordsResponseTopicPartition {
	c.tb.Helper()
	r := &kmsg.DeleteRecordsRequest{TimeoutMillis: 30_000, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}}},
	}}
	return c.call(2, r).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
}

func TestDeleteRecordsTrimsACompactedTopic(t *testing.T) {
	simulate(t, testDeleteRecordsTrimsACompactedTopic)
}

func testDeleteRecordsTrimsACompactedTopic(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	table, _ := fillCompacted(s) // cold/N is relocated, and has the offset 2N+1
	c, write := s.dial(), s.writer("t")
	expectCode(t, "with compact alone", c.deleteRecords("t", 1).ErrorCode, kerr.PolicyViolation)
	expectCode(t, "the policy", c.alter("t", "cleanup.policy", "compact,delete"), nil)

	values := maps.Clone(table) // as expectValues wants them
	values["cold/7"] = ""
	forget := func(key string) {
		delete(table, key)
		values[key] = ""
	}
	put := func(key, value string) {
		write(0, key, value)
		table[key], values[key] = value, value
	}
	expectTrimmed := func(when string, offset int64) {
		t.Helper()
		put("last", when) // the table's reader needs a record at the end
		s.expectValues("t", values)
		expectTable(s, when, table, c.listOffset("t", -1))
		if earliest, byTime := c.listOffset("t", -2), c.listOffset("t", 0); earliest < offset || byTime < offset {
			t.Errorf("%s: the earliest offset is %d, and %d by time, want at least %d", when, earliest, byTime, offset)
		}
		if first := s.stored("t")[0].Offset; int64(first) < offset {
			t.Errorf("%s: a native replay begins at %d, want at least %d", when, first, offset)
		}
		expectCode(t, when+": a fetch before the trim", c.fetch("t", offset-1, time.Second).ErrorCode, kerr.OffsetOutOfRange)
		// Compaction may have moved the start further, but that is no reason for a reset.
		at := c.fetch("t", offset, patience)
		expectCode(t, when+": a fetch at the trim", at.ErrorCode, nil)
		if len(at.RecordBatches) == 0 {
			t.Errorf("%s: a fetch at the trim gets nothing", when)
		}
	}

	if got := c.deleteRecords("t", 101); got.ErrorCode != 0 || got.LowWatermark != 101 {
		t.Fatalf("got the start %d and %v, want 101", got.LowWatermark, kerr.ErrorForCode(got.ErrorCode))
	}
	for i := range 50 {
		if i != 7 { // its tombstone is after the offset
			forget(fmt.Sprint("cold/", i))
		}
	}
	expectTrimmed("among relocated records", 101)
	s.node.Restart()
	c = s.dial()
	expectTrimmed("after a restart", 101)

	end := c.listOffset("t", -1)
	expectCode(t, "up to the end", c.deleteRecords("t", -1).ErrorCode, nil)
	for key := range table {
		forget(key)
	}
	put("kept", "v")
	expectTrimmed("at the end", end)
	replaced := c.listOffset("t", -1)
	await.True(t, "compaction to resume", func() bool {
		put("hot", strings.Repeat("x", 16<<10))
		for _, r := range s.stored("t") {
			if int64(r.Offset) == replaced {
				return false
			}
		}
		return true
	})
	expectTrimmed("after compaction", end)
}

func TestDeleteRecordsDeletesKeysOfManyPages(t *testing.T) {
	simulate(t, testDeleteRecordsDeletesKeysOfManyPages)
}

func testDeleteRecordsDeletesKeysOfManyPages(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "cleanup.policy", "compact,delete")
	cache := s.connect().Cache("t")
	putAll(t, cache, 3000, "v")
	expectCode(t, "delete records", s.dial().deleteRecords("t", 2990).ErrorCode, nil)
	if n, err := cache.Count(within(t)); err != nil || n != 10 {
		t.Errorf("%d keys remain, want 10: %v", n, err)
	}
}
