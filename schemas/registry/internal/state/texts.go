// SPDX-License-Identifier: Apache-2.0

package state

import (
	"crypto/sha256"
	"slices"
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
	if s.Omitted != nil {
		return s.Omitted.digest == digestOf(text)
	}
	return s.Text == text || digestOf(s.Text) == digestOf(text)
}

func digestOf(text string) [sha256.Size]byte {
	isSpace := func(b byte) bool { return b == ' ' || b == '\t' || b == '\r' || b == '\n' }
	return sha256.Sum256(slices.DeleteFunc([]byte(text), isSpace))
}
