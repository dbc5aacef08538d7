// SPDX-License-Identifier: Apache-2.0

package shard

import "margay.dev/broker/group"

// Depth counts the messages of a queue that at least one group has yet to settle, without dead
// letters. If the queue has no group, it counts all messages that were not dropped.
func (c *Core) Depth() uint64 {
	if c.queue.groups.Len() == 0 {
		gone := c.queue.groups.Deleted() + c.queue.groups.DroppedWithin(c.log.start.Offset, c.log.ceiling)
		stored := c.log.ceiling - c.log.start.Offset
		return stored - min(gone, stored) + uint64(rowsOf(&c.queue.places).Len())
	}
	return c.queue.groups.Depth()
}

// Repaired reports the offsets that repairs have deleted from the log, so that they are not counted as
// messages. It adds the holes of a tiered log, so call it after [Core.BeginAt].
func (c *Core) Repaired(deleted []group.Span) {
	c.queue.groups.NoteReserved(deleted)
	if c.log.tiered() {
		deleted = c.log.unreadable(deleted)
	}
	c.queue.groups.Repaired(deleted)
}

// GroupInfos describes all groups. Unlike [Inspect], it may show settlements that are not committed.
func (c *Core) GroupInfos() []group.Info {
	return c.queue.groups.View().Infos("", group.MaxGroups, true)
}

// OldestClaim calls [group.View.OldestClaim].
func (c *Core) OldestClaim(name string) uint64 { return c.queue.groups.View().OldestClaim(name) }

// Dropped counts the committed messages that the shard has ever dropped because no group selected them.
func (c *Core) Dropped() uint64 { return c.queue.groups.Dropped() }

// CountAt calls count, in which the figures of the groups include the messages that have become due or expired
// since the latest step. now is the time that a step would get.
func (c *Core) CountAt(now int64, count func()) { c.queue.groups.CountAt(c.log.at(now), count) }

// UnmatchedExact reports whether [Core.Unmatched] is a count rather than an estimate.
func (c *Core) UnmatchedExact() bool { return c.queue.groups.UnmatchedExact() }

// Unmatched counts the messages that a queue keeps because the filter of no group selects them.
func (c *Core) Unmatched() uint64 { return c.queue.groups.Unmatched() }
