// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	historyqueue "margay.dev/cluster/internal/history/queue"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// groupPlan is one group of a queue and its consumers.
type groupPlan struct {
	name      string
	settings  batch.GroupSettings
	consumers int
}

// selects reports whether the group gets the messages with a key, which is empty for none.
func (g *groupPlan) selects(key string) bool {
	return g.settings.Filter == nil || (key != "" && g.settings.Filter.Matches([]byte(key)))
}

// drawQueue draws a log that is read through groups.
func drawQueue(rng *rand.Rand, i int) logPlan {
	l := logPlan{
		ID: batch.LogID{byte(i + 1)}, Name: fmt.Sprintf("queue%d", i), Shards: 1, Preset: control.PresetQueue,
		MinAck: oneOf(rng, control.AckNone, control.AckQuorum), SegmentBytes: oneOf[int64](rng, 4<<10, 4<<10, 8<<10, 64<<10),
		DedupWindow: time.Hour,
	}
	if rng.IntN(4) == 0 {
		l.Keep = control.KeepAll
	}
	l.SetDefaults()
	switch {
	case l.Keep == control.KeepAll && rng.IntN(2) == 0:
		l.MaxBytes = oneOf[int64](rng, 32<<10, 64<<10)
	case rng.IntN(8) == 0:
		l.MaxBytes = oneOf[int64](rng, 16<<10, 32<<10)
	}
	l.shard.Log = l.Name
	l.pushers, l.changes = 1+rng.IntN(3), rng.IntN(4) == 0
	if l.Keep == control.KeepUnsettled && l.MaxBytes > 0 && l.pushers == 1 {
		l.OnFull = control.OnFullDropOldest
	}
	for n := range 1 + rng.IntN(3) {
		g := groupPlan{name: fmt.Sprintf("group%d", n), settings: batch.DefaultGroupSettings(), consumers: 1 + rng.IntN(3)}
		s := &g.settings
		s.AckWait = uint64(oneOf(rng, 150*time.Millisecond, 400*time.Millisecond, 5*time.Second) / time.Microsecond)
		s.MaxAttempts = oneOf[uint32](rng, 0, 2, 3, 10)
		s.Backoff = oneOf(rng, []uint64{1000}, []uint64{2000, 50_000}, []uint64{10_000, 100_000, 300_000})
		s.OrderByKey, s.FairKeys, s.DeadExpired = rng.IntN(2) == 0, rng.IntN(4) == 0, rng.IntN(3) == 0
		s.PriorityAge = uint64(oneOf(rng, 50*time.Millisecond, time.Minute) / time.Microsecond)
		l.groups = append(l.groups, g)
	}
	return l
}

// refusesWhenFull reports whether the log's size limit refuses pushes, and so deletes nothing (Q7).
func (l *logPlan) refusesWhenFull() bool {
	return l.MaxBytes > 0 && l.Keep == control.KeepUnsettled && l.OnFull == control.OnFullRefuse
}

// deletesUnsettled reports whether the log's size limit deletes messages.
func (l *logPlan) deletesUnsettled() bool { return l.MaxBytes > 0 && !l.refusesWhenFull() }

// drawFilters gives filters to most groups, in a third of the plans.
func (p *plan) drawFilters(rng *rand.Rand) {
	if rng.IntN(3) > 0 {
		return
	}
	for _, l := range p.logs {
		for i := range l.groups {
			l.groups[i].settings.Filter = oneOf(rng, nil,
				&batch.KeyFilter{Keys: []string{"a"}},
				&batch.KeyFilter{Keys: []string{"b"}, Prefixes: []string{"a", "c"}},
				&batch.KeyFilter{Patterns: []string{"+"}})
		}
	}
}

// declare adds the groups to the history.
func (l *ledger) declare() {
	for i := range l.plan.groups {
		g := &l.plan.groups[i]
		x := historyqueue.Group{
			AckWait: time.Duration(g.settings.AckWait) * time.Microsecond, MaxAttempts: g.settings.MaxAttempts, ByKey: g.settings.OrderByKey,
			Exact: true, WritesFail: l.w.plan.writesFail(), Loses: l.plan.deletesUnsettled(), Selects: g.selects,
		}
		for _, b := range g.settings.Backoff {
			x.Backoff = append(x.Backoff, time.Duration(b)*time.Microsecond)
		}
		l.queue.Group(g.name, x)
	}
}

// writesFail reports whether a write may fail while its shard stays open.
func (p *plan) writesFail() bool {
	return p.aimed || p.chased || slices.ContainsFunc(p.faults, func(f fault) bool {
		return slices.Contains([]string{writeFails, shortWrite, shortDeath, createFail, diskFull, namesFail, retryStorm, flushFails}, f.kind)
	})
}

// groupState is a shard's report on a group.
type groupState struct {
	info group.Info
	open []uint64
	dead []batch.Dead
	now  int64
}

// groupStates fetches the state of all groups from the leader.
func (l *ledger) groupStates() map[string]*groupState {
	w := l.w
	var found map[string]*groupState
	for range 50 {
		responded := false
		if p, s := w.leading(l.plan); s != nil {
			all := map[string]*groupState{}
			to := host.Func(func(a shard.Answer) {
				if responded = true; a.Err == nil {
					found = all
				}
			})
			if s.Post(l.inspect(all, to), to) == nil {
				p.wake(s)
				if !w.await("the state of the groups", func() bool { return responded }) {
					return nil
				}
			}
		}
		if found != nil {
			return found
		}
		w.runUntil(w.now + 200*time.Millisecond)
	}
	w.violate("Q1 %s: nobody can be asked how its groups stand", l.plan.Name)
	return nil
}

