// SPDX-License-Identifier: Apache-2.0

package shard

// Seal is like [Core.Roll] for a segment of any size. It does nothing while records are refused anyway, because a
// failed checkpoint would also fail the settlements that free disk space.
func (c *Core) Seal(now int64, eff *Effects) {
	if !c.log.full && c.log.readOnly == nil {
		c.Roll(now, 0, eff)
	}
}
