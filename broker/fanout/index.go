// SPDX-License-Identifier: Apache-2.0

package fanout

import "margay.dev/broker/internal/keyfilter"

// Index finds the values whose filters match a key. The time of a lookup depends on the key, not on
// the number of filters.
type Index[T comparable] = keyfilter.Index[T]

// NewIndex returns an empty index.
func NewIndex[T comparable]() *Index[T] { return keyfilter.NewIndex[T]() }
