// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"sort"
	"strconv"

	"margay.dev/wire/batch"
)

// The repeat of an increment returns the first sum (C3). Compaction may remove the record that holds it within the
// dedup window, so the table keeps the sum with the id. From format version 10, so does a checkpoint.

// maxSumDigits is the length of the longest sum, with its sign.
const maxSumDigits = 20

// rememberSum keeps the sum of an appended increment with a dedup id.
func (t *dedups) rememberSum(b batch.Batch) {
	if b.Attributes()&batch.AttrDedup == 0 {
		return
	}
	if sum, ok := t.sumOf(b); ok {
		t.sums.push(batch.DedupSum{Offset: b.BaseOffset(), Value: sum})
	}
}

// sumOf returns the sum of an uncompressed batch of one record. Only the leader that has appended it knows whether it
// is an increment, and so lets no put's value outlast an erasure. A replay must take any integer for a sum.
func (t *dedups) sumOf(b batch.Batch) (sum int64, ok bool) {
	if n := len(t.log.pending); n > 0 && t.log.pending[n-1].batch.Sequence() == b.Sequence() {
		if sums := t.log.pending[n-1].sums; len(sums) == 1 {
			return sums[0], true
		}
		return 0, false
	}
	var m batch.Meta
	if ok, _ := b.Metas().Next(&m); !ok || m.Key == nil { // the batch was validated on arrival
		return 0, false
	}
	return parseSum(b[b.Size()-m.ValueSize : b.Size()]) // the value ends the batch
}

// parseSum returns the number in a value that an increment can have stored.
func parseSum(value []byte) (sum int64, ok bool) {
	// These checks spare most other values the allocation of an error.
	isForeign := func(c byte) bool { return c != '-' && (c < '0' || c > '9') }
	if len(value) == 0 || len(value) > maxSumDigits || slices.ContainsFunc(value, isForeign) {
		return 0, false
	}
	sum, err := strconv.ParseInt(string(value), 10, 64)
	return sum, err == nil
}

// sumsBelow returns the number of sums whose records are before an offset.
func (t *dedups) sumsBelow(offset uint64) int {
	return sort.Search(t.sums.length, func(i int) bool { return t.sums.at(i).Offset >= offset })
}

// sumEntries returns the sums as checkpoint entries, which alias them.
func (t *dedups) sumEntries() (entries []batch.Entry) {
	for rows := range t.sums.spans(0, t.sums.length) {
		entries = append(entries, batch.DedupSums{Rows: rows})
	}
	return entries
}

// loadSums applies a checkpoint entry.
func (t *dedups) loadSums(e batch.DedupSums) {
	for _, row := range e.Rows {
		t.sums.push(row)
	}
}

// RememberedSums returns the [Ack.Sums] for a duplicate of the record at an offset, or nil if they are not in memory.
func (c *Core) RememberedSums(retry *Publish, offset uint64) []int64 {
	if len(retry.Derives) != 1 || !retry.Derives[0].Op.adds() || retry.Batch.Count() != 1 {
		return nil
	}
	t := &c.dedups
	for r := range retry.Batch.DedupIDs() { // there is at most one
		hash := batch.HashID(r.ID, r.Key)
		position, ok := t.find(hash, r.ID)
		// The caller is authorized only for the key that it sent, and may have used another writer's id.
		if !ok || !t.hasKey(position, hash) || t.rows.at(position).Offset != offset {
			return nil
		}
		if i := t.sumsBelow(offset); i < t.sums.length && t.sums.at(i).Offset == offset {
			return []int64{t.sums.at(i).Value}
		}
	}
	return nil
}
