// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"cmp"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
)

// This file has the queue workload's step in which claims end without a settlement. A job that never began must
// use no attempt, whichever side stalls.

const (
	stallAckWait = 6 * time.Second
	brokerStall  = stallAckWait + 2*time.Second
)

// stall lets a worker prefetch messages and begin some. Then the brokers stall, or the worker does, or it crashes.
func (d *queueDriver) stall(g *modelGroup) {
	if g.hasSuspects() || d.owed(g, 1) == 0 { // a suspect would be offered, and its claim would not age
		return
	}
	d.setAckWait(g, stallAckWait)
	d.take(g, 6)
	if x, held := d.workers[g], g.offsets((*modelEntry).isClaimed); len(held) > 0 {
		slices.SortFunc(held, func(a, b int) int { return cmp.Compare(x.deliveries[a], x.deliveries[b]) })
		begun := d.w.rng.IntN(len(held) + 1)
		if begun > 0 {
			x.begun = x.deliveries[held[begun-1]]
		}
		if d.w.chance(2) {
			d.stallBrokers(g)
		} else {
			d.loseWorker(g, held, begun)
		}
	}
	d.setAckWait(g, 0)
	d.check()
}

// setAckWait removes a group's worker, and sets the ack wait for the next. Zero restores the usual one.
func (d *queueDriver) setAckWait(g *modelGroup, wait time.Duration) {
	d.begin("set the ack wait of %s to %s", g.name, wait)
	d.leave(g)
	settings := settingsOf(g, nil)
	settings.AckWait = cmp.Or(uint64(wait.Microseconds()), settings.AckWait)
	d.command(group.Command{Op: group.Update, Name: g.name, Settings: settings})
}

// stallBrokers stops the brokers or their disks for longer than the ack wait. The claims must survive.
func (d *queueDriver) stallBrokers(g *modelGroup) {
	d.begin("stall the brokers")
	w, end := d.w, d.w.now+brokerStall
	if w.chance(2) {
		d.freezeAll(end)
	} else {
		for _, n := range w.nodes {
			n.disk.hung = max(n.disk.hung, end)
		}
		d.pushSome() // it waits for a flush
	}
	d.check()
	if d.workers[g] != nil && w.now >= end {
		d.count("claims that outlasted a stall")
	}
}

// loseWorker lets a worker crash or fall silent. It holds some messages, in order, and has reported the first
// few as begun.
func (d *queueDriver) loseWorker(g *modelGroup, held []int, begun int) {
	d.begin("lose the worker of %s, which holds %v and has begun %d", g.name, held, begun)
	x := d.workers[g]
	if d.w.chance(2) {
		d.post(func(to any) shard.Event {
			return &shard.LeaveGroup{Consumer: &x.member, Delivered: x.delivered, Begun: x.begun, To: to}
		})
	} else if !d.waitFor(drainTime, func() bool { return x.out == 0 || d.replaced() }) {
		d.violate("Q1 %s: the claims of a silent worker do not expire", g.name)
	}
	d.leave(g)
	listed := d.list().groups[g.name].messages
	for i, o := range held {
		m, e := listed[o], &g.entries[o]
		// The first message may have crashed the worker before its report left. That guess takes no last attempt.
		guess := i == 0 && begun == 0
		mayCount := i < begun || guess && e.attempts+1 != g.maxAttempts
		switch {
		case m.Attempts == e.attempts+1 && mayCount:
			d.model.fail(g, o, false, interval{most: d.now()})
			e.suspect = true
			d.count("attempts of lost workers")
		case m.Attempts != e.attempts:
			d.violate("Q2 %s: %s never began, but is listed as %+v", g.name, d.describe(g, o), m)
		case i < begun && d.w.faultless():
			d.violate("Q2 %s: %s has begun and was not settled, but no attempt counts", g.name, d.describe(g, o))
		case guess && m.Error != "":
			g.postpone(o, interval{most: d.now()})
			e.suspect = true
		}
	}
}

// faultless reports whether the run has had no fault, which could make a leader forget a failed attempt.
func (w *world) faultless() bool { return len(w.faults) == 0 && !w.plan.replicated() }
