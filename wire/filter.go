// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"
	"fmt"

	"margay.dev/wire/batch"
	"margay.dev/wire/topic"
)

// MaxFilters bounds the filters of one subscription.
const MaxFilters = 1024

// FilterKind selects how a filter's value is matched.
type FilterKind uint8

// The kinds of filter.
const (
	// FilterAll matches every key; the value is empty. Caches only: subscriptions omit the filter.
	FilterAll     FilterKind = 0
	FilterExact   FilterKind = 1 // the key is the value
	FilterPrefix  FilterKind = 2 // the key begins with the value
	FilterPattern FilterKind = 3 // the key matches the value, a topic pattern
)

// Filter selects records by key.
type Filter struct {
	Kind  FilterKind
	Value string
}

// Matches reports whether the filter selects this key. A nil key never matches. It does not
// allocate.
func (f Filter) Matches(key []byte) bool {
	if key == nil {
		return false
	}
	switch f.Kind {
	case FilterAll:
		return f.Value == ""
	case FilterExact:
		return f.Value == string(key)
	case FilterPrefix:
		return len(key) >= len(f.Value) && string(key[:len(f.Value)]) == f.Value
	case FilterPattern:
		return topic.Match(f.Value, key)
	}
	return false
}

// Within reports whether the topic pattern matches every key that the filter selects, so that a
// grant limited to that pattern permits the filter.
func (f Filter) Within(pattern string) bool {
	switch f.Kind {
	case FilterAll:
		return f.Value == "" && topic.ContainsPrefix(pattern, "")
	case FilterExact:
		return topic.Match(pattern, []byte(f.Value))
	case FilterPrefix:
		return topic.ContainsPrefix(pattern, f.Value)
	case FilterPattern:
		return topic.Contains(pattern, f.Value)
	}
	return false
}

// Validate returns an error if the filter is not valid in a Subscribe.
func (f Filter) Validate() error {
	switch {
	case f.Kind < FilterExact || f.Kind > FilterPattern:
		return fmt.Errorf("invalid key filter of kind %d: %w", f.Kind, ErrValue)
	case len(f.Value) > batch.MaxKey:
		return fmt.Errorf("key filter of %d bytes exceeds the limit of %d: %w", len(f.Value), batch.MaxKey, ErrValue)
	case f.Kind == FilterPattern:
		return topic.Validate(f.Value)
	}
	return nil
}

// ValidateKeys returns an error if the filter is not valid in a List, Count or Watch. Unlike
// Validate, it accepts FilterAll with an empty value.
func (f Filter) ValidateKeys() error {
	if f == (Filter{}) {
		return nil
	}
	return f.Validate()
}

// String returns the filter as logs write it.
func (f Filter) String() string {
	switch f.Kind {
	case FilterAll:
		return "every key"
	case FilterExact:
		return fmt.Sprintf("key %.200q", f.Value)
	case FilterPrefix:
		return fmt.Sprintf("prefix %.200q", f.Value)
	case FilterPattern:
		return fmt.Sprintf("pattern %.200q", f.Value)
	}
	return fmt.Sprintf("filter of kind %d", f.Kind)
}

func filtersSize(filters []Filter) int {
	n := uvarintSize(uint64(len(filters)))
	for i := range filters {
		n += filterSize(&filters[i])
	}
	return n
}

func appendFilters(dst []byte, filters []Filter) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(filters)))
	for i := range filters {
		dst = appendFilter(dst, &filters[i])
	}
	return dst
}

// filters reads 1 to MaxFilters of them.
func (c *cursor) filters(into []Filter) []Filter {
	n := c.uvarint()
	if n == 0 || n > MaxFilters {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		f := Filter{Kind: FilterKind(c.u8()), Value: c.string()}
		if c.err == nil && f.Validate() != nil {
			c.fail(ErrValue)
		}
		into = append(into, f)
	}
	return into
}

func filterSize(f *Filter) int { return 1 + stringSize(f.Value) }

func appendFilter(dst []byte, f *Filter) []byte {
	return appendString(append(dst, byte(f.Kind)), f.Value)
}

// keys reads the single filter that selects keys of a cache.
func (c *cursor) keys() Filter {
	f := Filter{Kind: FilterKind(c.u8()), Value: c.string()}
	if c.err == nil && f.ValidateKeys() != nil {
		c.fail(ErrValue)
	}
	return f
}
