// SPDX-License-Identifier: Apache-2.0

package historypool

// Permits bound the work on history, but not its buffers: a job keeps what it has read while it waits for a permit.
// After a start, every shard has such a job. So the more readers there are, the less each reads at once.

const (
	allReadBytes = 8 << 20 // divided among the readers
	minReadBytes = 16 << 10
)

// AddReader counts a reader that needs no permit, until it calls done.
func (p *Pool) AddReader() (done func()) {
	if p == nil {
		return func() {}
	}
	p.readers.Add(1)
	return func() { p.readers.Add(-1) }
}

// ReadBytes returns how much a reader may read now, up to limit.
func (p *Pool) ReadBytes(limit int) int {
	if p == nil {
		return limit
	}
	readers := max(p.Waiting()+int(p.readers.Load()), 1)
	return min(max(allReadBytes/readers, minReadBytes), limit)
}
