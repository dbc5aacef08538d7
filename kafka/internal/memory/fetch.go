// SPDX-License-Identifier: Apache-2.0

package memory

import "sync/atomic"

// Fetch counts the bytes of all connections' responses and of the records that they have read
// ahead. Beyond its limit, nothing is read ahead and responses are small. No fetch waits for it, so
// consumers that stop reading cannot block others.
type Fetch struct {
	limit int64
	count atomic.Int64
}

// NewFetch returns an empty count with the given limit in bytes.
func NewFetch(limit int64) *Fetch { return &Fetch{limit: limit} }

// Add changes the count. It is safe for concurrent use.
func (m *Fetch) Add(bytes int) { m.count.Add(int64(bytes)) }

// Used returns the count.
func (m *Fetch) Used() int64 { return m.count.Load() }

// Exhausted reports whether the count has reached the limit.
func (m *Fetch) Exhausted() bool { return m.count.Load() >= m.limit }
