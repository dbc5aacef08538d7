// SPDX-License-Identifier: Apache-2.0

package group

import "slices"

// item is a loaded message, or a range of plain messages.
type item struct {
	offset   uint64
	to       uint64 // exclusive
	key      uint64
	at       int64 // when it became or becomes ready (us)
	appended int64 // append time of the record
	expires  int64
	level    uint8
	parked   bool // it has an entry in state.parked
	turn     bool // a placeholder for the next message of key
	hidden   bool // it is to be settled without a delivery; see hidden.go
}

func itemOf(m Message, keyed bool) item {
	it := item{
		offset: m.Offset, to: m.Offset + 1, at: max(m.AppendTime, m.Due), appended: m.AppendTime, expires: m.Expires, level: m.Priority,
	}
	if keyed {
		it.key = m.Key
	}
	return it
}

// plain reports whether the item has no attributes that prevent merging it into a range.
func (it *item) plain() bool {
	return it.key == 0 && it.expires == 0 && it.level == 0 && !it.parked && !it.turn
}

// fifo holds the ready messages and keys of one priority.
type fifo struct {
	items []item
	head  int
	turns turns
}

func (q *fifo) empty() bool { return q.head == len(q.items) && len(q.turns) == 0 }

// keyFirst reports whether a key precedes the first item. The queue must not be empty.
func (q *fifo) keyFirst() bool {
	return len(q.turns) > 0 && (q.head == len(q.items) || q.turns[0].offset < q.items[q.head].offset)
}

func (q *fifo) front() *item { return &q.items[q.head] }

// at returns when the first element became ready.
func (q *fifo) at() int64 {
	if q.keyFirst() {
		return q.turns[0].at
	}
	return q.front().at
}

// push appends an item, merging it into the last one if both are plain and adjacent.
func (q *fifo) push(it item) {
	if n := len(q.items); n > q.head {
		if last := &q.items[n-1]; it.offset == last.to && it.plain() && last.plain() {
			last.to = it.to
			return
		}
	}
	q.items = append(q.items, it)
}

// pushFront puts an item before all others.
func (q *fifo) pushFront(it item) {
	if q.head == 0 {
		spare := len(q.items)/8 + 8 // with a fixed number, each few releases would copy the whole backlog
		grown := make([]item, spare+len(q.items), 2*spare+len(q.items))
		copy(grown[spare:], q.items)
		q.items, q.head = grown, spare
	}
	q.head--
	q.items[q.head] = it
}

func (q *fifo) pop() {
	q.head++
	switch {
	case q.head == len(q.items):
		q.items, q.head = q.items[:0], 0
		if cap(q.items) > 1024 {
			q.items = nil
		}
	case q.head >= 1024 && q.head >= len(q.items)/2: // reuse the consumed prefix
		n := copy(q.items, q.items[q.head:])
		q.items, q.head = q.items[:n], 0
	}
}

// turns is a min-heap of keys by their first waiting offset, used when FairKeys is off. Delivery
// then roughly follows log order, so consecutive deliveries tend to share a batch.
type turns []turn

type turn struct {
	offset, key uint64
	at          int64
}

func (h *turns) push(t turn) {
	*h = append(*h, t)
	q := *h
	for i := len(q) - 1; i > 0; {
		up := (i - 1) / 2
		if q[up].offset <= q[i].offset {
			return
		}
		q[i], q[up] = q[up], q[i]
		i = up
	}
}

// pop removes the first element and returns its key.
func (h *turns) pop() (key uint64) {
	q := *h
	key = q[0].key
	n := len(q) - 1
	q[0] = q[n]
	q = q[:n]
	for i := 0; ; {
		low := 2*i + 1
		if low >= n {
			break
		}
		if r := low + 1; r < n && q[r].offset < q[low].offset {
			low = r
		}
		if q[i].offset <= q[low].offset {
			break
		}
		q[i], q[low] = q[low], q[i]
		i = low
	}
	if *h = q; n == 0 && cap(q) > 1024 {
		*h = nil
	}
	return key
}

// delayed is a min-heap of items by due time.
type delayed struct {
	items  []delayedItem
	parked int // how many of them are parked
}

// delayedItem is the compact form of an item that is not yet due.
type delayedItem struct {
	due      int64
	appended int64
	offset   uint64
	expires  int64
	key      uint64
	level    uint8
	parked   bool
}

func (h *delayed) len() int { return len(h.items) }

func (h *delayed) less(i, j int) bool {
	a, b := &h.items[i], &h.items[j]
	return a.due < b.due || (a.due == b.due && a.offset < b.offset)
}

func (h *delayed) push(it item) {
	if it.parked {
		h.parked++
	}
	h.items = append(h.items, delayedItem{
		due: it.at, appended: it.appended, offset: it.offset, expires: it.expires, key: it.key, level: it.level, parked: it.parked,
	})
	for i := len(h.items) - 1; i > 0; {
		up := (i - 1) / 2
		if !h.less(i, up) {
			return
		}
		h.items[i], h.items[up] = h.items[up], h.items[i]
		i = up
	}
}

// due returns the earliest due time, or 0 if the heap is empty.
func (h *delayed) due() int64 {
	if len(h.items) == 0 {
		return 0
	}
	return h.items[0].due
}

func (h *delayed) pop() item {
	top := h.items[0]
	if top.parked {
		h.parked--
	}
	n := len(h.items) - 1
	h.items[0] = h.items[n]
	h.items = h.items[:n]
	h.down(0)
	if n == 0 {
		h.items = nil
	}
	return item{
		offset: top.offset, to: top.offset + 1, key: top.key, at: top.due, appended: top.appended, expires: top.expires, level: top.level,
		parked: top.parked,
	}
}

func (h *delayed) down(i int) {
	for {
		low := 2*i + 1
		if low >= len(h.items) {
			return
		}
		if r := low + 1; r < len(h.items) && h.less(r, low) {
			low = r
		}
		if !h.less(low, i) {
			return
		}
		h.items[i], h.items[low] = h.items[low], h.items[i]
		i = low
	}
}

// drop removes the items for which gone returns true.
func (h *delayed) drop(gone func(offset uint64) bool) {
	h.deleteFunc(func(it delayedItem) bool { return gone(it.offset) })
}

func (h *delayed) deleteFunc(del func(delayedItem) bool) {
	h.items = slices.DeleteFunc(h.items, func(it delayedItem) bool {
		gone := del(it)
		if gone && it.parked {
			h.parked--
		}
		return gone
	})
	if len(h.items) < cap(h.items)/4 {
		h.items = append([]delayedItem(nil), h.items...)
	}
	for i := len(h.items)/2 - 1; i >= 0; i-- {
		h.down(i)
	}
}
