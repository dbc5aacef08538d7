// SPDX-License-Identifier: Apache-2.0

package host

import "margay.dev/broker/internal/hot"

// hotValueBytes limits the values cached for gets, across all shards.
const hotValueBytes = 32 << 20

// hotValueLimit returns the memory that cached values may use now. They borrow what the key indexes
// leave of their budget, so they never cause a key to be refused.
func (h *Host) hotValueLimit() int64 {
	return min(hotValueBytes, h.cfg.KeyBytes/8, h.cfg.KeyBytes-h.keyBytes.Load())
}

// addKeyBytes counts the growth of a key index, evicts cached values if the index needs their
// memory, and returns the size of all indexes.
func (h *Host) addKeyBytes(n int64) int64 {
	all := h.keyBytes.Add(n)
	h.values.Shrink(h.hotValueLimit())
	return all
}

// HotValue returns the cached value of the committed record at offset, or nil.
func (s *Shard) HotValue(offset uint64) *hot.Value {
	return s.host.values.Get(hot.ID{Opening: s.opening, Offset: offset})
}

// OfferValue reports that a get read the committed record at offset from the log. It does not
// retain v's slices.
func (s *Shard) OfferValue(offset uint64, v hot.Value) {
	v.ID = hot.ID{Opening: s.opening, Offset: offset}
	s.host.values.Offer(v, s.host.hotValueLimit())
}
