// SPDX-License-Identifier: Apache-2.0

package shard

// Pulse returns how often the caller must run to notice that it has stalled (us), or 0 if a stall would do
// no harm.
func (c *Core) Pulse() int64 {
	if c.log.lost != nil {
		return 0
	}
	return c.queue.groups.Pulse()
}

// SkipStall reports that no consumer could be served for the last stalled microseconds, which therefore do
// not age claims. The caller must report that before it steps any event that may append.
func (c *Core) SkipStall(now, stalled int64, eff *Effects) {
	c.queue.step(now, eff, func() { c.queue.groups.SkipStall(stalled) })
}
