// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const levels = batch.MaxPriority + 1

// work is the in-memory delivery state of an active group. Each loaded outstanding message is in
// exactly one of ready, keys, later, suspects and claims.
type work struct {
	ready     [levels]fifo
	keys      map[uint64]*keyed
	later     delayed
	claims    map[uint64]claim // by offset
	deadlines deadlines
	consumers []*Consumer
	turn      int // index of the next consumer to serve

	scan      uint64 // next offset to load
	scanning  uint64 // ID of the scan in flight, or 0
	scanAfter int64  // earliest time to retry a failed scan
	loaded    bool   // parked and relocated messages are loaded
	held      uint64 // messages in ready and keys
	lookedAt  int64  // time of the last View.Look
	handedAt  int64  // when the group last delivered or had nothing to deliver

	suspects    []item // ready, and to be delivered alone
	suspectTurn int    // index of the next consumer to receive one

	keyedItems int         // messages in keys
	parkedOnly bool        // too many messages are parked: no others are loaded
	reloadAt   int64       // when to reload (us), or 0; messages due from then on are not loaded
	unloaded   uint64      // delayed messages left out until reloadAt
	unloadAt   int64       // unloadDelayed is futile before this time
	pollAt     int64       // when to check whether other groups have freed memory (us), or 0
	rekeyedAt  uint64      // the last delivery made under a different ordering
	damage     *code.Error // why the log cannot be read at scan
	revision   uint64      // the Group.revision that all consumers know
}

// keyed holds the waiting messages of one key.
type keyed struct {
	items  []item // by offset
	busy   int    // messages that lock the key: claimed or awaiting a retry
	inTurn bool
}

// freed is a key to unlock when the batch at sequence commits.
type freed struct{ sequence, key uint64 }

func (g *Group) keyed() bool { return g.settings.OrderByKey || g.settings.FairKeys }

func newWork() *work {
	return &work{keys: map[uint64]*keyed{}, claims: map[uint64]claim{}}
}

// idle reports whether all ready queues are empty.
func (w *work) idle() bool {
	for i := range w.ready {
		if !w.ready[i].empty() {
			return false
		}
	}
	return true
}

// key returns the state of a key, creating it if necessary.
func (w *work) key(k uint64) *keyed {
	x := w.keys[k]
	if x == nil {
		x = &keyed{}
		w.keys[k] = x
	}
	return x
}

// put makes a message ready.
func (g *Group) put(it item) {
	w := g.work
	if g.suspect(&it) {
		w.suspects = append(w.suspects, it)
		return
	}
	w.held += it.to - it.offset
	if it.key == 0 || !g.keyed() || g.holds(&it) {
		w.ready[it.level].push(it)
		return
	}
	x := w.key(it.key)
	at, _ := slices.BinarySearchFunc(x.items, it.offset, func(a item, offset uint64) int {
		switch {
		case a.offset < offset:
			return -1
		case a.offset > offset:
			return 1
		}
		return 0
	})
	x.items = slices.Insert(x.items, at, it)
	w.keyedItems++
	g.giveTurn(it.key, x)
}

// holds reports whether a message still locks its key from a failed attempt.
func (g *Group) holds(it *item) bool {
	return it.parked && g.settings.OrderByKey && g.parked[it.offset].Retry
}

// giveTurn queues a key for delivery unless it is locked, empty or already queued.
func (g *Group) giveTurn(key uint64, x *keyed) {
	if x.inTurn || len(x.items) == 0 || g.settings.OrderByKey && x.busy > 0 {
		return
	}
	x.inTurn = true
	first := &x.items[0]
	q := &g.work.ready[first.level]
	if g.settings.FairKeys {
		q.push(item{key: key, at: first.at, level: first.level, turn: true})
		return
	}
	q.turns.push(turn{offset: first.offset, key: key, at: first.at})
}

// hold locks a key if the group is ordered by key.
func (g *Group) hold(key uint64) {
	if key != 0 && g.settings.OrderByKey {
		g.work.key(key).busy++
	}
}

