// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"sort"

	"margay.dev/wire/batch"
)

// dedups remembers the dedup IDs of appended records, including pending ones. An ID's window starts
// at its first record's append time and is unaffected by duplicates, restarts and retention.
// Appends remove the expired entries, so a replay rebuilds the same table; see also [dedups.sweep].
//
// A duplicate has the same id and the same key, and a row holds only a hash of the two. Before format
// version 10, the id alone decides; see dedup_any_key.go.
type dedups struct {
	env
	rows   dedupRows
	index  *dedupIndex               // nil until an id is looked up, which most replays never do
	sums   pagedList[batch.DedupSum] // sums of some rows, in the same order
	window int64                     // us
	probes probes
	scarce bool // the shard has used up its share of the node's memory for ids

	texts  *dedupTexts // nil once the table compares keys
	anyKey int         // number of leading rows that match any key although the table compares keys
}

func newDedups(e env) dedups {
	t := dedups{env: e, texts: &dedupTexts{}}
	t.configure()
	return t
}

// configure applies the shard's current settings.
func (t *dedups) configure() {
	t.window = t.cfg.DedupWindow.Microseconds()
	if t.cfg.SharedIDs {
		t.compareKeys()
	}
}

// original returns the position of the first record with an id and a key, if it was stored within the window
// before at. That record may be pending.
func (t *dedups) original(id, key []byte, at int64) (was stored, ok bool) {
	return t.originalOf(batch.HashID(id, key), id, at)
}

// originalOf is [dedups.original] for a caller that has the [batch.HashID].
func (t *dedups) originalOf(hash batch.IDHash, id []byte, at int64) (was stored, ok bool) {
	position, ok := t.find(hash, id)
	if !ok {
		return stored{}, false
	}
	row := t.rows.at(position)
	if at-row.AppendTime >= t.window {
		return stored{}, false
	}
	return stored{base: row.Offset, count: 1, appendTime: row.AppendTime, generation: t.log.gens.of(row.Offset + 1)}, true
}

// find returns the position of the newest row that matches a record.
func (t *dedups) find(hash batch.IDHash, id []byte) (position int, ok bool) {
	if t.index == nil {
		t.index = newDedupIndex(&t.rows)
	}
	if position, ok := t.index.find(hash, &t.rows); ok {
		return position, true
	}
	if t.texts == nil && t.anyKey == 0 {
		return 0, false
	}
	return t.index.find(batch.HashIDOfAnyKey(id), &t.rows)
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
		if err := t.checkSpace(at); err != nil && p.Probe == 0 { // a probe adds no id
			eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
			return true, false
		}
	}
	return false, false
}

// remember stores the dedup IDs of an appended batch.
func (t *dedups) remember(b batch.Batch) { t.rememberHashed(b, nil) }

// rememberHashed is [dedups.remember] for a caller that has the [batch.HashID] of each of b's ids, in order.
// If hashes is nil, it computes them.
func (t *dedups) rememberHashed(b batch.Batch, hashes []batch.IDHash) {
	t.pass(b.AppendTime())
	if b.Attributes()&(batch.AttrIDs|batch.AttrLosers) != 0 { // only format version 10 has such a batch
		t.compareKeys()
	}
	n := 0
	for r := range b.DedupIDs() {
		row := batch.DedupHash{Offset: b.BaseOffset() + uint64(r.Index), AppendTime: b.AppendTime()}
		if hashes == nil {
			row.Hash = batch.HashID(r.ID, r.Key)
		} else {
			row.Hash = hashes[n]
		}
		n++
		if t.texts != nil {
			t.texts.push(dedupText{id: string(r.ID), withKey: row.Hash})
			row.Hash = batch.HashIDOfAnyKey(r.ID)
		}
		t.store(row)
	}
	t.rememberSum(b)
}

// store adds a row after all others.
func (t *dedups) store(row batch.DedupHash) {
	t.rows.push(row)
	t.index.add(&t.rows)
}

// pass forgets the IDs whose window ends by the given append time. A rollback need not restore
// them, because append times never decrease.
func (t *dedups) pass(at int64) {
	n := 0
	for n < t.rows.length && at-t.rows.at(n).AppendTime >= t.window {
		n++
	}
	if n == 0 {
		return
	}
	t.sums.dropFirst(t.sumsBelow(t.rows.at(n-1).Offset + 1))
	t.rows.dropFirst(n)
	t.texts.dropFirst(n)
	t.anyKey = max(t.anyKey-n, 0)
	t.index.dropFirst(n)
	if t.index.isSparse() {
		t.index = nil
	}
}

// cut forgets the records from offset on.
func (t *dedups) cut(offset uint64) {
	n := sort.Search(t.rows.length, func(i int) bool { return t.rows.at(i).Offset >= offset })
	t.index.truncate(n, &t.rows)
	t.rows.truncate(n)
	t.texts.truncate(n)
	t.anyKey = min(t.anyKey, n)
	t.sums.truncate(t.sumsBelow(offset))
}

// entries returns the table as checkpoint entries. They alias it, and must be encoded before it changes.
func (t *dedups) entries() (entries []batch.Entry) {
	if t.texts != nil {
		return t.textEntries()
	}
	for rows := range t.rows.spans(0, t.anyKey) {
		entries = append(entries, batch.DedupHashes{AnyKey: true, Rows: rows})
	}
	for rows := range t.rows.spans(t.anyKey, t.rows.length) {
		entries = append(entries, batch.DedupHashes{Rows: rows})
	}
	if len(entries) == 0 && !t.cfg.SharedIDs { // a replay with these settings must learn of the raise too
		entries = append(entries, batch.DedupHashes{})
	}
	return append(entries, t.sumEntries()...)
}

// load applies a checkpoint entry.
func (t *dedups) load(e batch.DedupHashes) {
	t.compareKeys()
	for _, row := range e.Rows {
		t.store(row)
	}
	if e.AnyKey {
		t.anyKey = t.rows.length
	}
}
