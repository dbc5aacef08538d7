// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"cmp"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
)

// This file has the queue workload's step in which claims end without a settlement. A job that never started must
// use no attempt, whichever side stalls.

const (
	stallAckWait = 6 * time.Second
	brokerStall  = stallAckWait + 2*time.Second
)

// stall lets a worker prefetch messages and start some. Then the brokers stall, or the worker does, or it crashes.
func (d *queueDriver) stall(g *modelGroup) {
	if g.hasSuspects() || d.owed(g, 1) == 0 { // a suspect would be offered, and its claim would not age
		return
	}
	d.setAckWait(g, stallAckWait)
	d.take(g, 6)
	held := g.offsets((*modelEntry).isClaimed)
	started := slices.DeleteFunc(slices.Clone(held), func(int) bool { return d.w.chance(2) })
	switch {
	case len(held) == 0 || !d.startJobs(g, started):
	case d.w.chance(2):
		d.stallBrokers(g)
	default:
		d.loseWorker(g, held, started)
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

// startJobs asks to start claimed messages. It returns false if a fault has ended the claims.
func (d *queueDriver) startJobs(g *modelGroup, offsets []int) bool {
	d.begin("start %v of %s", offsets, g.name)
	d.awaitLeader()
	x := d.workers[g]
	if x == nil {
		return false
	}
	e := group.Extension{Group: x.joined.ID, Resets: x.joined.Resets, Generation: x.generation}
	for _, o := range offsets {
		e.Tokens = append(e.Tokens, group.Token{HandOut: x.deliveries[o], Offset: uint64(o)})
	}
	a := d.post(func(to any) shard.Event { return &shard.ExtendClaims{Extension: e, To: to} })
	if len(a.Failed) > 0 {
		d.violate("Q1 %s: the claim of message %d has ended for no reason", g.name, offsets[a.Failed[0].Index])
	}
	return d.succeeded(a)
}

// loseWorker lets a worker crash or fall silent. An attempt must count for exactly the messages that it has started.
func (d *queueDriver) loseWorker(g *modelGroup, held, started []int) {
	d.begin("lose the worker of %s, which holds %v and has started %v", g.name, held, started)
	x := d.workers[g]
	if d.w.chance(2) {
		d.post(func(to any) shard.Event {
			return &shard.LeaveGroup{Consumer: &x.member, Delivered: x.delivered, To: to}
		})
	} else if !d.waitFor(drainTime, func() bool { return x.out == 0 || d.replaced() }) {
		d.violate("Q1 %s: the claims of a silent worker do not expire", g.name)
	}
	d.leave(g)
	listed := d.list().groups[g.name].messages
	for _, o := range held {
		m, e := listed[o], &g.entries[o]
		ran := slices.Contains(started, o)
		switch {
		case ran && m.Attempts == e.attempts+1:
			d.model.fail(g, o, false, interval{most: d.now()})
			e.suspect = true
			d.count("attempts of lost workers")
		case m.Attempts != e.attempts:
			d.violate("Q2 %s: %s, started %t, is listed as %+v", g.name, d.describe(g, o), ran, m)
		case ran && d.w.faultless():
			d.violate("Q2 %s: %s has started and was not settled, but no attempt counts", g.name, d.describe(g, o))
		}
	}
}

// faultless reports whether the run has had no fault, which could make a leader forget a failed attempt.
func (w *world) faultless() bool { return len(w.faults) == 0 && !w.plan.replicated() }
