// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"time"
)

// populate creates and starts the clients.
func (w *world) populate() {
	for i := range w.plan.logs {
		l := &w.plan.logs[i]
		for m, n := range publishersOf(l) {
			for k := range n {
				w.actors = append(w.actors, newPublisher(w, l, mode(m), k))
			}
		}
		for n := range l.subscribers {
			w.actors = append(w.actors, newSubscriber(w, l, n))
		}
		for n := range l.cursors {
			w.actors = append(w.actors, newCursor(w, l, n))
		}
		for n := range l.lasts {
			w.actors = append(w.actors, newWillClient(w, l, n))
		}
		for n := range l.pushers {
			w.actors = append(w.actors, newPusher(w, l, n))
		}
		if l.compacted {
			w.actors = append(w.actors, &compactor{caller{w: w, plan: l}})
		}
		if l.calls {
			w.actors = append(w.actors, w.ledgers[i].awaiter)
		}
		if len(l.groups) > 0 {
			w.actors = append(w.actors, newOperator(w, l))
		}
		for k := range l.groups {
			for n := range l.groups[k].consumers {
				w.actors = append(w.actors, newConsumer(w, l, &l.groups[k], n))
			}
		}
		for n := range l.cachers {
			w.actors = append(w.actors, newCacher(w, l, n))
		}
		if l.grouped {
			w.actors = append(w.actors, newCacheWorker(w.ledgers[i], 0), newCacheWorker(w.ledgers[i], 1), newCacheWorker(w.ledgers[i], 2))
		}
		if w.hasTransactors(l) {
			w.actors = append(w.actors, newTransactor(w, l, 0), newTransactor(w, l, 1))
		}
		if w.hasSchedules(l) {
			w.actors = append(w.actors, newScheduler(w, l, 0), newScheduler(w, l, 1))
		}
		if l.trims {
			w.actors = append(w.actors, &trimmer{caller{w: w, plan: l}})
		}
		if l.visited {
			w.actors = append(w.actors, &visitors{w: w, plan: l})
		}
		if l.changes {
			for range 1 + w.rng.IntN(3) {
				w.after(w.between(0, w.plan.length), "settings", func() { w.catalog.change(i) })
			}
		}
	}
	for _, a := range w.actors {
		a.start()
	}
	w.pulse()
}

// publishersOf returns the number of a log's publishers in each mode.
func publishersOf(l *logPlan) []int {
	return []int{idempotent: l.publishers, named: l.named, anonymous: l.anonymous, deduped: l.dedup, conditional: l.conditional}
}

// pulse periodically lets idle subscriptions send progress frames.
func (w *world) pulse() {
	for _, n := range w.nodes {
		if n.proc != nil {
			n.proc.wakeSubscriptions()
		}
	}
	w.after(progressEvery/2, "pulse", w.pulse)
}

// unique returns a number that it has not returned before.
func (w *world) unique() uint64 {
	w.uniques++
	return w.uniques
}

// burst is how long before each fault the clients of a cluster work at full speed.
const burst = 100 * time.Millisecond

// pace draws a client's pause between two requests. Cluster runs must last several leases, so their
// clients slow down between faults to save CPU time.
func (w *world) pace(most time.Duration) time.Duration {
	d := w.between(time.Millisecond, most)
	if !w.plan.replicated() || w.now < w.busyUntil {
		return d
	}
	slow := 14 * d
	for _, f := range w.plan.faults {
		if w.now < f.at {
			slow = min(slow, max(f.at-burst-w.now, 0)+d)
		}
	}
	return slow
}
