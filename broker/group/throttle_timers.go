// SPDX-License-Identifier: Apache-2.0

package group

import (
	"container/heap"
	"math"
)

// micros is a point in the shard's time, in Unix microseconds.
type micros int64

// never is later than every other time, so min ignores it.
const never micros = math.MaxInt64

// orNever converts a time in microseconds for which zero means that nothing is due.
func orNever(at int64) micros {
	if at == 0 {
		return never
	}
	return micros(at)
}

// timerBytes is the estimated size of a [timer].
const timerBytes = 24

// timer is a time at which a throttle looks at a key or a slot again.
type timer struct {
	at int64 // us
	id uint64
}

// timerHeap is a min-heap of timers. Its users skip the obsolete ones when they are due.
type timerHeap []timer

func (h timerHeap) Len() int           { return len(h) }
func (h timerHeap) Less(i, j int) bool { return h[i].at < h[j].at }
func (h timerHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push is for container/heap.
func (h *timerHeap) Push(x any) { *h = append(*h, x.(timer)) }

// Pop is for container/heap.
func (h *timerHeap) Pop() any {
	n := len(*h) - 1
	last := (*h)[n]
	*h = (*h)[:n]
	if n == 0 {
		*h = nil
	}
	return last
}

func (h *timerHeap) add(at int64, id uint64) { heap.Push(h, timer{at, id}) }

// first returns the earliest time.
func (h timerHeap) first() micros {
	if len(h) == 0 {
		return never
	}
	return micros(h[0].at)
}

func (h timerHeap) due(now int64) bool { return len(h) > 0 && h[0].at <= now }

func (h *timerHeap) pop() timer { return heap.Pop(h).(timer) }

func (h timerHeap) postpone(by int64) {
	for i := range h {
		h[i].at += by
	}
}
