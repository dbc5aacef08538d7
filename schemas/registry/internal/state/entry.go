// SPDX-License-Identifier: Apache-2.0

// Package state holds the subjects, schemas and settings of one namespace, and decides every change to
// them. It is pure: it has no clock, goroutine or I/O.
//
// These rules keep the meaning of an id:
//
//  1. An id belongs to one [Hash] forever. A permanent delete removes the text, and keeps the hash.
//  2. A hash covers the hashes of the referenced schemas. A reference names a version, and that number
//     can be given to another schema after a permanent delete or a restore.
//  3. A version stays while a stored schema refers to it, and never gets another id.
//  4. A new id is derived from the hash. If a restore has lost a schema, registering it again gives
//     the same id, and other schemas are unlikely to take that id.
//
// A decision is valid only for the [State] that made it. The caller must store it on the condition that
// the state is unchanged.
package state

import (
	"encoding/json"

	"margay.dev/schemas"
)

// Entry is the stored unit of a state. Exactly one of its pointers is set. It replaces the earlier entry for
// the same id, version or subject's settings. An entry is immutable once a state has it.
type Entry struct {
	Seq      uint64    `json:"-"` // the entry's position among all that the namespace has written, from 1
	Schema   *Schema   `json:"schema,omitempty"`
	Version  *Version  `json:"version,omitempty"`
	Settings *Settings `json:"settings,omitempty"`
}

// Schema is the meaning of an id.
type Schema struct {
	ID   int32  `json:"id"`
	Hash Hash   `json:"hash"`
	GUID string `json:"guid"`

	// The remaining fields are empty if the schema is retired, which means that no version has it any more.
	Format     schemas.Format      `json:"format,omitempty"`
	Text       string              `json:"text,omitempty"`
	References []schemas.Reference `json:"references,omitempty"`
	Metadata   json.RawMessage     `json:"metadata,omitempty"`
	// Imported is set if an import has chosen the id. A stored schema without it keeps the id that
	// lookups have given its text, even if it was imported.
	Imported bool `json:"imported,omitempty"`
	// Omitted is set in place of Text by [State.WithoutTexts].
	Omitted *Omitted `json:"-"`
}

func (s *Schema) retired() bool { return s.Text == "" && s.Omitted == nil }

// Source returns the input for parsing the schema, which must have its text.
func (s *Schema) Source() schemas.Source {
	return schemas.Source{Format: s.Format, Text: s.Text, References: s.References, Metadata: s.Metadata, Registered: true}
}

// Version is one version of a subject.
type Version struct {
	Subject string `json:"subject"`
	Number  int    `json:"number"`
	ID      int32  `json:"id"`
	Deleted bool   `json:"deleted,omitempty"` // soft-deleted
	Removed bool   `json:"removed,omitempty"` // permanently deleted, so the entry is a tombstone
}

// Settings are those of a subject, or the namespace's if Subject is empty. An empty field is inherited.
type Settings struct {
	Subject   string        `json:"subject,omitempty"`
	Level     schemas.Level `json:"level,omitempty"`
	Normalize *bool         `json:"normalize,omitempty"` // only reported, because schemas are always compared by normal form
	Mode      Mode          `json:"mode,omitempty"`
}

// Valid reports whether the entry has exactly one kind.
func (e *Entry) Valid() bool {
	kinds := 0
	for _, set := range []bool{e.Schema != nil, e.Version != nil, e.Settings != nil} {
		if set {
			kinds++
		}
	}
	return kinds == 1
}

// isTombstone reports whether the entry exists only to tell mirrors of a removal.
func (e *Entry) isTombstone() bool {
	return (e.Version != nil && e.Version.Removed) || (e.Settings != nil && *e.Settings == Settings{Subject: e.Settings.Subject})
}

// The sizes that count towards [MaxBytes] in addition to the text. They stand for the indexes.
const (
	schemaOverhead  = 384
	retiredOverhead = 128
	rowOverhead     = 128
)

func (e *Entry) size() int64 {
	switch {
	case e.isTombstone(): // their number has a limit of its own
		return 0
	case e.Version != nil:
		return rowOverhead + int64(len(e.Version.Subject))
	case e.Settings != nil:
		return rowOverhead + int64(len(e.Settings.Subject))
	case e.Schema.retired():
		return retiredOverhead
	}
	size := schemaOverhead + len(e.Schema.Text) + e.Schema.omittedBytes() + len(e.Schema.Metadata)
	for _, r := range e.Schema.References {
		size += rowOverhead + len(r.Name) + len(r.Subject)
	}
	return int64(size)
}
