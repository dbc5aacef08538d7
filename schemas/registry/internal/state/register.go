// SPDX-License-Identifier: Apache-2.0

package state

import (
	"cmp"
	"math"
	"slices"

	"margay.dev/schemas"
)

// Proposal is a request to register a schema that has been parsed.
type Proposal struct {
	Subject string
	// Schema has pinned references. Its ID is [NoID] and its GUID is empty, unless they are imported.
	Schema
	Number int // the wanted version; 0 for the next
}

// Compare returns an error if the proposed schema is incompatible at a level with the earlier versions. It is
// called for every new version that is not imported.
type Compare func(level schemas.Level, earlier []*Version) error

// Registered returns the version of which a proposal is a repetition, or nil.
func (s *State) Registered(p *Proposal) *Version {
	versions := slices.DeleteFunc(s.withHash(p.Subject, p.Hash, Live), func(v *Version) bool {
		return (p.ID != NoID && p.ID != v.ID) || (p.GUID != "" && p.GUID != s.schemaOf(v).GUID) || (p.Number != 0 && p.Number != v.Number)
	})
	return s.choose(versions, p.Text)
}

// Register decides a proposal. A repetition has no entries, and succeeds in every mode.
func (s *State) Register(p *Proposal, compare Compare) (*Version, []Entry, error) {
	if v := s.Registered(p); v != nil {
		return v, nil, nil
	}
	v := &Version{Subject: p.Subject, Number: cmp.Or(p.Number, s.nextNumber(p.Subject)), ID: p.ID}
	if v.Number > math.MaxInt32 {
		return nil, nil, Errorf(InvalidVersion, "subject %q has used the highest version", p.Subject)
	}
	if err := s.requireWritable(p.Subject); err != nil {
		return nil, nil, err
	}
	var err error
	if s.Mode(p.Subject) == Import {
		err = s.checkImport(p, v)
	} else {
		v.ID = s.idFor(&p.Schema)
		err = s.checkNew(p, compare)
	}
	if err != nil {
		return nil, nil, err
	}
	entries, err := s.bind(v.ID, p)
	if err != nil {
		return nil, nil, err
	}
	entries, err = s.admit(append(entries, Entry{Version: v})...)
	return v, entries, err
}

// nextNumber counts soft-deleted versions, which references may still name.
func (s *State) nextNumber(subject string) int {
	if newest := first(s.NewestFirst(subject, WithDeleted)); newest != nil {
		return newest.Number + 1
	}
	return 1
}

func (s *State) checkImport(p *Proposal, v *Version) error {
	if p.ID == NoID {
		return Errorf(NotPermitted, "subject %q is in IMPORT mode, so a new schema needs an id", p.Subject)
	}
	// With the same id, the version is soft-deleted, and the import revives it.
	if old := s.version(v.Subject, v.Number); old != nil && old.ID != v.ID {
		return Errorf(NotPermitted, "version %d of subject %q has id %d, so it cannot get id %d", v.Number, v.Subject, old.ID, v.ID)
	}
	return nil
}

func (s *State) checkNew(p *Proposal, compare Compare) error {
	if p.ID != NoID || p.GUID != "" {
		return Errorf(NotPermitted, "subject %q is not in IMPORT mode, so a new schema cannot have an id or a GUID", p.Subject)
	}
	if next := s.nextNumber(p.Subject); p.Number != 0 && p.Number != next {
		return Errorf(InvalidSchema, "the next version of subject %q is %d, not %d", p.Subject, next, p.Number)
	}
	for _, r := range p.References {
		if v := s.version(r.Subject, r.Version); v == nil || v.Deleted {
			return errNoTarget(r)
		}
	}
	return compare(s.Rivals(p.Subject))
}

// Rivals returns a subject's level, and the versions with which a new one must be compatible, newest first.
func (s *State) Rivals(subject string) (schemas.Level, []*Version) {
	level := s.Level(subject)
	versions := s.NewestFirst(subject, Live)
	switch newest := first(versions); {
	case level == schemas.None || newest == nil:
		return level, nil
	case level.Transitive():
		return level, slices.Collect(versions)
	default:
		return level, []*Version{newest}
	}
}

// bind returns the entry that gives an id the proposed meaning, unless it has that. Every id passes through here.
func (s *State) bind(id int32, p *Proposal) ([]Entry, error) {
	schema := p.Schema
	schema.ID = id
	schema.Imported = p.ID != NoID
	if e := s.index.get(byID + idPart(id)); e != nil {
		switch old := e.Schema; {
		case old.Hash != p.Hash: // even if it is retired, because records may still have the id
			return nil, Errorf(NotPermitted, "id %d belongs to another schema", id)
		case p.GUID != "" && p.GUID != old.GUID:
			return nil, Errorf(NotPermitted, "id %d has the GUID %s, not %s", id, old.GUID, p.GUID)
		case !old.retired():
			return nil, nil
		}
		schema.GUID = e.Schema.GUID
	}
	schema.GUID = cmp.Or(schema.GUID, p.Hash.guid())
	for e := range s.index.ascend(byGUID + schema.GUID) {
		if e.Schema.Hash != p.Hash {
			return nil, Errorf(NotPermitted, "GUID %s belongs to another schema", schema.GUID)
		}
	}
	return []Entry{{Schema: &schema}}, nil
}

// withHash returns the versions of a subject whose schemas have a hash.
func (s *State) withHash(subject string, h Hash, f Filter) (versions []*Version) {
	for e := range s.index.ascend(byHash + string(h)) {
		versions = slices.AppendSeq(versions, f.of(s.index.ascend(byUse+idPart(e.Schema.ID)+subjectPart(subject))))
	}
	return versions
}

func (s *State) schemaOf(v *Version) *Schema { return s.index.get(byID + idPart(v.ID)).Schema }

// choose returns the one of some versions with equal hashes that a text means, or nil if there is none.
//
// That is the newest. But other registries give two ids to texts that have one normal form, and each producer must
// keep its own. So if a version has the text, the imported versions with other texts do not count.
func (s *State) choose(versions []*Version, text string) *Version {
	if len(versions) == 0 {
		return nil
	}
	hasText := func(v *Version) bool { return s.schemaOf(v).hasText(text) }
	if len(versions) > 1 && slices.ContainsFunc(versions, hasText) {
		versions = slices.DeleteFunc(versions, func(v *Version) bool { return s.schemaOf(v).Imported && !hasText(v) })
	}
	return slices.MaxFunc(versions, func(a, b *Version) int { return cmp.Compare(a.Number, b.Number) })
}
