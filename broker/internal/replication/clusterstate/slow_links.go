// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"slices"
	"sync/atomic"

	"margay.dev/broker/internal/replication/linkhealth"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/wait"
)

// This file acts on the verdicts of [linkhealth.Judge], whose package explains the rules.

// SlowLinksReason is part of the heartbeat. The control plane recognizes its first words.
const SlowLinksReason = "its links are slow, while those between other brokers are not"

// linkState is what a broker knows about the speed of its links. Cluster.mu guards it.
type linkState struct {
	judge   linkhealth.Judge
	calling bool        // this review's pings call for a test
	slow    atomic.Bool // this broker's links are slow; leaders read it without the lock
}

// reviewLinks advances the tests, and publishes a new verdict. The caller holds mu.
func (c *Cluster) reviewLinks() {
	l := &c.links
	l.calling = l.judge.Tick(c.peers.Links())
	slow := l.judge.Slow()
	if slow == l.slow.Load() {
		return
	}
	l.slow.Store(slow)
	c.wakeLeaders()
	wait.Signal(c.changed)
	bitsPerSecond := int64(8 * l.judge.BestExcept(""))
	c.mu.AfterUnlock(func() {
		if slow {
			c.Log.Warn("links to the other brokers are slow; handing over the lead", "bits_per_second", bitsPerSecond)
		} else {
			c.Log.Info("links to the other brokers are no longer slow")
		}
	})
}

// SlowLinks reports whether this broker's links are much slower than those between the others.
func (c *Cluster) SlowLinks() bool { return c.links.slow.Load() }

// InTransit reports whether the leader's batches for any of the nodes wait for a link that makes progress.
func (e *Entry) InTransit(nodes ...string) bool {
	c := e.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(nodes, func(node string) bool {
		return c.peers.Outbound(node).InTransit(sender{e}, e.ref)
	})
}

// OthersCanLead reports whether fit members form a majority without this broker.
func (c *Cluster) OthersCanLead(set *brokerapi.Replication) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	fit := 0
	for _, node := range set.Members {
		if p := c.peers.Peer(node); p != nil && set.Counts(node) && !p.Unreachable() && !p.Status().Unfit {
			fit++
		}
	}
	return fit >= set.Majority()
}

// DiscardAppends drops the batches of a shard that are queued for any peer.
func (c *Cluster) DiscardAppends(ref Ref) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for p := range c.peers.All() {
		if outbox := p.Outbound().Outbox(); outbox != nil {
			outbox.DiscardAppends(ref)
		}
	}
}
