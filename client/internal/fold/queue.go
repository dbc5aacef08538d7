// SPDX-License-Identifier: Apache-2.0

package fold

// push queues a change if it fits.
func (w *Watch) push(ordinal int, c *Change, before uint64) bool {
	others := w.held // excluding the change that c replaces
	if it := w.waiting(c.Key); it != nil {
		others -= it.change.cost()
	}
	if others > 0 && others+c.cost() > w.limit {
		return false
	}
	w.append(ordinal, c, before)
	return true
}

// append queues a change regardless of the limit. With conflation it replaces the key's queued
// change.
func (w *Watch) append(ordinal int, c *Change, before uint64) {
	if it := w.waiting(c.Key); it != nil {
		w.held += c.cost() - it.change.cost()
		it.change = c
		it.skipped++
		return
	}
	if w.newest != nil {
		w.newest[c.Key] = w.taken + uint64(len(w.queue)-w.head)
	}
	w.queue = append(w.queue, item{change: c, ordinal: ordinal, since: c.Offset, before: before})
	w.held += c.cost()
}

// waiting returns the key's queued item if the watch conflates, or nil.
func (w *Watch) waiting(key string) *item {
	n, ok := w.newest[key]
	if !ok {
		return nil
	}
	return &w.queue[w.head+int(n-w.taken)]
}

// Crowded reports whether the buffer is more than three quarters full.
func (w *Watch) Crowded() bool { return w.held > w.limit-w.limit/4 }

// Eased reports whether the buffer is at most half full.
func (w *Watch) Eased() bool { return w.held <= w.limit/2 }

// Take returns the next change and the number of older changes that it replaced.
func (w *Watch) Take() (c *Change, ordinal, skipped int, ok bool) {
	for w.head < len(w.queue) {
		it := w.queue[w.head]
		w.queue[w.head] = item{}
		w.head++
		w.taken++
		w.held -= it.change.cost()
		if w.newest != nil {
			delete(w.newest, it.change.Key)
		}
		w.compact()
		s := &w.shards[it.ordinal]
		seen := s.inSnapshot(it.change, w.newest == nil || (len(w.queue) == 0 && len(s.hold) == 0 && s.next >= s.asOf))
		if !seen {
			return it.change, it.ordinal, it.skipped, true
		}
	}
	return nil, 0, 0, false
}

// compact shrinks the queue, because a client may have thousands of mostly empty watches.
func (w *Watch) compact() {
	switch {
	case w.head == len(w.queue):
		if cap(w.queue) > 64 {
			w.queue = nil
		}
		w.queue, w.head = w.queue[:0], 0
	case w.head >= 256 && w.head*2 >= len(w.queue):
		n := copy(w.queue, w.queue[w.head:])
		clear(w.queue[n:])
		w.queue, w.head = w.queue[:n], 0
	}
}
