// SPDX-License-Identifier: Apache-2.0

// Package keyfilter matches keys against the filters of subscriptions, watches and consumer groups.
package keyfilter

import (
	"slices"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// List returns the parts of a group's filter as the filters of a subscription.
func List(f *batch.KeyFilter) []wire.Filter {
	list := make([]wire.Filter, 0, f.Len())
	add := func(kind wire.FilterKind, values []string) {
		for _, v := range values {
			list = append(list, wire.Filter{Kind: kind, Value: v})
		}
	}
	add(wire.FilterExact, f.Keys)
	add(wire.FilterPrefix, f.Prefixes)
	add(wire.FilterPattern, f.Patterns)
	return list
}

// Hides reports whether a cache keeps a key from a group although its filter, which may be nil, matches the key. See
// [batch.Hides].
func Hides(f *batch.KeyFilter, key []byte) bool {
	if !batch.IsReserved(key) {
		return false
	}
	asks := func(part wire.Filter) bool { return part.Matches(key) && !batch.Hides(part.Value, key) }
	return f.Len() == 0 || !slices.ContainsFunc(List(f), asks)
}

// Within reports whether each part of a group's filter is contained in one of a grant's patterns. An empty
// filter is within none, because it also selects messages without a key.
func Within(f *batch.KeyFilter, patterns []string) bool {
	if f.Len() == 0 {
		return false
	}
	for _, part := range List(f) {
		if !slices.ContainsFunc(patterns, part.Within) {
			return false
		}
	}
	return true
}
