// SPDX-License-Identifier: Apache-2.0

package state

import (
	"iter"
	"slices"

	"margay.dev/schemas"
)

// Latest stands for a subject's newest version.
const Latest = -1

// Filter selects versions by whether they are soft-deleted.
type Filter int

// The filters.
const (
	Live Filter = iota
	WithDeleted
	OnlyDeleted
)

func (f Filter) selects(v *Version) bool { return f == WithDeleted || v.Deleted == (f == OnlyDeleted) }

func (f Filter) of(entries iter.Seq[*Entry]) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		for e := range entries {
			if f.selects(e.Version) && !yield(e.Version) {
				return
			}
		}
	}
}

// first returns nil if there is no version.
func first(versions iter.Seq[*Version]) *Version {
	for v := range versions {
		return v
	}
	return nil
}

// Schema returns the schema with an id. That of a soft-deleted version stays readable, as records need it.
func (s *State) Schema(id int32) (*Schema, error) {
	e := s.index.get(byID + idPart(id))
	if e == nil || e.Schema.retired() {
		return nil, errNoSchema(id)
	}
	return e.Schema, nil
}

// SchemasByGUID returns at least one schema. Several have equal hashes, and were imported under different ids.
func (s *State) SchemasByGUID(guid schemas.GUID) (found []*Schema, _ error) {
	for e := range s.index.ascend(byGUID + guid.String()) {
		if !e.Schema.retired() {
			found = append(found, e.Schema)
		}
	}
	if len(found) == 0 {
		return nil, errNoSchema(guid)
	}
	return found, nil
}

// Uses returns the versions that have an id, in order of subject and number.
func (s *State) Uses(id int32, f Filter) iter.Seq[*Version] {
	return f.of(s.index.ascend(byUse + idPart(id)))
}

// All returns the versions of the subjects that begin with a prefix, in order of subject and number.
func (s *State) All(prefix string, f Filter) iter.Seq[*Version] {
	return f.of(s.index.ascend(byVersion + prefix))
}

// Subjects returns the subjects that begin with a prefix, in order. A subject counts as deleted if all of its
// versions are.
func (s *State) Subjects(prefix string, f Filter) (subjects []string) {
	for v := range s.All(prefix, f) {
		if len(subjects) == 0 || subjects[len(subjects)-1] != v.Subject {
			subjects = append(subjects, v.Subject)
		}
	}
	if f == OnlyDeleted {
		subjects = slices.DeleteFunc(subjects, func(subject string) bool { return s.has(subject, Live) })
	}
	return subjects
}

// NewestFirst returns a subject's versions.
func (s *State) NewestFirst(subject string, f Filter) iter.Seq[*Version] {
	return f.of(s.index.descend(byVersion + subjectPart(subject)))
}

func (s *State) has(subject string, f Filter) bool { return first(s.NewestFirst(subject, f)) != nil }

// RequireSubject returns an error if a subject is absent, or is soft-deleted and the filter is Live.
func (s *State) RequireSubject(subject string, f Filter) error {
	if !s.has(subject, min(f, WithDeleted)) {
		return errNoSubject(subject)
	}
	return nil
}

// version returns nil if the version is absent or permanently deleted.
func (s *State) version(subject string, number int) *Version {
	if e := s.index.get(byVersion + versionPart(subject, number)); e != nil {
		return e.Version
	}
	return nil
}

// Version returns a version by its number. [Latest] is a soft-deleted one only if no other exists.
func (s *State) Version(subject string, number int, f Filter) (*Version, error) {
	v := s.version(subject, number)
	if number == Latest {
		v = first(s.NewestFirst(subject, Live))
	}
	if number == Latest && v == nil {
		v = first(s.NewestFirst(subject, f))
	}
	if v != nil && f.selects(v) {
		return v, nil
	}
	if err := s.RequireSubject(subject, f); err != nil {
		return nil, err
	}
	return nil, errNoVersion(number)
}

// Find returns a subject's version with a schema's hash. It prefers one that is not soft-deleted.
func (s *State) Find(subject string, schema *Schema, f Filter) (*Version, error) {
	versions := s.withHash(subject, schema.Hash, f)
	if slices.ContainsFunc(versions, Live.selects) {
		versions = slices.DeleteFunc(versions, OnlyDeleted.selects)
	}
	if v := s.choose(versions, schema.Text); v != nil {
		return v, nil
	}
	if err := s.RequireSubject(subject, f); err != nil {
		return nil, err
	}
	return nil, Errorf(SchemaNotFound, "Schema not found")
}

// Pin replaces [Latest] in references by a number, and checks that each exists. It may be soft-deleted.
func (s *State) Pin(references []schemas.Reference) ([]schemas.Reference, error) {
	var pinned []schemas.Reference
	for _, r := range references {
		v, err := s.Version(r.Subject, r.Version, WithDeleted)
		if err != nil {
			return nil, errNoTarget(r)
		}
		r.Version = v.Number
		pinned = append(pinned, r)
	}
	return pinned, nil
}

// Referenced returns the schema that a reference names.
func (s *State) Referenced(r schemas.Reference) (*Schema, error) {
	v := s.version(r.Subject, r.Version)
	if v == nil {
		return nil, errNoTarget(r)
	}
	return s.Schema(v.ID)
}

func errNoTarget(r schemas.Reference) error {
	return Errorf(InvalidSchema, "reference %.300q: subject %.300q has no version %d: register that schema first", r.Name, r.Subject, r.Version)
}

// Referrers returns the versions whose schemas refer to a version, in order of id.
func (s *State) Referrers(target *Version, f Filter) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		for e := range s.index.ascend(byReference + versionPart(target.Subject, target.Number)) {
			for v := range s.Uses(e.Schema.ID, f) {
				if !yield(v) {
					return
				}
			}
		}
	}
}
