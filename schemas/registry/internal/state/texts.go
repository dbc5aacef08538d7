// SPDX-License-Identifier: Apache-2.0

package state

import (
	"bytes"
	"crypto/sha256"
	"iter"
	"slices"

	"margay.dev/schemas"
)

// Omitted stands for a text that a state has left out to save memory. Decisions do not need it.
type Omitted struct {
	Namespace string
	Seq       uint64 // sequence of the entry that has the text
	Bytes     int
	digest    [sha256.Size]byte
}

// WithoutTexts returns a state that decides as s does, and whose schemas have [Schema.Omitted] in place of their
// texts. Schemas that are added later keep theirs.
func (s *State) WithoutTexts(namespace string) *State {
	next := s.clone()
	for e := range s.index.ascend(byID) {
		if e.Schema.Text == "" {
			continue
		}
		schema := *e.Schema
		schema.Omitted = &Omitted{Namespace: namespace, Seq: e.Seq, Bytes: len(schema.Text), digest: digestOf(schema.Text)}
		schema.Text = ""
		next.put(&Entry{Seq: e.Seq, Schema: &schema})
	}
	next.head = s.head
	return next
}

// TextBytes returns the size of the texts that the state holds.
func (s *State) TextBytes() int64 { return s.textBytes }

// MemoryBytes is like [State.Bytes] without the omitted texts.
func (s *State) MemoryBytes() int64 { return s.bytes - s.omittedBytes }

// omittedBytes returns 0 if the schema has its text.
func (s *Schema) omittedBytes() int {
	if s.Omitted == nil {
		return 0
	}
	return s.Omitted.Bytes
}

// hasText compares with the text of a schema that has the same normal form. It ignores white space, which other
// registries do not keep. White space inside a string cannot differ.
func (s *Schema) hasText(text string) bool {
	return (s.Omitted == nil && s.Text == text) || s.digest() == digestOf(text)
}

// Resembling returns the schemas of a subject's versions, also the soft-deleted ones, that equal a source but for white
// space. That includes white space inside strings and comments, so the caller must still compare the texts.
func (s *State) Resembling(subject string, source schemas.Source) iter.Seq[*Schema] {
	return func(yield func(*Schema) bool) {
		digest := digestOf(source.Text)
		for v := range s.NewestFirst(subject, WithDeleted) {
			stored := s.schemaOf(v)
			sameContext := stored.Format == source.Format && slices.Equal(stored.References, source.References) &&
				bytes.Equal(stored.Metadata, source.Metadata)
			if sameContext && stored.digest() == digest && !yield(stored) {
				return
			}
		}
	}
}

func (s *Schema) digest() [sha256.Size]byte {
	if s.Omitted != nil {
		return s.Omitted.digest
	}
	return digestOf(s.Text)
}

func digestOf(text string) [sha256.Size]byte {
	isSpace := func(b byte) bool { return b == ' ' || b == '\t' || b == '\r' || b == '\n' }
	return sha256.Sum256(slices.DeleteFunc([]byte(text), isSpace))
}
