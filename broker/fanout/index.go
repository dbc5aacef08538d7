// SPDX-License-Identifier: Apache-2.0

package fanout

import (
	"margay.dev/broker/internal/keyfilter"
	"margay.dev/wire"
)

// Index finds the values whose filters match a key. The time of a lookup depends on the key, not on
// the number of filters.
type Index[T comparable] struct {
	index keyfilter.Index[T] // not an alias, which would change the identity of a released type
}

// NewIndex returns an empty index.
func NewIndex[T comparable]() *Index[T] { return &Index[T]{*keyfilter.NewIndex[T]()} }

// Add adds filters for g. Each filter must be added only once for the same g.
func (x *Index[T]) Add(g T, filters []wire.Filter) { x.index.Add(g, filters) }

// Remove removes filters that were added for g.
func (x *Index[T]) Remove(g T, filters []wire.Filter) { x.index.Remove(g, filters) }

// Match calls hit for each value with a filter that matches key. A value with several matching
// filters may be reported more than once.
func (x *Index[T]) Match(key []byte, hit func(T)) { x.index.Match(key, hit) }
