// SPDX-License-Identifier: Apache-2.0

package group

import "container/heap"

// keyQueue holds the ready messages of one key, and yields them by offset. No operation moves the backlog, which may
// have a million messages.
type keyQueue struct {
	inOrder []item    // ascending by offset
	late    *itemHeap // messages that came after one with a higher offset, such as retries; nil if there are none
}

func (q *keyQueue) empty() bool { return len(q.inOrder) == 0 && q.late == nil }

func (q *keyQueue) add(it item) {
	if n := len(q.inOrder); n == 0 || q.inOrder[n-1].offset <= it.offset {
		q.inOrder = append(q.inOrder, it)
		return
	}
	if q.late == nil {
		q.late = &itemHeap{}
	}
	heap.Push(q.late, it)
}

func (q *keyQueue) lateFirst() bool {
	if q.late == nil {
		return false
	}
	return len(q.inOrder) == 0 || (*q.late)[0].offset < q.inOrder[0].offset
}

// first returns the message with the lowest offset. The queue must not be empty.
func (q *keyQueue) first() *item {
	if q.lateFirst() {
		return &(*q.late)[0]
	}
	return &q.inOrder[0]
}

// pop removes and returns the first message.
func (q *keyQueue) pop() item {
	if q.lateFirst() {
		it := heap.Pop(q.late).(item)
		if q.late.Len() == 0 {
			q.late = nil
		}
		return it
	}
	it := q.inOrder[0]
	q.inOrder = q.inOrder[1:]
	if len(q.inOrder) == 0 {
		q.inOrder = nil
	}
	return it
}

// itemHeap is a min-heap of items by offset.
type itemHeap []item

func (h itemHeap) Len() int           { return len(h) }
func (h itemHeap) Less(i, j int) bool { return h[i].offset < h[j].offset }
func (h itemHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push is for container/heap.
func (h *itemHeap) Push(x any) { *h = append(*h, x.(item)) }

// Pop is for container/heap.
func (h *itemHeap) Pop() any {
	n := len(*h) - 1
	last := (*h)[n]
	*h = (*h)[:n]
	return last
}
