// SPDX-License-Identifier: Apache-2.0

package group

import "container/heap"

// deadlines orders claims by expiry. Most expire in delivery order and need only a queue.
type deadlines struct {
	runs  []claimRun
	head  int
	other claimRunHeap // runs that expire out of order
}

// claimRun is a run of claims with consecutive delivery numbers and offsets and the same deadline.
type claimRun struct {
	deadline           int64
	deliveryID, offset uint64
	count              uint32
}

type claimRunHeap []claimRun

func (h claimRunHeap) Len() int           { return len(h) }
func (h claimRunHeap) Less(i, j int) bool { return h[i].deadline < h[j].deadline }
func (h claimRunHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push is for container/heap.
func (h *claimRunHeap) Push(x any) { *h = append(*h, x.(claimRun)) }

// Pop is for container/heap.
func (h *claimRunHeap) Pop() any {
	old := *h
	x := old[len(old)-1]
	*h = old[:len(old)-1]
	return x
}

func (d *deadlines) add(r claimRun) {
	if n := len(d.runs); n > d.head {
		last := &d.runs[n-1]
		if r.deadline < last.deadline {
			heap.Push(&d.other, r)
			return
		}
		if r.deadline == last.deadline && r.deliveryID == last.deliveryID+uint64(last.count) && r.offset == last.offset+uint64(last.count) {
			last.count += r.count
			return
		}
	}
	d.runs = append(d.runs, r)
}

// first returns the run that expires first, and whether it is in the heap.
func (d *deadlines) first() (r *claimRun, other bool) {
	if d.head < len(d.runs) {
		r = &d.runs[d.head]
	}
	if len(d.other) > 0 && (r == nil || d.other[0].deadline < r.deadline) {
		return &d.other[0], true
	}
	return r, false
}

func (d *deadlines) drop(other bool) {
	if other {
		heap.Pop(&d.other)
		return
	}
	if d.head++; d.head == len(d.runs) {
		d.runs, d.head = d.runs[:0], 0
	} else if d.head >= 1024 && d.head >= len(d.runs)/2 {
		n := copy(d.runs, d.runs[d.head:])
		d.runs, d.head = d.runs[:n], 0
	}
}
