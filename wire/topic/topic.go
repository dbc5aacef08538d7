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
