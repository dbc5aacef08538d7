// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"time"

	"margay.dev/wire/code"
)

// The control plane refuses a log's settings beyond these bounds.
const (
	highestDedupLimit   = 8_000_000
	shortestDedupWindow = time.Second
)

// limits returns the most ids that the log's settings allow, and the most that any settings do.
func (t *dedups) limits() (configured, highest int) {
	byDefault, highest := MaxDedupIDs, highestDedupLimit
	if t.texts != nil {
		byDefault, highest = defaultDedupTexts, highestDedupTexts
	}
	return min(cmp.Or(t.cfg.MaxDedupIDs, byDefault), highest), highest
}

// checkSpace returns an error if the table is full at a time. Otherwise it takes all ids of one batch, which may
// exceed the limit. Refusing them would leave space unused, and a batch could be too large for any table.
func (t *dedups) checkSpace(at int64) *code.Error {
	limit := t.limit()
	left := t.fewerAt(limit) - at
	if t.rows.length < limit || left <= 0 {
		return nil
	}
	if configured, _ := t.limits(); limit < configured {
		return errDedupMemory(limit)
	}
	return code.New(code.TooMany, "the shard has reached its limit of %d dedup ids within %s: %s",
		limit, time.Duration(t.window)*time.Microsecond, t.remedy()).
		With(code.DetailLimit, uint64(limit)).Retry(time.Duration(left) * time.Microsecond)
}

// fewerAt returns when fewer than n ids are within their window (us), or 0 if the table has fewer. If the limit
// was lowered, more than one id must expire.
func (t *dedups) fewerAt(n int) int64 {
	if t.rows.length < n {
		return 0
	}
	return t.rows.at(t.rows.length-n).AppendTime + t.window
}

// remedy names the settings that can still make space in a full table. It omits adding shards,
// which queues and caches cannot do, and which does not help a single key.
func (t *dedups) remedy() string {
	configured, highest := t.limits()
	canRaise := configured < highest
	canShorten := t.cfg.DedupWindow > shortestDedupWindow
	switch {
	case canRaise && canShorten:
		return "raise the log's max_dedup_ids, or shorten its dedup_window"
	case canRaise:
		return "raise the log's max_dedup_ids"
	case canShorten:
		return "shorten the log's dedup_window"
	default:
		return "send fewer records with a dedup id"
	}
}
