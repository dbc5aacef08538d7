// SPDX-License-Identifier: Apache-2.0

package token

import (
	"encoding/binary"

	"margay.dev/wire/topic"
)

// Rules is a copy of a token's grants for one action, packed into one string. Checking [Claims]
// follows a pointer for each slice and string, and with many connections each is a cache miss.
// The zero value allows nothing. Its methods do not allocate.
type Rules struct {
	// Each entry is a kind, a 32-bit length and a pattern. A grant is a ruleResource, followed either
	// by a ruleAllKeys or by its ruleExcept and then its ruleKey entries.
	packed string
	names  Names
}

const (
	ruleResource byte = iota
	ruleAllKeys
	ruleExcept
	ruleKey
)

// Rules returns the current grants for an action.
func (c *Claims) Rules(a Action) Rules {
	var b []byte
	add := func(kind byte, patterns ...string) {
		for _, p := range patterns {
			b = append(binary.LittleEndian.AppendUint32(append(b, kind), uint32(len(p))), p...)
		}
	}
	for _, g := range c.Grants {
		if g.Resource == AllResources {
			g.Resource = "*/*/*"
		}
		// Malformed patterns are left out, so a resource that equals a packed pattern matches it.
		if !g.allows(a, g.Resource, nil) {
			continue
		}
		add(ruleResource, g.Resource)
		if len(g.Keys) == 0 {
			add(ruleAllKeys, "")
			continue
		}
		add(ruleExcept, g.Except...)
		add(ruleKey, g.Keys...)
	}
	return Rules{string(b), c.names}
}

func (r *Rules) next() (kind byte, pattern string) {
	s := r.packed
	end := 5 + int(binary.LittleEndian.Uint32([]byte(s[1:5])))
	r.packed = s[end:]
	return s[0], s[5:end]
}

// Allows reports whether a grant covers some keys of the resource, like [Claims.Allows], and
// whether one covers all of them.
func (r Rules) Allows(resource string) (some, all bool) {
	for applies := false; r.packed != ""; {
		switch kind, p := r.next(); {
		case kind == ruleResource:
			applies = p == resource || matches(p, resource, r.names)
			some = some || applies
		case kind == ruleAllKeys && applies:
			return true, true
		}
	}
	return some, false
}

// AllowsKey is [Claims.AllowsKey] for the rules' action.
func (r Rules) AllowsKey(resource string, key []byte) bool {
	for applies := false; r.packed != ""; {
		switch kind, p := r.next(); {
		case kind == ruleResource:
			applies = p == resource || matches(p, resource, r.names)
		case !applies:
		case kind == ruleExcept:
			applies = !topic.Match(p, key)
		case kind == ruleAllKeys || (key != nil && topic.Match(p, key)):
			return true
		}
	}
	return false
}
