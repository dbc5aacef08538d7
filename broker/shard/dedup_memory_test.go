// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

// withIDs returns a core that has stored n dedup ids, one each microsecond.
func withIDs(cfg Config, n int) *Core {
	c := New(cfg)
	for i := range n {
		c.dedups.store(rowOf(strconv.Itoa(i), uint64(i), int64(i)+1))
	}
	return c
}

func TestNodesDedupMemoryLimitsOnlyLargeDefaultTables(t *testing.T) {
	c := withIDs(Config{SharedIDs: true}, AssuredDedupIDs-1)
	refusal := func() string {
		if err := c.dedups.checkSpace(AssuredDedupIDs); err != nil {
			return err.Message
		}
		return ""
	}
	c.SetDedupMemory(true)
	if got := refusal(); got != "" || c.DedupsCrowdedUntil() == 0 {
		t.Errorf("just below the assured number: refusal %q, crowded until %d", got, c.DedupsCrowdedUntil())
	}
	c.dedups.store(rowOf("last", AssuredDedupIDs, AssuredDedupIDs))
	if got := refusal(); !strings.Contains(got, "node's memory") {
		t.Errorf("at the assured number: %q", got)
	}
	if _, ok := c.dedups.original([]byte("7"), nil, AssuredDedupIDs); !ok {
		t.Error("a duplicate is not recognized")
	}
	c.dedups.store(rowOf("earlier", AssuredDedupIDs+1, AssuredDedupIDs))
	if err := c.dedups.checkSpace(1 + c.dedups.window); err != nil {
		t.Errorf("in place of an expired id: %v", err)
	}
	c.SetDedupMemory(false)
	if got := refusal(); got != "" || c.DedupsCrowdedUntil() != 0 {
		t.Errorf("with free memory: refusal %q, crowded until %d", got, c.DedupsCrowdedUntil())
	}
	c.SetDedupMemory(true)
	c.Update(Config{MaxDedupIDs: 2 * AssuredDedupIDs})
	if got := refusal(); got != "" {
		t.Errorf("with a chosen limit: %q", got)
	}
}

// R17: an idle shard returns its memory to the node, but only that of expired ids.
func TestIdleShardFreesExpiredDedupIDs(t *testing.T) {
	c := withIDs(Config{SharedIDs: true}, AssuredDedupIDs)
	late := time.Minute.Microseconds()
	c.dedups.store(rowOf("late", AssuredDedupIDs, late))
	now := c.Next()
	c.Step(now, Time{}, &Effects{})
	if got := c.DedupBytes(); got != dedupRowBytes || c.Next() != 0 {
		t.Errorf("%d bytes remain, and the next step is at %d", got, c.Next())
	}
	if _, ok := c.dedups.original([]byte("late"), nil, now); !ok {
		t.Error("an id was forgotten within its window")
	}
	if at := c.log.at(late); at < now {
		t.Errorf("the shard's time has returned to %d, within the window of forgotten ids", at)
	}
}
