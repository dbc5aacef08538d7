// SPDX-License-Identifier: Apache-2.0

package group

import "iter"

// A new leader knows no claims, so any message that was outstanding when the shard opened may have a running job. Such
// a message counts towards its key's limit (Q25):
//
//  1. No message with a key is delivered until the group has loaded all those messages, because only their
//     records have their keys.
//  2. Each of them that is ready then counts as a running job of its key.
//  3. An ack from the previous generation ends its message's job. The others end when they must have stopped.
//
// Step 2 must not stop counting at the key's limit. A key is reused before its ack commits, so a repeated ack
// would then free the place of the key's next job.

// keyInheritance is the jobs of earlier leaders that count for their keys. The zero value has none.
type keyInheritance struct {
	until int64             // when all of them have stopped (us)
	keys  map[uint64]uint64 // by offset; nil during step 1
}

// inheritKeys begins step 1, unless keys have no limit, or it has begun already.
func (t *throttle) inheritKeys() {
	g := t.g
	if t.keys.maxRunning == 0 || t.inheritedKeys.until != 0 || g.env.predecessor == 0 || g.unsettled(g.takeover.end) == 0 {
		return
	}
	t.inheritedKeys.until = g.takeover.until
	t.watch()
}

// awaitsKeys reports whether step 1 is in effect.
func (t *throttle) awaitsKeys() bool {
	return t.inheritedKeys.until != 0 && t.inheritedKeys.keys == nil && t.keys.maxRunning > 0
}

// countInheritedKeys applies step 2, if step 1 is complete. The group must be active.
func (t *throttle) countInheritedKeys() {
	if !t.awaitsKeys() {
		return
	}
	g, w := t.g, t.g.work
	if !w.loader.loaded || g.passed.gap(w.loader.scan) < g.takeover.end || len(w.backlog.unread) > 0 {
		return
	}
	keys := map[uint64]uint64{}
	count := func(offset, key uint64) {
		if key != 0 && offset < g.takeover.end && keys[offset] == 0 && g.outstanding(offset) {
			keys[offset] = key
			t.occupyKey(key)
		}
	}
	for it := range w.backlog.readyItems() {
		count(it.offset, it.key)
	}
	for offset, c := range w.claims.byOffset.all() { // from before the limit was added
		count(offset, c.key)
	}
	t.inheritedKeys.keys = keys
	w.backlog.resumeAll()
}

// endInheritedJob applies step 3 to a message.
func (t *throttle) endInheritedJob(offset uint64) {
	if key, counts := t.inheritedKeys.keys[offset]; counts {
		delete(t.inheritedKeys.keys, offset)
		t.vacateKey(key)
		t.g.env.dirty = true
	}
}

// expireInheritedKeys applies step 3 to the jobs that must have stopped by now.
func (t *throttle) expireInheritedKeys() {
	if until := t.inheritedKeys.until; until == 0 || until > t.g.env.asOf {
		return
	}
	for _, offset := range sortedKeys(t.inheritedKeys.keys) {
		t.endInheritedJob(offset)
	}
	t.inheritedKeys = keyInheritance{}
	if w := t.g.work; w != nil { // step 1 may have lasted until now
		w.backlog.resumeAll()
	}
}

// readyItems yields the messages that are ready, except those in unread, in no particular order.
func (b *backlog) readyItems() iter.Seq[*item] {
	return func(yield func(*item) bool) {
		lists := [][]item{b.suspects}
		for i := range b.ready {
			lists = append(lists, b.ready[i].items[b.ready[i].head:])
		}
		for _, x := range b.keys {
			lists = append(lists, x.items.inOrder)
			if x.items.late != nil {
				lists = append(lists, *x.items.late)
			}
		}
		for _, list := range b.aside {
			lists = append(lists, list)
		}
		for _, list := range lists {
			for i := range list {
				if !list[i].turn && !yield(&list[i]) {
					return
				}
			}
		}
	}
}
