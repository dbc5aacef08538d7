// SPDX-License-Identifier: Apache-2.0

package shard

// repeatTrim settles the messages that a group still has below the horizon. Release 0.10 could give a group
// a trimmed message after a restart, and store that state. Nothing else would end the group's wait for it.
func (c *compactor) repeatTrim(now int64, eff *Effects) {
	if c.trimChecked || !c.cfg.KeepUnsettled || !c.queue.places.complete() {
		return
	}
	c.trimChecked = true
	groups, h := c.queue.groups, c.log.pendingHorizon()
	if c.log.refusal() != nil || c.compacting || groups.Len() == 0 || h.offset == 0 {
		return
	}
	// The router passes an unrouted offset without counting it as lost.
	if lowest := groups.Lowest(); lowest < h.offset && len(groups.View().Unrouted("", []uint64{lowest})) == 0 {
		c.moveStartAndHorizon(now, c.log.pendingStart(), ByTrim, h, eff)
	}
}