// free undoes one hold, and queues the key's next message after the last.
func (g *Group) free(key uint64) {
	if key == 0 || g.work == nil || !g.settings.OrderByKey {
		return
	}
	x := g.work.key(key)
	if x.busy--; x.busy > 0 {
		return
	}
	x.busy = 0
	if len(x.items) == 0 {
		delete(g.work.keys, key)
		return
	}
	g.giveTurn(key, x)
}

// freeLater unlocks a key once the entry being appended commits. If the next message were delivered
// earlier, a crash could redeliver its predecessor after it.
func (s *Groups) freeLater(g *Group, key uint64) {
	if key != 0 && g.settings.OrderByKey {
		s.addFreed(g, freed{s.undo.sequence, key})
	}
}

func (s *Groups) addFreed(g *Group, f ...freed) {
	if len(g.freed) == 0 && len(f) > 0 {
		s.freeing = append(s.freeing, g)
	}
	g.freed = append(g.freed, f...)
}

// forgetFreed drops the pending unlocks of a group that is reset. A rollback restores those that
// are still uncommitted.
func (s *Groups) forgetFreed(g *Group) {
	if len(g.freed) == 0 {
		return
	}
	was := g.freed
	g.freed = nil
	s.undo.note(g, func() {
		g.freed = nil
		s.addFreed(g, slices.DeleteFunc(was, func(f freed) bool { return f.sequence < s.mark })...)
	})
}

// reload discards the loaded messages and starts loading again. Claims are kept.
func (s *Groups) reload(g *Group) {
	w := g.work
	if w == nil {
		return
	}
	w.ready, w.keys, w.later = [levels]fifo{}, map[uint64]*keyed{}, delayed{}
	w.held, w.scanning, w.loaded = 0, 0, false
	w.suspects, w.keyedItems, w.reloadAt, w.unloaded, w.damage = nil, 0, 0, 0, nil
	for o, c := range w.claims {
		if !g.outstanding(o) {
			s.endClaim(g, o, c)
			continue
		}
		_, c.parked = g.parked[o] // the entry that parked it may have been rolled back
		w.claims[o] = c
		g.hold(c.key)
	}
	for _, f := range g.freed {
		g.hold(f.key)
	}
	s.load(g)
}

// load sets the scan position and loads the parked and relocated messages.
func (s *Groups) load(g *Group) {
	w := g.work
	w.scan = max(g.passed.gap(0), s.start)
	if s.carried != nil {
		if !s.carried.Ready() {
			return
		}
		s.carried.Below(w.scan, func(m Message) bool {
			if !w.parkedOnly && !g.passed.has(m.Offset) {
				s.loadMessage(g, m)
			}
			return true
		})
	}
	w.loaded = true
	for _, o := range sortedKeys(g.parked) {
		a := g.parked[o]
		if _, claimed := w.claims[o]; claimed {
			continue
		}
		if a.Retry {
			g.hold(a.Key)
		}
		s.loadParked(g, a)
	}
}

// dropLater removes delayed items that are no longer outstanding, so that they are not counted.
func (g *Group) dropLater() {
	if g.work == nil || g.work.later.len() == 0 {
		return
	}
	g.work.later.drop(func(o uint64) bool { return !g.outstanding(o) })
}

// loadParked queues a parked message.
func (s *Groups) loadParked(g *Group, a batch.Attempt) {
	s.place(g, g.itemOfParked(a), a.Due)
}

func (g *Group) itemOfParked(a batch.Attempt) item {
	it := item{
		offset: a.Offset, to: a.Offset + 1, at: max(a.Due, a.AppendTime), appended: a.AppendTime, expires: a.Expires, level: a.Priority,
		parked: true,
	}
	if g.keyed() {
		it.key = a.Key
	}
	return it
}

// loadMessage queues an outstanding message unless it is claimed or due after the next reload.
func (s *Groups) loadMessage(g *Group, m Message) {
	if _, claimed := g.work.claims[m.Offset]; claimed {
		return
	}
	if w := g.work; w.reloadAt != 0 && m.Due >= w.reloadAt {
		w.unloaded++
		return
	}
	s.place(g, itemOf(m, g.keyed()), m.Due)
}

// place queues an item as delayed or ready.
func (s *Groups) place(g *Group, it item, due int64) {
	if due > s.asOf {
		g.work.later.push(it)
		return
	}
	g.put(it)
}
