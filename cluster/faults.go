// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"time"

	"margay.dev/cluster/local"
)

// Add starts a new, empty broker, waits until it has registered, and returns its name.
func (c *Cluster) Add() string {
	c.t.Helper()
	name, err := c.Cluster.Add(c.t.Context())
	c.must(err)
	return name
}

// Start restarts processes on their data and ports, and waits until they are ready.
func (c *Cluster) Start(names ...string) {
	c.t.Helper()
	c.must(c.Cluster.Start(c.t.Context(), names...))
}

// Kill ends processes abruptly, as a crash does.
func (c *Cluster) Kill(names ...string) {
	c.t.Helper()
	c.must(c.Cluster.Kill(c.t.Context(), names...))
}

// Stop shuts processes down gracefully.
func (c *Cluster) Stop(names ...string) {
	c.t.Helper()
	c.must(c.Cluster.Stop(c.t.Context(), names...))
}

// Wipe kills processes and deletes their data. They stay down until [Cluster.Start].
func (c *Cluster) Wipe(names ...string) {
	c.t.Helper()
	c.must(c.Cluster.Wipe(c.t.Context(), names...))
}

// Freeze suspends processes until [Cluster.Resume]. Their sockets stay open.
func (c *Cluster) Freeze(names ...string) {
	c.t.Helper()
	c.must(c.Cluster.Freeze(c.t.Context(), names...))
}

// Resume continues frozen processes.
func (c *Cluster) Resume(names ...string) {
	c.t.Helper()
	c.must(c.Cluster.Resume(c.t.Context(), names...))
}

// Partition drops all traffic between a and each of the others until [Cluster.Heal]. One process of
// each pair must be a broker. Clients still reach every process.
func (c *Cluster) Partition(a string, others ...string) {
	c.t.Helper()
	c.must(c.Cluster.Partition(a, others...))
}

// Drop is a one-way [Cluster.Partition]: it drops only the traffic that from sends.
func (c *Cluster) Drop(from string, to ...string) {
	c.t.Helper()
	c.must(c.Cluster.Drop(from, to...))
}

// LosePackets drops a fifth of a broker's packets to and from other servers until [Cluster.Heal].
func (c *Cluster) LosePackets(broker string) {
	c.t.Helper()
	c.must(c.Cluster.LosePackets(broker))
}

// SetClock steps the brokers' wall clocks to an offset of whole seconds, up to two minutes.
func (c *Cluster) SetClock(offset time.Duration, brokers ...string) {
	c.t.Helper()
	c.must(c.Cluster.SetClock(offset, brokers...))
}

// Heal ends all partitions and packet loss, and resets links, silent addresses and slow lookups.
func (c *Cluster) Heal() {
	c.t.Helper()
	c.must(c.Cluster.Heal())
}

// SetDisk makes the brokers' disks slow, stalled, full or healthy again.
func (c *Cluster) SetDisk(condition local.Disk, brokers ...string) {
	c.t.Helper()
	c.must(c.Cluster.SetDisk(condition, brokers...))
}

// SetLink sets the delay, rate, loss and MTU between a and each of the others until [Cluster.Heal]. A name
// may be [local.Clients]. It needs Config.Links.
func (c *Cluster) SetLink(l local.Link, a string, others ...string) {
	c.t.Helper()
	c.must(c.Cluster.SetLink(l, a, others...))
}

// Silence makes addresses, or all those of named processes, stop responding until [Cluster.Heal]. It needs
// Config.Links.
func (c *Cluster) Silence(addresses ...string) {
	c.t.Helper()
	c.must(c.Cluster.Silence(addresses...))
}

// SlowLookups delays the brokers' name lookups until [Cluster.Heal]. It needs Config.Links.
func (c *Cluster) SlowLookups(delay time.Duration, brokers ...string) {
	c.t.Helper()
	c.must(c.Cluster.SlowLookups(delay, brokers...))
}
