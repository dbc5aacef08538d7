// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"sort"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// dedup is the position of the first record with a given ID.
type dedup struct {
	id         string
	offset     uint64 // below the ceiling once it is committed
	appendTime int64
	sum        *keySum // nil unless this leader has appended the record as an increment
}

// dedups remembers the dedup IDs of appended records, including pending ones. An ID's window starts
// at its first record's append time and is unaffected by duplicates, restarts and retention.
// Appends remove the expired entries, so a replay rebuilds the same table; see also [dedups.sweep].
type dedups struct {
	env
	index  *dedupIndex // nil until an id is looked up, which most replays never do
	order  []dedup     // as they were appended
	window int64       // us
	probes probes

	text   int64 // total length of the ids in order
	peak   int   // greatest length of order since its memory was last freed
	scarce bool  // the shard has used up its share of the node's memory for ids
}

func newDedups(e env) dedups {
	return dedups{env: e, window: e.cfg.DedupWindow.Microseconds()}
}

// check returns the original record if id was stored within the window before at, or an error if id
// is new and the table is full.
func (t *dedups) check(id []byte, at int64) (was *dedup, err *code.Error) {
	if e := t.find(id); e != nil && at-e.appendTime < t.window {
		return e, nil
	}
	limit := t.limit()
	left := t.fewerAt(limit) - at
	switch {
	case len(t.order) < limit || left <= 0:
		return nil, nil
	case limit < t.cfg.MaxDedupIDs:
		return nil, errDedupMemory(limit)
	}
	return nil, code.New(code.TooMany, "the shard has reached its limit of %d dedup ids within %s: %s",
		limit, time.Duration(t.window)*time.Microsecond, t.remedy()).
		With(code.DetailLimit, uint64(limit)).Retry(time.Duration(left) * time.Microsecond)
}

// find returns the newest record with an id, or nil. It is valid until the table changes.
func (t *dedups) find(id []byte) *dedup {
	if t.index == nil {
		t.index = newDedupIndex(t.order)
	}
	return t.index.find(id, t.order)
}

// fewerAt returns when fewer than n ids are within their window (us), or 0 if the table has fewer. If the limit
// was lowered, more than one id must expire.
func (t *dedups) fewerAt(n int) int64 {
	if len(t.order) < n {
		return 0
	}
	return t.order[len(t.order)-n].appendTime + t.window
}

// The control plane refuses a log's settings beyond these bounds.
const (
	highestDedupLimit   = 2_000_000
	shortestDedupWindow = time.Second
)

// remedy names the settings that can still make space in a full table. It omits adding shards,
// which queues and caches cannot do, and which does not help a single key.
func (t *dedups) remedy() string {
	canRaise := t.cfg.MaxDedupIDs < highestDedupLimit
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

// store remembers the id of an appended record.
func (t *dedups) store(d dedup) {
	if t.index.lacks(len(t.order)) {
		t.index = nil // the next lookup builds a larger one
	}
	t.index.add(d.id, len(t.order))
	if len(t.order) == cap(t.order) {
		t.order = slices.Grow(t.order, len(t.order)) // append grows a long slice by only a quarter
	}
	t.order = append(t.order, d)
	t.text += int64(len(d.id))
	t.peak = max(t.peak, len(t.order))
}

// pass forgets the IDs whose window ends by the given append time. A rollback need not restore
// them, because append times never decrease.
func (t *dedups) pass(at int64) {
	n := 0
	for n < len(t.order) && at-t.order[n].appendTime >= t.window {
		t.text -= int64(len(t.order[n].id))
		n++
	}
	clear(t.order[:n])
	t.order = t.order[n:]
	t.index.shift(n)
	t.shrink()
}

// cut forgets the records from offset on.
func (t *dedups) cut(offset uint64) {
	n := sort.Search(len(t.order), func(i int) bool { return t.order[i].offset >= offset })
	for i := len(t.order) - 1; i >= n; i-- {
		t.text -= int64(len(t.order[i].id))
		t.index.removeLast(i)
	}
	t.order = t.order[:n:n]
}

// entries returns the table as checkpoint entries.
func (t *dedups) entries() []batch.Entry {
	rows := make([]batch.DedupStored, 0, len(t.order))
	for _, d := range t.order {
		rows = append(rows, batch.DedupStored{ID: d.id, Offset: d.offset, AppendTime: d.appendTime})
	}
	return batch.Dedups(rows)
}

// load applies a checkpoint entry.
func (t *dedups) load(e batch.Dedup) {
	for _, s := range e.Stored {
		t.store(dedup{id: s.ID, offset: s.Offset, appendTime: s.AppendTime})
	}
}

// seenBefore handles a publish whose dedup ID is known or does not fit in the table, and reports
// whether it did. If the original is pending, the response waits for its commit.
func (t *dedups) seenBefore(now int64, p *Publish, eff *Effects) (answered, duplicate bool) {
	id := p.Batch.DedupID()
	if id == nil {
		return false, false
	}
	was, err := t.check(id, t.log.at(now))
	switch {
	case err != nil && p.Probe == 0: // a probe adds no id
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
	case was != nil:
		t.replies.duplicate(p, &stored{base: was.offset, count: 1, appendTime: was.appendTime, generation: t.log.gens.of(was.offset + 1)}, eff)
	default:
		return false, false
	}
	return true, was != nil
}

// remember stores the dedup ID of an appended batch.
func (t *dedups) remember(b batch.Batch) {
	t.pass(b.AppendTime())
	if id := b.DedupID(); id != nil {
		t.store(dedup{id: string(id), offset: b.BaseOffset(), appendTime: b.AppendTime(), sum: t.sumOf(b)})
	}
}
