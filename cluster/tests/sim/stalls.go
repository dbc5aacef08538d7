// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"margay.dev/storage/segment"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

// This file hangs or slows file operations on a minority of the brokers until after the other faults
// have ended, and checks that the shard commits without those brokers.

// Kinds of faults that outlast the others.
const (
	hungCalls = "file operations hang"
	slowCalls = "file operations take seconds"
)

const (
	// stallBound is the time in which a shard with a healthy, connected majority must commit again. It
	// allows for two leaders in a row that stall only once they lead.
	stallBound = 25 * time.Second
	// A shard has recovered once it has committed for steadyTime, without a pause of steadyPause.
	steadyTime  = 3 * time.Second
	steadyPause = 1500 * time.Millisecond

	stallPoll = 250 * time.Millisecond // between a hung call's checks for the end of the fault
	// The check writes enough to roll and delete segments within steadyTime.
	writePace     = 300 * time.Millisecond
	writesPerPace = 8
)

// stall delays some kinds of calls. Its methods accept nil, which delays none.
type stall struct {
	ops  []faultfs.Op
	each time.Duration // time that a call takes; zero if it hangs
	// suffix selects the files. Without one, a hang of removals would catch the temporary files of a new
	// segment, and no deletion would be reached.
	suffix string
}

func (s *stall) hangs(op faultfs.Op) bool {
	return s != nil && s.each == 0 && slices.Contains(s.ops, op)
}

func (s *stall) delay(op faultfs.Op) time.Duration {
	if s == nil || !slices.Contains(s.ops, op) {
		return 0
	}
	return s.each
}

// stallOps lists every call that a running broker makes.
var stallOps = []faultfs.Op{
	faultfs.Create, faultfs.OpenFile, faultfs.OpenRead, faultfs.Remove, faultfs.Rename, faultfs.MkdirAll, faultfs.List, faultfs.Stat,
	faultfs.SyncDir, faultfs.Free, faultfs.ReadAt, faultfs.WriteAt, faultfs.Truncate, faultfs.Sync, faultfs.Preallocate, faultfs.Size,
	faultfs.Close,
}

// drawStall adds a lasting stall to a quarter of the clusters' plans.
func (p *plan) drawStall(rng *rand.Rand) {
	if !p.replicated() || p.has(recreate) || rng.IntN(4) != 0 {
		return
	}
	frozen := slices.DeleteFunc(slices.Clone(stallOps), func(op faultfs.Op) bool { return !op.Mutates() })
	one := []faultfs.Op{oneOf(rng, stallOps...)}
	p.stall.ops = oneOf(rng, one, one, one, one, []faultfs.Op{faultfs.Remove}, []faultfs.Op{faultfs.Sync}, frozen, stallOps)
	if slices.Equal(p.stall.ops, []faultfs.Op{faultfs.Remove}) && rng.IntN(4) != 0 {
		p.stall.suffix = segment.Suffix
	}
	kind := hungCalls
	if rng.IntN(3) == 0 {
		kind, p.stall.each = slowCalls, time.Duration(2000+rng.IntN(2500))*time.Millisecond
	}
	p.faults = append(p.faults, fault{time.Duration(rng.Int64N(int64(p.length))), kind})
	// A simulated broker runs no other shard while one waits under a lock, which a real one does.
	p.logs = p.logs[:1]
	// No limit may refuse the writes that show progress.
	p.limits.Producers, p.limits.Keys = 0, 0
	l := &p.logs[0]
	l.SegmentBytes = 4 << 10
	if l.refusesWhenFull() {
		l.OnFull = control.OnFullDropOldest
	}
	if l.Keep == control.KeepAll && l.pushers == 0 && l.MaxAge == 0 { // so that segments are deleted
		l.MaxBytes = 16 << 10
	}
}

// stallDisks begins the plan's stall, mostly on the leader.
func (w *world) stallDisks(n *node) {
	if leader := w.catalog.leader(w.ledgers[0].plan.ID); leader != nil && !w.chance(4) {
		n = leader
	}
	victims := []*node{n}
	if w.plan.copies[0] == 5 && w.chance(2) {
		victims = append(victims, oneOf(w.rng, w.nodes...))
	}
	for _, v := range victims {
		w.logf("%s stalls in %v for %s each", v.name, w.plan.stall.ops, w.plan.stall.each)
		v.disk.stall = &w.plan.stall
	}
	w.busyUntil = max(w.busyUntil, w.now+2*time.Second)
}

