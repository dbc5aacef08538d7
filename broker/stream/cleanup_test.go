// SPDX-License-Identifier: Apache-2.0

package stream_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire/control"
)

// configure changes the log's settings.
func (c *compactedLog) configure(edit func(*control.Log)) {
	edit(&c.log)
	c.plane.Set(c.log)
	synctest.Wait()
}

// newTopic returns a compacted topic that Kafka clients write to.
func newTopic(t *testing.T) *compactedLog {
	t.Helper()
	c := newCompactedLog(t, 24*time.Hour)
	c.kafka = true
	c.configure(func(l *control.Log) { l.KafkaConfigs = deletePolicy })
	return c
}

func (c *compactedLog) retain(d time.Duration) { c.configure(func(l *control.Log) { l.TTL = d }) }

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (c *compactedLog) wantKeys(when string, n int, among ...string) {
	c.t.Helper()
	keys := c.shard.View().Keys
	for _, key := range among {
		if _, ok := keys.Get([]byte(key)); !ok {
			c.t.Fatalf("%s: key %s is gone", when, key)
		}
	}
	if keys.Len() != n {
		c.t.Fatalf("%s: the cache has %d keys, want %d", when, keys.Len(), n)
	}
}

// replayed returns the values that a replay delivers.
func (c *compactedLog) replayed() (values []string) {
	r := c.replay(earliest)
	for more := true; more; {
		more, _, _ = r.sub.Step(c.t.Context())
	}
	for _, x := range r.lane.Told(c.t) {
		values = append(values, x.Values...)
	}
	return values
}

func TestRetentionAppliesToStoredRecordsAndFreesTheirSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTopic(t)
		for chunk := range slices.Chunk(keyRange(0, 2500), 100) { // several pages
			c.write(20, chunk...)
		}
		c.write(0, "k7")
		c.compactAll()
		c.write(20, keyRange(3000, 5500)...)
		pass(50 * time.Minute)
		c.write(20, "k1")
		c.restart()
		c.retain(time.Hour)
		pass(time.Minute)
		c.wantKeys("within the retention", 5000)
		pass(10 * time.Minute)
		c.wantKeys("after the retention", 1, "k1")
		pass(3 * time.Hour)
		c.wantKeys("after the retention of the last key", 0)
		state, _ := c.shard.LogState()
		if v := c.shard.View(); state.Bytes > 1<<10 || v.Earliest != v.Ceiling {
			t.Errorf("%d bytes remain, at offsets %d to %d", state.Bytes, v.Earliest, v.Ceiling)
		}
		pass(3 * time.Hour)
		if length := c.shard.View().Length; length != state.Length {
			t.Errorf("the idle log grew from %d to %d batches", state.Length, length)
		}
	})
}

func TestRaisedOrRemovedRetentionDeletesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTopic(t)
		c.retain(time.Minute)
		c.write(20, "a")
		pass(30 * time.Second)
		c.retain(time.Hour)
		pass(30 * time.Minute)
		c.wantKeys("after raising the retention", 1)
		c.retain(0)
		pass(time.Hour)
		c.wantKeys("after removing it", 1)
		c.retain(time.Minute)
		pass(time.Minute)
		c.wantKeys("after setting it again", 0)
	})
}

func TestCompactionKeepsEveryVersionForItsLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTopic(t)
		c.configure(func(l *control.Log) { l.CompactionLag = time.Hour })
		for range 300 {
			c.write(1<<10, "k")
		}
		pass(59 * time.Minute)
		if n := len(c.replayed()); n != 300 {
			t.Errorf("%d of 300 versions remain within the lag", n)
		}
		pass(2 * time.Minute)
		if n := len(c.replayed()); n > 50 {
			t.Errorf("%d versions remain after the lag", n)
		}
	})
}

func TestMaximumLagCompactsAnIdleLogOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTopic(t)
		c.configure(func(l *control.Log) { l.KafkaConfigs += ";max.compaction.lag.ms=3600000" })
		for round := 1; round <= 2; round++ { // the second replaces a relocated value
			c.write(1, "k")
			c.write(1, "k")
			pass(61 * time.Minute)
			if got, want := fmt.Sprint(c.replayed()), fmt.Sprintf("[%d]", 2*round-1); got != want {
				t.Errorf("the replay has %s, want %s", got, want)
			}
		}
		length := c.shard.View().Length
		pass(3 * time.Hour)
		if now := c.shard.View().Length; now != length {
			t.Errorf("the idle log grew from %d to %d batches", length, now)
		}
	})
}

func TestTombstoneRetentionCountsFromTheFirstCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactedLog(t, time.Hour)
		c.write(20, "deleted")
		first := c.replay(earliest)
		first.finish()
		c.write(20, keyRange(0, 60)...)
		c.write(0, "deleted")
		pass(2 * time.Hour)
		// Neither another compaction nor a restart ends the retention early, or begins it again.
		for range 5 {
			c.compactAll()
			c.restart()
			if c.shard.View().Keys.TombstoneBytes() == 0 {
				t.Fatal("the tombstone was removed within its retention")
			}
			pass(10 * time.Minute)
		}
		first.resume()
		first.wantGaps(0)
		pass(25 * time.Minute)
		c.compactAll()
		if n := c.shard.View().Keys.TombstoneBytes(); n != 0 {
			t.Errorf("%d bytes of tombstones remain", n)
		}
	})
}

func TestCompactionKeepsOnlyTheNewestTombstoneOfAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		relocated := func(deletions int) int64 {
			c := newCompactedLog(t, time.Hour)
			for range deletions {
				c.write(20, "deleted")
				c.write(0, "deleted")
			}
			c.compactAll()
			return c.shard.View().Keys.TombstoneBytes()
		}
		if one, many := relocated(1), relocated(100); one == 0 || many > 2*one {
			t.Errorf("one deletion leaves %d bytes of tombstones, and a hundred leave %d", one, many)
		}
	})
}
