// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"time"

	"margay.dev/wire/wait"
)

const (
	// maxHold bounds how long requests wait while a successor catches up, unless batches are in transit
	// to it. The leader then resumes, and tries again after holdPause.
	maxHold   = time.Second
	holdPause = 2 * time.Second
	// maxReplay is the size of the newest segment above which a leader starts another before it
	// hands over. The successor replays that segment before it serves.
	maxReplay = 1 << 20

	// successorWait is how long a stopping broker waits for successors to be named.
	successorWait = time.Second
	handoverPoll  = 10 * time.Millisecond
)

// handover is a leader's progress in passing its shard to a successor. Safety does not depend on it,
// since an ordinary election follows. It ensures that no request has an unknown outcome, that weakly
// acknowledged records survive, and that the successor can win.
type handover struct {
	successor string
	done      bool      // the successor and a majority have the whole log
	holding   bool      // new requests stay in the inbox
	until     time.Time // when the hold ends, or the pause that follows it
}

// handOver stops taking requests if there is a successor. It is done once that replica and a
// majority have flushed the whole log.
func (r *Replica) handOver(s *Shard, now int64, clock time.Time) {
	l := &r.leadership
	confirmed, inSync := r.core.Confirmed(l.handover.successor)
	due := !clock.Before(l.handover.until)
	switch {
	case !inSync: // requests must not wait for a successor that is far behind
		l.handover.holding = false
	case due && r.canStep():
		l.handover.holding, l.handover.until = true, clock.Add(maxHold)
		s.core.Roll(now, maxReplay, &s.eff)
		s.eff.Flush = true
		r.replicate(s, now)
		r.deliver(s)
		s.inbox.kick()
	case !l.handover.holding:
	case min(confirmed, r.core.Mark()) == r.log.State().End.Length:
		l.handover.done = true
	case due && r.inTransit(l.handover.successor): // being in sync, it needs only a few seconds
		l.handover.until = clock.Add(maxHold)
	case due:
		l.handover.holding, l.handover.until = false, clock.Add(holdPause)
	}
}

// HandOver moves the lead of every shard away from this broker. It returns when that is done, when
// the remaining shards have no replica that could take over, or when ctx ends.
func (c *Cluster) HandOver(ctx context.Context) {
	if current := c.cfg.CatalogCurrent; !c.switched.Load() && current != nil && !current() {
		return // only the control plane could name successors
	}
	c.BeginHandOver()
	for idle := time.Duration(0); idle < successorWait; idle += handoverPoll {
		left, moving := c.stillLed()
		if !left || !wait.Sleep(ctx, handoverPoll) {
			return
		}
		if moving {
			idle = 0
		}
	}
}

// BeginHandOver is [Cluster.HandOver] without the wait.
func (c *Cluster) BeginHandOver() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopping = true
	c.reviewFitness()
	wait.Signal(c.changed)
}

// stillLed reports whether any shard is led by this broker or needs its vote, and whether any of
// those has a successor.
func (c *Cluster) stillLed() (left, moving bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.replicas {
		w := &r.watch
		next := c.peers.Peer(w.successor)
		if !w.alone && (w.leader == c.node || w.leader == "" && next != nil) {
			left, moving = true, moving || next != nil && next.Outbound() != nil
		}
	}
	return left, moving
}
