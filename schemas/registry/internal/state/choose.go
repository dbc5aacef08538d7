// SPDX-License-Identifier: Apache-2.0

package state

import (
	"cmp"
	"slices"
)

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
