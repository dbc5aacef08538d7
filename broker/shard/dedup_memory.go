// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"time"

	"margay.dev/wire/code"
)

// The dedup ids of a node's shards share a memory budget:
//
//  1. The caller adds up [Core.DedupBytes], and reports with [Core.SetDedupMemory] whether the shard has used up
//     its share.
//  2. If so, a shard with the default limit takes a new id only in place of an expired one, so busy logs cannot
//     stop the others. A limit that an operator has chosen stays.
//  3. A shard that holds more than AssuredDedupIDs forgets expired ids even if nothing is appended, which
//     frees the budget.

const (
	// AssuredDedupIDs is how many ids a shard may hold although the node's budget is used up. No budget
	// bounds these, so they must take little more memory than an empty shard does.
	AssuredDedupIDs = 100

	// dedupRowBytes is the memory of an id: its row, its link in the index, and a bucket.
	dedupRowBytes = 48
	// dedupSumBytes is the memory of an increment's sum.
	dedupSumBytes = 16
	// dedupSweepDelay lets the ids of one second expire together.
	dedupSweepDelay = time.Second
	// crowdedPercent is the share of its limit from which a shard is reported as crowded.
	crowdedPercent = 80
)

// DedupBytes estimates the memory of the dedup ids.
func (c *Core) DedupBytes() int64 {
	t := &c.dedups
	bytes := int64(t.rows.length)*dedupRowBytes + int64(t.sums.length)*dedupSumBytes
	if t.texts != nil {
		bytes += t.texts.bytes
	}
	return bytes
}

// SetDedupMemory reports whether the shard has used up its share of the node's memory for dedup ids.
func (c *Core) SetDedupMemory(usedUp bool) { c.dedups.scarce = usedUp }

// DedupsCrowdedUntil returns when the ids within the window cease to be 80% of their limit (us), if no more are
// added. It returns 0 if they are fewer already.
func (c *Core) DedupsCrowdedUntil() int64 {
	t := &c.dedups
	return t.fewerAt(max(t.limit()*crowdedPercent/100, 1))
}

// limit is step 2.
func (t *dedups) limit() int {
	configured, _ := t.limits()
	if t.scarce && t.cfg.MaxDedupIDs == 0 {
		return min(max(t.rows.length, AssuredDedupIDs), configured)
	}
	return configured
}

func errDedupMemory(limit int) *code.Error {
	return code.New(code.TooMany, "the node's memory for dedup ids is used up, which limits the shard to %d ids: "+
		"shorten the log's dedup_window, set its max_dedup_ids, or raise storage.key_memory", limit).
		With(code.DetailLimit, uint64(limit)).Retry(dedupSweepDelay)
}

// sweepAt returns when step 3 is due (us), or 0.
func (t *dedups) sweepAt() int64 {
	if t.rows.length <= AssuredDedupIDs {
		return 0
	}
	return t.rows.at(0).AppendTime + t.window + dedupSweepDelay.Microseconds()
}

// sweep is step 3. A replay keeps these ids until the next append, which is harmless because they have expired.
func (t *dedups) sweep(now int64) {
	if at := t.sweepAt(); at == 0 || now < at {
		return
	}
	t.log.notBefore = max(t.log.notBefore, now) // a clock that is set back must not reopen their windows
	t.pass(now)
}
