// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// withDeadlines returns the encoded records of items, in which each call has its caller's deadline as its TTL.
// The log may have the record without one. A consumer thus knows not to start it late.
func withDeadlines(records []byte, slice bool, items []group.Handed) ([]byte, error) {
	if !slices.ContainsFunc(items, func(h group.Handed) bool { return h.OfCall }) {
		return records, nil
	}
	if slice {
		s := batch.Slice(records)
		return s.WithTTLs(deadlinesOf(items, s.AppendTime()))
	}
	b := batch.Batch(records)
	return b.WithTTLs(deadlinesOf(items, b.AppendTime()))
}

// deadlinesOf returns a function that must be called once for each item, in order.
func deadlinesOf(items []group.Handed, appendTime int64) batch.TTLFunc {
	return func(_ uint64, m *batch.Meta) time.Duration {
		h := &items[0]
		items = items[1:]
		if !h.OfCall {
			return m.TTL
		}
		// This is the TTL that the caller sent. An invalid one would end the shard's deliveries.
		return min(max(time.Duration(h.Expires-appendTime)*time.Microsecond, m.Delay+time.Microsecond), batch.MaxSchedule)
	}
}