func (l *ledger) inspect(all map[string]*groupState, to host.Waiter) shard.Event {
	return &shard.Inspect{To: to, Look: func(v *group.View) {
		for i := range l.plan.groups {
			name := l.plan.groups[i].name
			info, ok := v.Info(name)
			if !ok {
				continue
			}
			x := &groupState{info: info, dead: v.Dead(name, 0, int(info.Dead)+1), now: v.Now()}
			for at, ok := v.Outstanding(name, 0); ok; at, ok = v.Outstanding(name, at+1) {
				x.open = append(x.open, at)
			}
			all[name] = x
		}
	}}
}

// auditQueues checks that every message has been settled and that each group's counts add up. The
// last audit is added to the history.
func (w *world) auditQueues(last bool) bool {
	for _, l := range w.ledgers {
		if len(l.plan.groups) == 0 {
			continue
		}
		all := l.awaitDelivery()
		if len(w.found) > 0 {
			return false
		}
		for i := range l.plan.groups {
			g := &l.plan.groups[i]
			x := all[g.name]
			if x == nil {
				w.violate("S9 %s: %s is gone", l.plan.Name, g.name)
				return false
			}
			w.logf("%s of %s stands: %d open, %d dead, %+v", g.name, l.plan.Name, len(x.open), len(x.dead), x.info.Totals)
			l.checkGroup(g, x)
			if last {
				l.auditGroup(g, x)
			}
		}
	}
	return len(w.found) == 0
}

// awaitDelivery waits until every message is settled, including those whose claims must first
// expire.
func (l *ledger) awaitDelivery() (all map[string]*groupState) {
	for range 120 {
		if all = l.groupStates(); len(l.w.found) > 0 {
			return nil
		}
		waits := false
		for _, x := range all {
			waits = waits || len(l.stuck(x)) > 0
		}
		if !waits {
			break
		}
		l.w.runUntil(l.w.now + 500*time.Millisecond)
	}
	return all
}

// stuck lists the unsettled messages. Those with a TTL are left out, because they expire lazily.
func (l *ledger) stuck(x *groupState) []uint64 {
	return slices.DeleteFunc(slices.Clone(x.open), func(o uint64) bool { return !l.noTTL[o] })
}

func (l *ledger) checkGroup(g *groupPlan, x *groupState) {
	i, t := &x.info, &x.info.Totals
	ended := t.Acked + t.Expired + t.Cancelled + t.Lost + t.Discarded
	got, want := ended+uint64(len(x.open))+uint64(len(x.dead)), i.End-t.Base
	if got > want || (got < want && g.settings.Filter == nil) { // with a filter, the history finds what is missing
		l.w.violate("Q8 %s of %s: %d of %d messages are accounted for: %d outstanding, %d dead, %+v", g.name, l.plan.Name, got, want,
			len(x.open), len(x.dead), *t)
	}
	if i.Ready+i.InFlight+i.Delayed != uint64(len(x.open)) {
		l.w.violate("Q8 %s of %s: %d ready, %d out, %d delayed, and %d are outstanding", g.name, l.plan.Name, i.Ready, i.InFlight,
			i.Delayed, len(x.open))
	}
	if stuck := l.stuck(x); len(stuck) > 0 {
		l.w.violate("Q1 %s of %s: %d messages wait for nothing, the first is %d: %+v", g.name, l.plan.Name, len(stuck), stuck[0], *i)
	}
}

// auditGroup adds a group's final state to the history.
func (l *ledger) auditGroup(g *groupPlan, x *groupState) {
	a := historyqueue.Audit{
		Group: g.name, Resets: x.info.Resets, From: x.info.Totals.Base, To: x.info.End, NotAfter: max(x.now, l.w.wallAtMost(span{to: l.w.now})),
	}
	if l.plan.Keep == control.KeepUnsettled {
		a.From, a.Fresh = 0, x.info.Resets > 0 || len(l.plan.groups) > 1
	}
	if l.plan.deletesUnsettled() {
		a.From = max(a.From, x.info.Start) // earlier messages are counted as lost
	}
	for _, o := range x.open {
		a.Open = append(a.Open, historyqueue.Message{Offset: o})
	}
	for _, d := range x.dead {
		a.Dead = append(a.Dead, historyqueue.DeadLetter{Offset: d.Offset, Attempts: d.Attempts, Reason: historyqueue.Reason(d.Reason)})
	}
	l.queue.Audit(a)
}

// checkQueueHistory checks the deliveries and settlements.
func (l *ledger) checkQueueHistory() {
	for _, v := range l.queue.Check() {
		l.w.violate("%s: %s", l.plan.Name, v)
	}
}

// endMemberships ends the consumer sessions of a shard that has closed.
func (l *ledger) endMemberships(s *host.Shard) {
	if len(l.plan.groups) == 0 {
		return
	}
	l.queue.LeaderEnds(0)
	l.memberships = slices.DeleteFunc(l.memberships, func(x *membership) bool {
		if x.shard == s {
			x.closed()
		}
		return x.shard == s
	})
}
