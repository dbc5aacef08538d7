// SPDX-License-Identifier: Apache-2.0

package client

import "margay.dev/wire/batch"

// KeyFilter selects the messages of a group: those whose key matches any of its parts. A message without a
// key matches no part. A filter without parts selects every message.
//
// A filter has at most 64 parts, with 4 KiB of UTF-8 text in all. No part may be empty.
type KeyFilter struct {
	Keys     []string // whole keys
	Prefixes []string // beginnings of keys
	Patterns []string // topic patterns, such as "orders/eu/#"; see [Keys] for the syntax
}

// MatchKeys returns the filter of some topic patterns, for [GroupConfig.Filter].
func MatchKeys(pattern string, more ...string) *KeyFilter {
	return &KeyFilter{Patterns: append([]string{pattern}, more...)}
}

// String lists the filter's parts in a fixed order. The receiver may be nil.
func (f *KeyFilter) String() string { return (*batch.KeyFilter)(f).String() }

// presentFilter returns the filter of some settings, or nil. A broker reports a removed one as empty.
func presentFilter(s *batch.GroupSettings) *batch.KeyFilter {
	if s.Filter.Len() == 0 {
		return nil
	}
	return s.Filter
}
