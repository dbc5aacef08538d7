// SPDX-License-Identifier: Apache-2.0

package host

import "margay.dev/broker/internal/hot"

// HotValue returns the cached value of the committed record at offset, or nil.
func (s *Shard) HotValue(offset uint64) *hot.Value {
	return s.keys.memory.Value(hot.ID{Opening: s.log.opening, Offset: offset})
}

// OfferValue reports that a get read the committed record at offset from the log. It does not
// retain v's slices.
func (s *Shard) OfferValue(offset uint64, v hot.Value) {
	v.ID = hot.ID{Opening: s.log.opening, Offset: offset}
	s.keys.memory.OfferValue(v)
}
