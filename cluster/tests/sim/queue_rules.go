// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file has the queue workload's steps for the rule for unmatched messages, and for temporary groups.

// changeRule changes what the queue does with a new message that no group selects.
func (d *queueDriver) changeRule() {
	d.begin("find the queue")
	d.awaitLeader()
	d.setRule(oneOf(d.w.rng, keepUnmatched, refuseUnmatched, dropUnmatched, dropUnmatched))
}

func (d *queueDriver) setRule(rule unmatchedRule) {
	c := d.w.catalog
	d.model.rule = rule
	d.begin("set the rule for unmatched messages to %s", d.model.rule)
	c.snap.Logs = slices.Clone(c.snap.Logs)
	l := &c.snap.Logs[0]
	l.Version++
	l.Unmatched = map[unmatchedRule]string{refuseUnmatched: control.UnmatchedRefuse, dropUnmatched: control.UnmatchedDrop}[d.model.rule]
	c.publish()
	d.ruleVersion, d.knowsRule = c.snap.Version, false
}

// awaitRule is like [queueDriver.awaitLeader], and also waits until the leader has learned the latest rule.
func (d *queueDriver) awaitRule() {
	for d.awaitLeader(); d.ruleVersion > 0 && !d.knowsRule; d.awaitLeader() {
		d.waitFor(drainTime, func() bool { return d.proc.node.saved.Version >= d.ruleVersion || d.replaced() })
		if d.replaced() {
			continue
		}
		// A shard applies new settings before the requests that follow them.
		d.knowsRule = d.post(func(to any) shard.Event { return &shard.Inspect{Look: func(*group.View) {}, To: to} }).Err == nil
		if !d.knowsRule {
			d.backOff()
		}
	}
}

// checkRefused checks the response to a push that has an unmatched message. Nothing of it may be stored.
func (d *queueDriver) checkRefused(a shard.Answer) {
	if a.Err != nil && a.Err.Code == code.NotFound {
		d.count("refused pushes")
	} else if d.succeeded(a) {
		d.violate("Q21 a message that no group selects is not refused")
	}
	d.check()
}

// rejoinTime is the least time that a temporary group has left after a stall or a change of its leader.
const rejoinTime = 5 * time.Second

// abandon makes a group temporary, and checks that it is deleted, but only after its time without a consumer.
func (d *queueDriver) abandon(g *modelGroup) {
	if g.paused { // its time would stand still
		d.pauseOrResume(g)
	}
	w, life := d.w, oneOf(d.w.rng, time.Second, 2*time.Second, 6*time.Second)
	d.begin("delete %s after %s without a consumer", g.name, life)
	d.join(g)
	settings := settingsOf(g, nil)
	settings.DeleteAfter = new(uint64(life.Microseconds()))
	t := temporaryGroup{d: d, g: g, life: life, until: w.now + life}
	d.command(group.Command{Op: group.Update, Name: g.name, Settings: settings})
	if w.chance(2) && !t.watch(life+2*time.Second) {
		return
	}
	d.leave(g)
	if !t.watch(w.between(0, life/2)) {
		return
	}
	t.interrupt()
	if t.watch(drainTime) {
		d.violate("Q23 %s has had no consumer for over %s, and is not deleted", g.name, drainTime)
	}
}

// temporaryGroup follows a temporary group to its deletion.
type temporaryGroup struct {
	d     *queueDriver
	g     *modelGroup
	life  time.Duration
	until time.Duration // it must exist until then
}

// watch checks the queue for a time, or until the group is deleted. It reports whether the group still exists.
func (t *temporaryGroup) watch(most time.Duration) bool {
	d, w := t.d, t.d.w
	d.begin("watch %s", t.g.name)
	for end := w.now + most; ; d.sleep(min(t.life/4, end-w.now)) {
		asked := w.now
		l := d.list()
		if l.groups[t.g.name] == nil {
			if d.workers[t.g] != nil || w.now < t.until {
				d.violate("Q23 %s is deleted, but has a consumer or must exist until %s", t.g.name, t.until)
			}
			d.model.remove(t.g)
			d.count("deleted temporary groups")
			d.check() // the listing may have preceded a compaction that had begun before the deletion
			return false
		}
		if d.workers[t.g] != nil {
			t.until = max(t.until, asked+t.life)
		}
		if w.now >= end {
			return true
		}
	}
}

// interrupt may keep all brokers from serving for longer than the group's time, none of which must count.
func (t *temporaryGroup) interrupt() {
	w := t.d.w
	if w.now >= t.until || w.chance(3) { // its deletion may be in flight
		return
	}
	end := w.now + t.life + 3*time.Second
	if w.chance(2) {
		t.d.freezeAll(end)
		t.until = end + rejoinTime
		return
	}
	w.logf("all brokers are down until %s", end)
	for _, n := range w.nodes {
		n.downUntil = end
	}
	w.blackout()
	t.until = end + max(t.life, rejoinTime)
}

// freezeAll freezes the brokers until a time, and waits for that.
func (d *queueDriver) freezeAll(until time.Duration) {
	w := d.w
	w.logf("all brokers freeze until %s", until)
	d.waitFor(until-w.now, func() bool { // after each event, because a shorter freeze would replace this one
		for _, n := range w.nodes {
			n.downUntil = until
			if n.proc != nil {
				n.proc.paused = max(n.proc.paused, until)
			}
		}
		return false
	})
}

// settingsOf returns a group's settings, under which no claim expires. If f is nil, an update keeps the filter.
func settingsOf(g *modelGroup, f *queueFilter) *batch.GroupSettings {
	s := batch.DefaultGroupSettings()
	s.AckWait, s.MaxAttempts = uint64(batch.MaxAckWait.Microseconds()), g.maxAttempts
	if g.temporary {
		s.DeleteAfter = new(uint64(longKeep.Microseconds())) // only [queueDriver.abandon] lets it end
	}
	if f != nil {
		s.Filter = &f.filter
	}
	return &s
}
