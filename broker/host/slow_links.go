// SPDX-License-Identifier: Apache-2.0

package host

import (
	"slices"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/linkhealth"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file acts on the verdicts of [linkhealth.Judge], whose package explains the rules.

const (
	// slowLinksReason is part of the heartbeat. The control plane recognizes its first words.
	slowLinksReason = "its links are slow, while those between other brokers are not"
	// minSlowTerm is how long a leader with slow links stays. It may have won because no other could.
	minSlowTerm = 5 * time.Second
)

// linkState is what a broker knows about the speed of its links. Cluster.mu guards it.
type linkState struct {
	judge   linkhealth.Judge
	calling bool        // this tick's pings call for a test
	slow    atomic.Bool // the verdict, which leaders read without the lock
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
	if slow {
		c.log.Warn("links to the other brokers are slow; handing over the lead", "bits_per_second", int64(8*l.judge.BestExcept("")))
	} else {
		c.log.Info("links to the other brokers are no longer slow")
	}
}

// inTransit reports whether the leader's batches for any of the nodes wait for a link that makes progress.
func (r *Replica) inTransit(nodes ...string) bool {
	c := r.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(nodes, func(node string) bool {
		return c.peers.Outbound(node).InTransit(sender{r}, r.Ref)
	})
}

// yieldToFasterLinks holds new requests while the broker's links are slow. It returns true once the leader
// must resign.
//
// A [handover] would wait for the whole backlog, which may take minutes. This waits for it only if the
// log allows weak acks. Otherwise clients send those batches again, to the next leader.
func (r *Replica) yieldToFasterLinks(s *Shard, clock time.Time) bool {
	l, c, set := &r.leadership, r.cluster, s.lease.replicas()
	if !c.links.slow.Load() || clock.Sub(l.since) < minSlowTerm || !c.othersCanLead(set) {
		l.yielding = time.Time{}
		return false
	}
	if l.yielding.IsZero() {
		l.yielding = clock
		r.requestFlush() // the followers of a lazy log flush only if the leader has
	}
	switch mark := r.core.Mark(); {
	case mark >= r.log.State().End.Length:
	case r.settings.MinAck != control.AckQuorum || mark < s.View().Mark: // it may hold the only copy of acknowledged records
		return false
	case clock.Sub(l.yielding) < maxHold: // spares clients an unknown outcome
		return false
	}
	c.discardAppends(r.Ref) // the release would wait for them
	return true
}

// othersCanLead reports whether fit members form a majority without this broker.
func (c *Cluster) othersCanLead(set *control.Replication) bool {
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

func (c *Cluster) discardAppends(ref Ref) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for p := range c.peers.All() {
		if outbox := p.Outbound().Outbox(); outbox != nil {
			outbox.DiscardAppends(ref)
		}
	}
}
