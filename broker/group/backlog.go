// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math"

	"margay.dev/wire/batch"
)

const levels = batch.MaxPriority + 1

// backlog holds the loaded messages that wait for delivery. Each is in exactly one of ready, keys,
// later, suspects, aside and unread.
type backlog struct {
	g          *Group
	ready      [levels]fifo
	keys       map[uint64]*keyed // by [backlog.queueOf]
	later      delayed
	suspects   []item // ready, and to be processed alone
	held       uint64 // messages in ready and keys
	keyedItems int    // messages in keys

	aside  map[uint64][]item // ready messages by key; see [backlog.setAside]
	unread []item            // ready retries whose keys must be read from the log, by offset; see throttle_lookup.go
}

// keyed holds the waiting messages of one key.
type keyed struct {
	items  keyQueue
	busy   int // messages that lock the key: claimed or awaiting a retry
	inTurn bool
}

// idle reports whether all ready queues are empty.
func (b *backlog) idle() bool {
	for i := range b.ready {
		if !b.ready[i].empty() {
			return false
		}
	}
	return true
}

// key returns the state of a key, creating it if necessary.
func (b *backlog) key(k uint64) *keyed {
	x := b.keys[k]
	if x == nil {
		x = &keyed{}
		b.keys[k] = x
	}
	return x
}

// queueOf returns the index in b.keys of a message with a key. If the key has a queue for each priority, they have
// consecutive indexes. Keys are hashes, so those collide about as rarely as keys do.
func (b *backlog) queueOf(it *item) uint64 {
	if b.g.queuesByPriority() {
		return it.key + uint64(it.level)
	}
	return it.key
}

// put makes a message ready.
func (b *backlog) put(it item) {
	if it.parked && it.key == 0 && b.g.looksUpKeys() {
		b.awaitKey(it)
		return
	}
	b.enqueue(it)
}

// enqueue is [backlog.put] for a message whose key needs no lookup.
func (b *backlog) enqueue(it item) {
	g := b.g
	if g.suspect(&it) {
		b.suspects = append(b.suspects, it)
		return
	}
	b.held += it.to - it.offset
	if it.key == 0 || !g.keyed() || g.holds(&it) {
		b.ready[it.level].push(it)
		return
	}
	queue := b.queueOf(&it)
	x := b.key(queue)
	x.items.add(it)
	b.keyedItems++
	b.giveTurn(queue, x)
}

// putBack makes a released message ready again, ahead of the others. A message that is being
// retried keeps its key.
func (b *backlog) putBack(it item) {
	switch g := b.g; {
	case g.suspect(&it):
		b.put(it)
	case it.key != 0 && g.keyed() && !g.holds(&it):
		b.put(it)
		g.free(it.key)
	default:
		b.held++
		b.ready[it.level].pushFront(it)
	}
}

// giveTurn queues a key for delivery unless it is locked, empty or already queued.
func (b *backlog) giveTurn(key uint64, x *keyed) {
	if x.inTurn || x.items.empty() || (b.g.settings.OrderByKey && x.busy > 0) {
		return
	}
	x.inTurn = true
	first := x.items.first()
	q := &b.ready[first.level]
	if b.g.settings.FairKeys {
		q.push(item{key: key, at: first.at, level: first.level, turn: true})
		return
	}
	q.turns.push(turn{offset: first.offset, key: key, at: first.at})
}

// hold locks a key if the group is ordered by key.
func (b *backlog) hold(key uint64) {
	if key != 0 && b.g.settings.OrderByKey {
		b.key(key).busy++
	}
}

// free undoes one hold, and queues the key's next message after the last.
func (g *Group) free(key uint64) {
	if key == 0 || g.work == nil || !g.settings.OrderByKey {
		return
	}
	x := g.work.backlog.key(key)
	if x.busy--; x.busy > 0 {
		return
	}
	x.busy = 0
	if x.items.empty() {
		delete(g.work.backlog.keys, key)
		return
	}
	g.work.backlog.giveTurn(key, x)
}

// dropLater removes delayed items that are no longer outstanding, so that they are not counted.
func (g *Group) dropLater() {
	if g.work == nil || g.work.backlog.later.len() == 0 {
		return
	}
	g.work.backlog.later.drop(func(o uint64) bool { return !g.outstanding(o) })
}

// loadParked queues a parked message.
func (b *backlog) loadParked(a batch.Attempt) {
	b.place(b.g.itemOfParked(a), a.Due)
}

// place queues an item as delayed or ready.
func (b *backlog) place(it item, due int64) {
	if due > b.g.env.asOf {
		b.later.push(it)
		return
	}
	b.put(it)
}

// promote makes delayed messages ready once they are due.
func (b *backlog) promote() {
	for b.later.len() > 0 && b.later.due() <= b.g.env.asOf {
		it := b.later.pop()
		if b.stale(&it) {
			continue
		}
		b.put(it)
	}
}

// stale reports whether an item was claimed, settled or rescheduled after it was queued.
func (b *backlog) stale(it *item) bool {
	g := b.g
	if g.work.claims.byOffset.has(it.offset) {
		return true
	}
	if !it.parked {
		return g.passed.has(it.offset)
	}
	a, ok := g.parked[it.offset]
	return !ok || a.Due > g.env.asOf
}

// The highest priority with a ready message is served first. A lower one is overdue if its first message has waited
// for longer than the group's priority age. The overdue priorities share a quarter of the deliveries equally. With
// all of them, an old backlog would starve the urgent messages.
//
// A delivery's number decides whether it belongs to that quarter, and does so without a period. Keys that take turns,
// or a worker that releases every other message, could fall in step with a cycle and always get the same priority.

const (
	// goldenStep is 2^64 divided by the golden ratio. Its multiples spread evenly over all 64-bit numbers, and so does
	// every nth of them.
	goldenStep = 0x9e3779b97f4a7c15
	// overdueShare is the part of those numbers that selects an overdue priority. No two consecutive deliveries are in
	// it, and at least one of any five is.
	overdueShare = math.MaxUint64 / 4
)

// nextLevel returns the priority of the next delivery, or -1 if nothing is ready. If overtakes is set, a higher
// priority has a ready message, so the result is valid for one delivery only.
func (b *backlog) nextLevel() (level int, overtakes bool) {
	highest := levels - 1
	for highest >= 0 && b.ready[highest].empty() {
		highest--
	}
	lot := b.g.deliveryID * goldenStep
	if lot >= overdueShare {
		return highest, false
	}
	overdue := make([]int, 0, levels)
	for l := range highest {
		if b.overdue(l) {
			overdue = append(overdue, l)
		}
	}
	if len(overdue) == 0 {
		return highest, false
	}
	each := overdueShare/uint64(len(overdue)) + 1
	return overdue[lot/each], true
}

func (b *backlog) overdue(level int) bool {
	q, age := &b.ready[level], int64(b.g.settings.PriorityAge)
	return age > 0 && !q.empty() && b.g.env.asOf-q.at() > age
}