// stall suspends the current task for as long as the disk's stall delays a call.
func (g *gate) stall(op faultfs.Op, name string) {
	p, d := g.p, g.p.node.disk
	if d.stall == nil || !slices.Contains(d.stall.ops, op) || !strings.HasSuffix(name, d.stall.suffix) {
		return
	}
	if p.host == nil || p.dead || p.atomic > 0 || g.w.tasks.current == nil {
		return
	}
	g.w.replication[fmt.Sprintf("stalled calls: %s", op)]++
	g.w.debugf("%s: %s of %s stalls", p.node.name, op, name)
	p.wakeSubscriptions()
	if each := d.stall.delay(op); each > 0 {
		p.sleep(each, isLocked(name))
	}
	for d.stall.hangs(op) {
		p.sleep(stallPoll, isLocked(name))
	}
}

// checkStalls may cut links and take the control plane away. The shard must then commit if a majority of
// its intact copies do not stall and can reach each other. Afterwards the stall ends.
func (w *world) checkStalls() {
	defer w.endStalls()
	if w.plan.stall.ops == nil || len(w.catalog.snap.Assignments) == 0 || !w.await("the brokers to start", func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *node) bool { return !n.proc.running() && n.saved.Version > 0 && n.disk.stall == nil })
	}) {
		return
	}
	// The other faults have often replaced the leader that stalled, so a hang may move to the current one.
	// Slowness does not: the first broker stays unfit for up to two minutes, and is no healthy member.
	if w.plan.stall.each == 0 && w.chance(2) {
		w.endStalls()
		w.runUntil(w.now + 2*time.Second)
		w.stallDisks(w.victim())
	}
	c, end := w.catalog, w.now+cutNoticed+stallBound+steadyTime+time.Second
	defer func(downUntil time.Duration) { c.downUntil = downUntil }(c.downUntil)
	// A broker that has yet to learn of the logs depends on the control plane.
	if w.chance(2) && w.allKnowTheLogs() {
		c.downUntil = max(c.downUntil, end)
	}
	cut := w.chance(2) && w.cutLastingly(end)
	if cut {
		w.runUntil(w.now + cutNoticed)
	}
	// Behind a partition, a slow broker may be the only way to a majority for the leader. Its commits
	// then only have to continue.
	w.awaitCommits(w.ledgers[0], !cut || w.plan.stall.each == 0)
	for _, n := range w.nodes {
		clear(n.cutFrom)
	}
}

// allKnowTheLogs reports whether every running broker's catalog has an assignment.
func (w *world) allKnowTheLogs() bool {
	return !slices.ContainsFunc(w.nodes, func(n *node) bool { return n.proc.running() && len(n.saved.Assignments) == 0 })
}

// awaitCommits writes to a log until it commits: steadily, or else once.
func (w *world) awaitCommits(l *ledger, steadily bool) {
	client, publish := w.newcomer(l.plan)
	w.actors = append(w.actors, client)
	began, tip := w.now, l.tip
	steadySince, committed := w.now, w.now
	for len(w.found) == 0 && w.loss == nil && w.hasMajority(0) {
		for range writesPerPace {
			publish()
		}
		w.runUntil(w.now + writePace)
		if w.now-committed >= steadyPause {
			steadySince = w.now
		}
		if l.tip > tip {
			committed = w.now
			if !steadily || w.now-steadySince >= steadyTime {
				w.replication["recoveries from stalls"]++
				return
			}
		}
		tip = l.tip
		if steadySince > began+stallBound {
			a := w.catalog.newest(0).Expand()
			w.violate("F14 %s has a healthy majority and does not commit; generation %d of %s, %+v", l.plan.Name, a.Generation, a.Leader, *a.Replication)
		}
	}
}

func (w *world) endStalls() {
	for _, n := range w.nodes {
		if n.disk.stall == nil {
			continue
		}
		w.logf("%s no longer stalls", n.name)
		n.disk.stall = nil
		if n.proc != nil {
			n.proc.unblock()
		}
	}
}
