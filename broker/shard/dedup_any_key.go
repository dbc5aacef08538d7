// SPDX-License-Identifier: Apache-2.0

package shard

import "margay.dev/wire/batch"

// Before format version 10, an id matches records with any key, and a checkpoint holds its text:
//
//  1. Until the table compares keys, each row has [batch.HashIDOfAnyKey], and a [dedupText].
//  2. It compares keys once [Config.SharedIDs] is set, or a replay meets a batch or an entry that needs it. A new
//     leader's catalog may lag behind its predecessor's, and it must not drop records that differ in their key.
//  3. The rows then take the hash with their key. The rows of an old checkpoint have no key, so they match any
//     until they expire.
//
// Delete this file with format version 9.

// An id with its text takes about three times the memory, so lower limits apply.
const (
	defaultDedupTexts = 600_000
	highestDedupTexts = 2_000_000
	// dedupTextOverhead estimates the heap bytes of a [dedupText], apart from the id.
	dedupTextOverhead = 48
)

// dedupText completes a row before format version 10.
type dedupText struct {
	id      string
	withKey batch.IDHash // the hash of the id and the key; zero if the row is from a checkpoint
}

// dedupTexts has an element for each row of the table. A nil list ignores removals.
type dedupTexts struct {
	list  pagedList[dedupText]
	bytes int64 // estimate of their memory
}

func (x *dedupTexts) push(text dedupText) {
	x.list.push(text)
	x.bytes += dedupTextOverhead + int64(len(text.id))
}

func (x *dedupTexts) dropFirst(n int) {
	if x != nil {
		x.release(0, n)
		x.list.dropFirst(n)
	}
}

func (x *dedupTexts) truncate(n int) {
	if x != nil {
		x.release(n, x.list.length)
		x.list.truncate(n)
	}
}

// release frees the texts from one position up to another.
func (x *dedupTexts) release(from, to int) {
	for i := from; i < to; i++ {
		text := x.list.at(i)
		x.bytes -= dedupTextOverhead + int64(len(text.id))
		*text = dedupText{}
	}
}

// compareKeys is step 3. It is idempotent.
func (t *dedups) compareKeys() {
	if t.texts == nil {
		return
	}
	for i := range t.rows.length {
		if hash := t.texts.list.at(i).withKey; hash != (batch.IDHash{}) {
			t.rows.at(i).Hash = hash
		} else {
			t.anyKey = i + 1 // a checkpoint's rows precede all others
		}
	}
	t.texts, t.index = nil, nil
}

// hasKey reports whether the row at a position is known to have the id and the key of a hash.
func (t *dedups) hasKey(position int, hash batch.IDHash) bool {
	if t.texts != nil {
		return t.texts.list.at(position).withKey == hash
	}
	return t.rows.at(position).Hash == hash
}

// textEntries returns the table in the only form that release 0.14 reads.
func (t *dedups) textEntries() []batch.Entry {
	rows := make([]batch.DedupStored, t.rows.length)
	for i := range rows {
		row := t.rows.at(i)
		rows[i] = batch.DedupStored{ID: t.texts.list.at(i).id, Offset: row.Offset, AppendTime: row.AppendTime}
	}
	return batch.Dedups(rows)
}

// loadTexts applies an entry of an old checkpoint.
func (t *dedups) loadTexts(e batch.Dedup) {
	id := make([]byte, 0, batch.MaxDedupID)
	for _, s := range e.Stored {
		id = append(id[:0], s.ID...)
		t.store(batch.DedupHash{Hash: batch.HashIDOfAnyKey(id), Offset: s.Offset, AppendTime: s.AppendTime})
		if t.texts != nil {
			t.texts.push(dedupText{id: s.ID})
		} else {
			t.anyKey = t.rows.length
		}
	}
}

// CompareKeys tells the repair that the shard's directory has format version 10. Call it before the replay.
// Otherwise the checkpoint's dedup ids match any key, unless a batch shows that version.
func (s *Salvage) CompareKeys() {
	s.core.cfg.SharedIDs = true
	s.core.dedups.configure()
}
