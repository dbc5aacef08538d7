// SPDX-License-Identifier: Apache-2.0

package group

import (
	"fmt"
	"iter"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file finds the new messages that no group selects, for a queue's rule. It goes by uncommitted groups
// too, which is safe because their rollback also removes every later batch.

// Selects reports whether a group would receive a message with a key, if that were appended at an offset.
func (s *Groups) Selects(offset uint64, key []byte) bool {
	if s.selectAll() {
		return true
	}
	g, _ := s.env.router.selecting(offset, key)
	return g != nil
}

// selectAll reports whether a group has no filter.
func (s *Groups) selectAll() bool { return s.Len() > s.env.router.filtered }

// unselected yields the index and the key of each record that no group would receive, if a batch were appended
// at an offset. The key aliases the batch.
func (s *Groups) unselected(b batch.Batch, offset uint64) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		if s.selectAll() {
			return
		}
		var m batch.Meta
		for metas, i := b.Metas(), uint64(0); nextMeta(metas, &m); i++ {
			if !s.Selects(offset+i, m.Key) && !yield(i, m.Key) {
				return
			}
		}
	}
}

// PlanDrops returns the messages that no group selects, of a batch that is about to be appended at an offset.
func (s *Groups) PlanDrops(b batch.Batch, offset uint64) (words []batch.OffsetWord) {
	for i := range s.unselected(b, offset) {
		index, bit := (offset+i)/wordOffsets, uint64(1)<<((offset+i)%wordOffsets)
		if n := len(words); n > 0 && words[n-1].Index == index {
			words[n-1].Bits |= bit
			continue
		}
		words = append(words, batch.OffsetWord{Index: index, Bits: bit})
	}
	return words
}

// CheckSelected returns an error unless each record of a batch that is about to be appended at an offset has a
// group. The error has the index of the first that has none, so that a client can send the others again. If it
// refuses several and all, the index is their number.
func (s *Groups) CheckSelected(b batch.Batch, offset uint64) *code.Error {
	var subject string
	var first, refused uint64
	for i, key := range s.unselected(b, offset) {
		if refused == 0 {
			first, subject = i, describeKey(key)
		}
		refused++
		if refused != i+1 { // an earlier record has a group
			break
		}
	}
	if refused == 0 {
		return nil
	}
	if refused > 1 && refused == uint64(b.Count()) {
		first = refused
		subject += fmt.Sprintf(", or any other of the %d messages that were sent together", refused)
	}
	remedy := "create a group for it"
	if s.Len() == 0 {
		remedy = "the queue has no group yet, so create one"
	}
	return code.New(code.NotFound, "push refused: no group selects %s: %s, or change the queue's setting unmatched", subject, remedy).
		With(code.DetailIndex, first)
}

func describeKey(key []byte) string {
	if key == nil {
		return "a message without a key"
	}
	return fmt.Sprintf("the key %.200q", key)
}

// Unselected returns the records that no group selects, of a batch that is about to be appended at an offset.
func (s *Groups) Unselected(b batch.Batch, offset uint64) code.Indexes {
	words := make([]uint64, (b.Count()+63)/64)
	for i := range s.unselected(b, offset) {
		words[i/64] |= 1 << (i % 64)
	}
	return code.IndexesOf(words)
}
