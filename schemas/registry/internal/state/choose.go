// SPDX-License-Identifier: Apache-2.0

package state

import (
	"cmp"
	"slices"
	"strings"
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
	hasText := func(v *Version) bool { return sameText(s.schemaOf(v).Text, text) }
	if len(versions) > 1 && slices.ContainsFunc(versions, hasText) {
		versions = slices.DeleteFunc(versions, func(v *Version) bool { return s.schemaOf(v).Imported && !hasText(v) })
	}
	return slices.MaxFunc(versions, func(a, b *Version) int { return cmp.Compare(a.Number, b.Number) })
}

// sameText ignores white space, which other registries do not keep. The normal forms are equal, so white space inside
// a string cannot differ.
func sameText(a, b string) bool {
	const space = " \t\r\n"
	for {
		a = strings.TrimLeft(a, space)
		b = strings.TrimLeft(b, space)
		if a == "" || b == "" || a[0] != b[0] {
			return a == b
		}
		a, b = a[1:], b[1:]
	}
}
