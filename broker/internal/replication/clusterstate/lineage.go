// SPDX-License-Identifier: Apache-2.0

package clusterstate

// This file connects package [lineage] to the peers.

// foundRollback handles a peer's report that an earlier run on this directory reached a count. The
// caller holds mu.
func (c *Cluster) foundRollback(peer string, count uint64) {
	proved := c.witness.Accuse(peer, count)
	if proved {
		c.peers.CloseAll() // no replica may vote or confirm with what it has forgotten
		c.wakeHost()
	}
}

// Disown returns the error that ends the run if the directory was rolled back. c may be nil.
func (c *Cluster) Disown() error {
	if c == nil {
		return nil
	}
	return c.witness.Disown()
}

// SaveCounts saves the write counters.
func (c *Cluster) SaveCounts() { c.witness.Save(c.Disk.Writes(), c.Wall()) }
