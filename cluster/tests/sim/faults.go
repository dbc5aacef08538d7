// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"time"

	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
)

// victim draws the node for a fault, with a preference for leaders.
func (w *world) victim() *node {
	if n := w.catalog.leader(oneOf(w.rng, w.ledgers...).plan.ID); n != nil && w.chance(3) {
		return n
	}
	return oneOf(w.rng, w.nodes...)
}

// inject applies a fault to a node.
func (w *world) inject(kind string, n *node) {
	if w.calm || len(w.found) > 0 {
		return
	}
	w.logf("fault on %s: %s", n.name, kind)
	w.faults[kind]++
	d := n.disk
	switch kind {
	case kill, powerCut:
		n.crash(kind == powerCut)
	case killAt, powerCutAt:
		if n.proc != nil {
			n.proc.gate.how, n.proc.gate.armed = kind, 1+w.rng.IntN(25)
		}
	case stop:
		if n.proc.running() {
			n.proc.stop()
		}
	case pause:
		if n.proc != nil {
			n.proc.paused = w.faultEnd(3 * time.Second)
		}
	case clockStep:
		w.setSkew(w.skew + time.Duration(oneOf(w.rng, 1, 1, 1, 4))*w.between(-30*time.Second, 30*time.Second))
		w.undoClockStep() // a cache may be in the middle of opening
	case breakConns:
		for _, c := range w.conns {
			if !c.down.dead && w.chance(2) {
				c.breakOff()
			}
		}
	case oneWay:
		for _, c := range w.conns {
			if !c.down.dead && w.chance(2) {
				c.cutOneWay()
			}
		}
	case catalogOut:
		w.catalog.downUntil = max(w.catalog.downUntil, w.faultEnd(2*time.Second))
	case slowDisk:
		d.slow = w.faultEnd(2 * time.Second)
	case diskFull:
		d.mem.SetCapacity(d.mem.Used() + w.rng.Int64N(96<<10))
		w.after(w.faultEnd(time.Second)-w.now, "space", func() { d.mem.SetCapacity(0) })
	case retryStorm:
		w.retryStorm(n)
	case storeDown, storeFails, storePowerCut:
		w.store.inject(kind)
	default:
		w.breakDisk(kind, n)
		w.breakCluster(kind, n)
	}
}

// retryStorm makes retries queue up after their first attempts, and then fails the flush of both.
func (w *world) retryStorm(n *node) {
	n.disk.slow = w.now + w.between(200*time.Millisecond, 800*time.Millisecond)
	for range 3 {
		w.after(w.between(5*time.Millisecond, 150*time.Millisecond), "storm", func() {
			for _, c := range w.conns {
				if !c.down.dead && w.chance(2) {
					c.breakOff()
				}
			}
		})
	}
	w.after(w.between(5*time.Millisecond, 300*time.Millisecond), "storm", func() {
		if !w.calm {
			n.disk.fail(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Max: 1})
		}
	})
}

// failNextWrite fails the write of a request that is about to be sent, one time in n, if the plan
// has such faults.
func (w *world) failNextWrite(n int) {
	if w.plan.aimed && !w.calm && w.chance(n) {
		w.faults[writeFails]++
		w.victim().disk.faulty.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Path: isShardFile, Err: vfs.ErrFull, Max: 1})
	}
}

// breakDisk makes calls of the file system fail.
func (w *world) breakDisk(kind string, n *node) {
	d := n.disk
	switch kind {
	case writeFails:
		d.fail(&faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Err: oneOf(w.rng, nil, vfs.ErrFull)})
	case shortWrite:
		d.fail(&faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Short: 1 + w.rng.IntN(400)})
	case shortDeath:
		r := &faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Short: 100 + w.rng.IntN(1500), Max: 1}
		r.Hook = func(faultfs.Call) {
			if p := n.proc; p != nil && p.gate.armed == 0 {
				p.gate.how, p.gate.armed = oneOf(w.rng, killAt, powerCutAt), 1+w.rng.IntN(4)
			}
		}
		d.fail(r)
	case flushFails:
		d.fail(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}})
	case namesFail:
		d.fail(&faultfs.Rule{Ops: []faultfs.Op{faultfs.SyncDir}})
	case createFail:
		d.fail(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Create}})
	case removeFail:
		d.fail(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Remove}})
	case readFails:
		d.fail(&faultfs.Rule{Ops: []faultfs.Op{faultfs.ReadAt}})
	}
}

// faultEnd draws the end of a fault that takes at most the given time. Faults last twice as long in
// a cluster, so that many of them outlast a lease.
func (w *world) faultEnd(most time.Duration) time.Duration {
	if w.plan.replicated() {
		most *= 2
	}
	end := w.now + w.between(time.Millisecond, most)
	w.faultsEnd = max(w.faultsEnd, end)
	return end
}

// heal stops the faults and the load, and waits for the faults that end by themselves.
func (w *world) heal() {
	w.logf("faults stop")
	w.calm = true
	if w.store != nil {
		w.store.faulty.Clear()
	}
	for _, n := range w.nodes {
		n.disk.faulty.Clear()
		n.disk.mem.SetCapacity(0)
		if n.proc != nil {
			n.proc.gate.armed = 0
		}
	}
	for _, a := range w.actors {
		switch a := a.(type) {
		case *consumer:
			a.setCredit(8)
		case *willClient:
			a.disconnect()
		}
	}
	for _, c := range w.conns {
		c.up.stuck, c.down.stuck = false, false
		c.pumpUp()
		c.pumpDown()
	}
	w.runUntil(w.faultsEnd)
}
