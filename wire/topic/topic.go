// SPDX-License-Identifier: Apache-2.0

// Package topic matches keys against topic patterns, and tests whether one pattern covers another.
//
// Keys and patterns consist of levels separated by "/". Any level may be empty, so "a/" has two. In
// a pattern, "+" matches exactly one level, and a final "#" matches zero or more: "a/#" matches
// "a", "a/b" and "a/b/c", and "#" matches every key.
//
// No pattern matches a record without a key. Callers must distinguish that from an empty key, which
// is one empty level.
//
// This package is not an API: it changes freely between releases.
package topic

import (
	"errors"
	"fmt"
	"strings"
)

// MaxPattern bounds a pattern in bytes, as a key.
const MaxPattern = 4 << 10

// ErrPattern is wrapped by the errors of [Validate].
var ErrPattern = errors.New("not a topic pattern")

const (
	anyLevel  = "+"
	anyLevels = "#"
)

// Validate returns an error if the pattern is empty or longer than [MaxPattern], if "+" or "#" is
// only part of a level, or if anything follows "#".
func Validate(pattern string) error {
	if pattern == "" || len(pattern) > MaxPattern {
		return fmt.Errorf("pattern of %d bytes, want 1 to %d: %w", len(pattern), MaxPattern, ErrPattern)
	}
	for rest, more := pattern, true; more; {
		var level string
		level, rest, more = strings.Cut(rest, "/")
		switch {
		case level == anyLevels && more:
			return fmt.Errorf("pattern %.100q: the wildcard # is allowed only as the last level: %w", pattern, ErrPattern)
		case level != anyLevel && level != anyLevels && strings.ContainsAny(level, "+#"):
			return fmt.Errorf("pattern %.100q: level %.100q must be a name, + or #: %w", pattern, level, ErrPattern)
		}
	}
	return nil
}

// Match reports whether the pattern matches the key. It does not allocate, and takes time linear in
// the key's length. In an invalid pattern, a misplaced "+" or "#" matches only itself.
func Match(pattern string, key []byte) bool {
	// Levels are short, so comparing bytes is faster than searching for each separator first.
	for p, k := 0, 0; ; p, k = p+1, k+1 { // both are at the start of a level
		oneByte := p+1 == len(pattern) || (p+1 < len(pattern) && pattern[p+1] == '/')
		switch {
		case oneByte && pattern[p] == '#':
			return p+1 == len(pattern)
		case oneByte && pattern[p] == '+':
			p++
			for k < len(key) && key[k] != '/' {
				k++
			}
		default:
			for ; p < len(pattern) && pattern[p] != '/'; p, k = p+1, k+1 {
				if k == len(key) || key[k] != pattern[p] {
					return false
				}
			}
		}
		switch {
		case k == len(key):
			return p == len(pattern) || pattern[p:] == "/"+anyLevels
		case p == len(pattern) || key[k] != '/':
			return false
		}
	}
}

// Contains reports whether wider matches every key that narrower matches. Both must be valid. The
// result is exact: two patterns never list every possible name, so levels can be compared one by
// one.
func Contains(wider, narrower string) bool {
	if narrower == anyLevels {
		narrower = "+/#" // the same keys: every key has a first level
	}
	for {
		w, restW, moreW := strings.Cut(wider, "/")
		if w == anyLevels {
			return !moreW
		}
		n, restN, moreN := strings.Cut(narrower, "/")
		if n == anyLevels || (w != anyLevel && w != n) {
			return false
		}
		switch {
		case !moreN:
			return !moreW || restW == anyLevels
		case !moreW:
			return false
		}
		wider, narrower = restW, restN
	}
}

// ContainsPrefix reports whether the pattern matches every key that begins with prefix, byte for
// byte. A key may continue the prefix's last level, so only a wildcard covers that level.
func ContainsPrefix(pattern, prefix string) bool {
	for {
		p, restP, moreP := strings.Cut(pattern, "/")
		if p == anyLevels {
			return !moreP
		}
		level, rest, more := strings.Cut(prefix, "/")
		if !more {
			return p == anyLevel && restP == anyLevels
		}
		if !moreP || (p != anyLevel && p != level) {
			return false
		}
		pattern, prefix = restP, rest
	}
}
