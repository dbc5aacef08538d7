// SPDX-License-Identifier: Apache-2.0

package host

import "margay.dev/broker/internal/hot"

// HotValue returns the cached value of the committed record at offset, or nil.
func (s *Shard) HotValue(offset uint64) *hot.Value {
	return s.host.keyMemory.Value(hot.ID{Opening: s.opening, Offset: offset})
}

// OfferValue reports that a get read the committed record at offset from the log. It does not
// retain v's slices.
func (s *Shard) OfferValue(offset uint64, v hot.Value) {
	v.ID = hot.ID{Opening: s.opening, Offset: offset}
	s.host.keyMemory.OfferValue(v)
}
