// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"crypto/sha256"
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

// original returns the position of the first record with an id and a key, if it was stored within the window
// before at. That record may be pending.
func (t *dedups) original(id, _ []byte, at int64) (was stored, ok bool) {
	e := t.find(id)
	if e == nil || at-e.appendTime >= t.window {
		return stored{}, false
	}
	return stored{base: e.offset, count: 1, appendTime: e.appendTime, generation: t.log.gens.of(e.offset + 1)}, true
}

// checkSpace returns an error unless the table can take n more ids at a time.
func (t *dedups) checkSpace(n int, at int64) *code.Error {
	limit := t.limit()
	free := max(limit-n+1, 1) // a batch with more ids than the limit needs an empty table
	left := t.fewerAt(free) - at
	switch {
	case len(t.order) < free || left <= 0:
		return nil
	case limit < t.cfg.MaxDedupIDs:
		return errDedupMemory(limit)
	}
	return code.New(code.TooMany, "the shard has reached its limit of %d dedup ids within %s: %s",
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
	at := t.log.at(now)
	for r := range p.Batch.DedupIDs() { // there is at most one
		if was, ok := t.original(r.ID, r.Key, at); ok {
			t.replies.duplicate(p, &was, eff)
			return true, true
		}
		if err := t.checkSpace(1, at); err != nil && p.Probe == 0 { // a probe adds no id
			eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
			return true, false
		}
	}
	return false, false
}

// remember stores the dedup IDs of an appended batch.
func (t *dedups) remember(b batch.Batch) {
	t.pass(b.AppendTime())
	for r := range b.DedupIDs() {
		t.store(dedup{id: string(r.ID), offset: b.BaseOffset() + uint64(r.Index), appendTime: b.AppendTime(), sum: t.sumOf(b)})
	}
}

// The repeat of an increment returns the first sum (C3). Compaction may remove the record that holds it within the
// dedup window, so the leader keeps the sum with the id. No checkpoint or state note has it.

// keySum is the result of an increment.
type keySum struct {
	key   [sha256.Size / 2]byte // a hash, which has a fixed size and does not keep an erased key
	value int64
}

// hashOfKey returns the hash of the key of a batch's first record.
func hashOfKey(b batch.Batch) [sha256.Size / 2]byte {
	var m batch.Meta
	_, _ = b.Metas().Next(&m) // the batch was validated on arrival
	hash := sha256.Sum256(m.Key)
	return [sha256.Size / 2]byte(hash[:])
}

// sumOf returns the result of a batch with a dedup id, if this leader has just appended it as an increment.
func (t *dedups) sumOf(b batch.Batch) *keySum {
	pending := t.log.pending
	if len(pending) == 0 {
		return nil
	}
	e := &pending[len(pending)-1]
	if len(e.sums) != 1 || e.batch.Sequence() != b.Sequence() {
		return nil
	}
	return &keySum{key: hashOfKey(b), value: e.sums[0]}
}

// RememberedSums returns the [Ack.Sums] for a duplicate of the record at an offset, or nil if they are not in memory.
func (c *Core) RememberedSums(retry *Publish, offset uint64) []int64 {
	id := retry.Batch.DedupID()
	if id == nil || len(retry.Derives) != 1 || !retry.Derives[0].Op.adds() {
		return nil
	}
	was := c.dedups.find(id)
	if was == nil || was.offset != offset || was.sum == nil {
		return nil
	}
	// The caller is authorized only for the key that it sent, and may have used another writer's id.
	if was.sum.key != hashOfKey(retry.Batch) {
		return nil
	}
	return []int64{was.sum.value}
}

// staleRoutes is how long after shards were added a publisher may still write by the old count.
const staleRoutes = time.Minute

// probes responds to publishes that only ask whether they are stored. Added shards move keys, so a
// publisher looks for a repeated write in the shards that its key has left.
type probes struct {
	shards uint32 // the log's number of shards, according to the latest probe
	since  int64  // shard time (us) of the first probe with that number; never before the change
}

// missed returns the response to a probe that is no duplicate. Its retry time tells the publisher for
// how long this shard may hold dedup ids of keys that have left it. A new leader starts that time again.
func (x *probes) missed(at int64, shards uint32, window time.Duration) *code.Error {
	if shards != x.shards {
		x.shards, x.since = shards, at
	}
	left := window + staleRoutes - time.Duration(at-x.since)*time.Microsecond
	return code.New(code.NotFound, "the shard has not stored the write").With(code.DetailIndex, 0).Retry(max(left, 0))
}
