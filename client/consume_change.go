// SPDX-License-Identifier: Apache-2.0

package client

import (
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// groupChanged adopts a shard's new ack wait and releases its prefetched messages, which the broker
// redelivers if the change allows. Messages that the application already has are not affected.
func (l *consumeLane) groupChanged(f *wire.GroupChanged) error {
	wait := time.Duration(f.AckWaitUs) * time.Microsecond
	if wait <= 0 {
		return code.New(code.Protocol, "consume: invalid ack wait of %d µs", f.AckWaitUs)
	}
	g := l.g
	g.mu.Lock()
	defer g.mu.Unlock()
	i := slices.IndexFunc(l.shards, func(s *consumeShard) bool { return s.id == f.Shard })
	if i < 0 {
		return nil
	}
	s, b := l.shards[i], &g.buffer
	s.ackWait = wait
	l.begin() // sends the Flow that the broker waits for
	g.updateAckWait()
	g.declineOffer(s)
	for _, d := range b.queue {
		if d.shard == s && d.claims.Resets == f.Resets {
			g.release([]*delivery{d})
		}
	}
	b.drop(func(d *delivery) bool { return d.shard == s })
	b.full = b.full && b.bytes > g.cfg.buffer/2
	g.wakeWriters()
	return nil
}

// updateAckWait sets g.ackWait to the shortest of the shards' and reschedules the timers that
// depend on it. g.mu must be held.
func (g *Consumer) updateAckWait() {
	g.ackWait = 0
	for _, s := range g.shards {
		if s.ackWait != 0 && (g.ackWait == 0 || s.ackWait < g.ackWait) {
			g.ackWait = s.ackWait
		}
	}
	wait.Signal(g.resweep)
	for h := range g.handlers {
		wait.Signal(h.recheck)
	}
}
