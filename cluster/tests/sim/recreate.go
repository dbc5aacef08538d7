// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// drawRecreated draws the log that is deleted and created again. Only visitors use it.
func drawRecreated(rng *rand.Rand, i int, copies []int) logPlan {
	l := logPlan{
		ID: batch.LogID{byte(i + 1)}, Name: "recreated", Shards: 1, Replicas: oneOf(rng, copies...), MinAck: control.AckQuorum,
	}
	l.SetDefaults()
	l.shard.Log, l.visited = "deleted", true
	return l
}

// recreate cuts brokers off from the control plane, deletes the last log, and creates another with
// its name.
func (w *world) recreate() {
	c, i := w.catalog, len(w.ledgers)-1
	if len(c.snap.Logs) == 0 {
		return
	}
	old := w.ledgers[i]
	old.home = c.leader(old.plan.ID)
	cutOff := func() {
		until, all := w.faultEnd(2*time.Second)+time.Second, w.chance(4)
		w.faultsEnd = max(w.faultsEnd, until)
		for _, n := range w.nodes {
			if all || n == old.home || w.chance(4) {
				n.offline = max(n.offline, until)
			}
		}
	}
	early := !w.chance(4) // otherwise the brokers may learn of the deletion, but not of the new log
	if early {
		cutOff()
	}
	deleted := c.snap.Logs[i]
	deleted.Deleted = true
	w.ledgers, w.deleted = w.ledgers[:i:i], old
	c.snap.Logs, c.snap.Assignments = append(c.snap.Logs[:i:i], deleted), c.snap.Assignments[:i:i]
	c.publish()
	c.deleted = c.snap.Version

	wait := w.between(0, 200*time.Millisecond)
	w.faultsEnd = max(w.faultsEnd, w.now+wait)
	w.after(wait, "create", func() {
		if !early {
			cutOff()
		}
		l := *old.plan
		l.ID[1], l.shard.Log = 1, l.Name
		w.logf("%s is created again", l.Name)
		w.recreated = newLedger(w, &l)
		w.ledgers = append(w.ledgers, w.recreated)
		c.snap.Logs = c.snap.Logs[:i:i]
		c.create(&l)
		c.snap.Logs = append(c.snap.Logs, deleted)
		c.publish()
		c.created = c.snap.Version
	})
}

// visitors are short-lived clients. Each connects to any broker, looks a log up by name, and
// publishes one record.
type visitors struct {
	w       *world
	plan    *logPlan
	clients []*publisher
}

func (v *visitors) String() string { return "visitors of " + v.plan.Name }

func (v *visitors) start() {
	v.w.after(v.w.between(20*time.Millisecond, 200*time.Millisecond), "visitor", v.visit)
}

func (v *visitors) done() bool {
	return !slices.ContainsFunc(v.clients, func(p *publisher) bool { return !p.done() })
}

func (v *visitors) visit() {
	w := v.w
	if w.calm {
		return
	}
	v.start()
	p, current := oneOf(w.rng, w.nodes...).proc, w.recreated
	if !p.running() {
		return
	}
	created, deleted := w.catalog.created, w.catalog.deleted // as in a new token
	p.after(w.latency(), "lookup", func() {
		m := p.table.Load()
		// A broker may take a while to notice that it has lost the control plane.
		inContact := w.catalog.reachable(p.node) || w.chance(2)
		switch l, found := m.ByName(v.plan.FullName()); {
		case w.calm:
		case found && m.Confirms(deleted):
			v.publish(w.ledgerOf(host.Ref{Log: batch.LogID(l.ID)}), current, p.node)
		case !found && m.Denies(created, inContact) && current != nil:
			w.violate("%s: %s tells a client that connected after the create that the log does not exist", v.plan.Name, p.node.name)
		}
	})
}

// publish sends a record to the log that a lookup returned. current is the new log, if it existed
// when the client connected.
func (v *visitors) publish(l, current *ledger, asked *node) {
	p := newPublisher(v.w, l.plan, anonymous, len(v.clients))
	p.name = fmt.Sprintf("visitor %d", len(v.clients))
	v.clients = append(v.clients, p)
	o := p.compose(1, false)
	if current != nil && l != current {
		o.acked = func() {
			v.w.violate("S2 %s: %s connected to %s after the create, and the deleted log acknowledged its record", l.plan.Name, p.name, asked.name)
		}
	}
	p.push(o)
}
