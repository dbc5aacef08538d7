// SPDX-License-Identifier: Apache-2.0

package clusterstate

import "time"

// liveFor is how long after a leader's append the broker counts as having live traffic.
const liveFor = time.Second

// NoteAppend records that one of the broker's leaders has appended batches.
func (c *Cluster) NoteAppend() {
	until := int64(c.cfg.Boot() + liveFor)
	if until-c.liveUntil.Load() > int64(liveFor/10) { // all cores share this word, so it is seldom written
		c.liveUntil.Store(until)
	}
}

// HasLiveTraffic reports whether one of the broker's leaders has lately appended batches.
func (c *Cluster) HasLiveTraffic() bool { return int64(c.cfg.Boot()) < c.liveUntil.Load() }
