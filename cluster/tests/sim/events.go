// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"container/heap"
	"time"
)

// event is a scheduled step.
type event struct {
	at    time.Duration
	tie   uint64 // random; orders the events that are due at the same time
	order uint64
	kind  string
	run   func()
	proc  *process // if set, the event waits while it is frozen and is dropped if it dies
}

type queue struct {
	h     eventHeap
	count uint64
	free  []*event // for reuse
}

func (q *queue) len() int      { return len(q.h) }
func (q *queue) first() *event { return q.h[0] }

func (q *queue) pop() event {
	e := heap.Pop(&q.h).(*event)
	q.free = append(q.free, e)
	return *e
}

func (q *queue) push(e event) {
	if len(q.free) == 0 {
		q.free = append(q.free, new(event))
	}
	last := len(q.free) - 1
	slot := q.free[last]
	q.count++
	e.order = q.count
	*slot, q.free = e, q.free[:last]
	heap.Push(&q.h, slot)
}

type eventHeap []*event

func (h eventHeap) Len() int { return len(h) }

func (h eventHeap) Less(i, j int) bool {
	a, b := h[i], h[j]
	switch {
	case a.at != b.at:
		return a.at < b.at
	case a.tie != b.tie:
		return a.tie < b.tie
	}
	return a.order < b.order
}

func (h eventHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *eventHeap) Push(x any)   { *h = append(*h, x.(*event)) }

func (h *eventHeap) Pop() any {
	old := *h
	e := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return e
}

// after schedules run. The kind goes into the trace's hash.
func (w *world) after(d time.Duration, kind string, run func()) {
	w.queue.push(event{at: w.now + max(d, 0), tie: w.rng.Uint64(), kind: kind, run: run})
}

// between draws a duration.
func (w *world) between(least, most time.Duration) time.Duration {
	return least + time.Duration(w.rng.Int64N(int64(most-least)+1))
}

// chance is true one time in n.
func (w *world) chance(n int) bool { return w.rng.IntN(n) == 0 }
