// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"slices"
	"sort"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func (g *Group) update(x *Command) *code.Error {
	settings := *g.settings
	switch x.Op {
	case Pause:
		settings.Paused = true
	case Resume:
		settings.Paused = false
	default:
		if x.Settings == nil {
			return code.New(code.BadRequest, "update group %q: settings are required", g.name)
		}
		settings = *x.Settings
		settings.Paused = g.settings.Paused // an update must not resume a paused group
		if err := x.checkSettings(g.settings.Throttle); err != nil {
			return err
		}
	}
	e := g.entry()
	e.Settings, e.Updated = settings, g.updateTime()
	e.Settings.Filter = g.settings.Filter // a client that knows no filters must not remove one
	e.Settings.DeleteAfter = permanentIfZero(cmp.Or(settings.DeleteAfter, g.settings.DeleteAfter))
	e.Settings.Throttle = storedThrottle(cmp.Or(settings.Throttle, g.settings.Throttle))
	refiltered := settings.Filter != nil && !settings.Filter.Equal(g.settings.Filter)
	if refiltered {
		if err := g.changeFilter(&e, settings.Filter.Sorted()); err != nil {
			return err
		}
	}
	// A message that was started ahead may now be on its last attempt.
	fewerAttempts := settings.MaxAttempts != 0 && (g.settings.MaxAttempts == 0 || settings.MaxAttempts < g.settings.MaxAttempts)
	// Messages that were prefetched without a throttle would start regardless of it.
	throttled := e.Settings.Throttle != nil && g.settings.Throttle == nil
	if fewerAttempts || throttled || settings.AckWait != g.settings.AckWait || (settings.Paused && !g.settings.Paused) {
		g.revision++
		g.undo.note(func() { g.revision++ })
	}
	keyed := g.keyed()
	ordered := g.settings.OrderByKey
	byPriority, looksUp := g.queuesByPriority(), g.looksUpKeys()
	g.add(e)
	if keyed != g.keyed() || ordered != g.settings.OrderByKey || byPriority != g.queuesByPriority() || looksUp != g.looksUpKeys() {
		g.rekey()
	}
	g.syncThrottle()
	g.inheritSlots() // the limit may be new
	if refiltered && g.work != nil {
		g.reload()
		g.work.dispatcher.dismissUnpermitted()
	}
	return nil
}

// rekey reloads the group after its ordering changed. Claims keep their keys, if those were loaded.
func (g *Group) rekey() {
	g.revision++
	if g.work != nil {
		g.work.claims.rekeyedAt = g.deliveryID
	}
	g.reload()
}

// entryAt returns the entry that restarts a group at an offset.
func (g *Group) entryAt(cursor uint64) batch.Group {
	e := g.entry()
	e.Resets++
	e.Updated, e.Cursor = g.env.asOf, cursor
	g.rewindFilter(&e)
	g.env.withholdDropped(&e.Settings)
	e.Totals = batch.GroupTotals{Base: g.env.log.base(cursor)}
	return e
}

// seek applies the result of [Group.entryAt], which invalidates all claims.
func (g *Group) seek(e batch.Group) {
	g.endAll()
	g.revision++
	g.add(e)
	g.skip(e.Cursor)
	g.forgetFreed()
	g.reload()
}

// removeDead removes a dead letter.
func (g *Group) removeDead(d batch.Dead, how batch.DeadRemoved) {
	d.Removed, d.Error = how, ""
	g.add(d)
}

// eachDead calls f for the dead letters that the command names, or for all if it names none.
func (g *Group) eachDead(x *Command, f func(d batch.Dead, i int)) (uint64, *code.Error) {
	offsets := x.Offsets
	if len(offsets) == 0 {
		offsets = sortedKeys(g.dead)
	}
	n := 0
	for _, o := range offsets {
		if d, ok := g.dead[o]; ok {
			f(d, n)
			n++
		}
	}
	if n == 0 && len(x.Offsets) > 0 {
		return 0, code.New(code.NotFound, "group %q has none of these dead letters", g.name)
	}
	return uint64(n), nil
}

func (g *Group) redrive(x *Command) (uint64, *code.Error) {
	return g.eachDead(x, func(d batch.Dead, i int) {
		due := g.env.asOf
		if x.Rate > 0 {
			due += int64(i) * 1_000_000 / int64(x.Rate)
		}
		g.removeDead(d, batch.DeadRedriven)
		g.park(batch.Attempt{
			Group: g.id, Offset: d.Offset, Due: due, AppendTime: d.AppendTime, Key: d.Key, Priority: d.Priority, Error: d.Error,
		})
	})
}

// park schedules a message for delivery at a.Due.
func (g *Group) park(a batch.Attempt) {
	if g.work != nil {
		g.work.backlog.later.drop(func(o uint64) bool { return o == a.Offset })
	}
	// Undoing a reschedule or redrive also ends any delivery that it caused.
	g.undo.note(func() { g.undo.revoke(a.Offset) })
	g.add(a)
	if g.work != nil && g.work.loader.loaded {
		g.work.backlog.loadParked(a)
	}
}

// checkWaiting returns an error unless the message is outstanding, and no consumer may start it without asking.
func (g *Group) checkWaiting(offset uint64) *code.Error {
	switch {
	case offset >= g.env.log.end, g.env.log.skips.has(offset):
		return code.New(code.NotFound, "there is no message %d", offset)
	case g.claimed(offset) && !g.work.claims.byOffset.find(offset).awaitsStart():
		return g.errStarted(offset)
	case g.env.dropped.has(offset):
		return code.New(code.NotFound, "message %d was dropped, because no group selected it", offset)
	case !g.outstanding(offset) && g.env.router.unmatched.has(offset):
		return code.New(code.Conflict, "no group selects message %d, so it is kept unchanged: create a group for its key, or trim the queue", offset)
	case !g.outstanding(offset) && g.filtered():
		return code.New(code.NotFound, "message %d is not outstanding in group %q: it is settled or dead-lettered, or the filter does not select it", offset, g.name)
	case !g.outstanding(offset):
		return code.New(code.NotFound, "message %d is not outstanding in group %q: it is settled or dead-lettered", offset, g.name)
	}
	return nil
}

// errStarted explains why a claimed message cannot be changed.
func (g *Group) errStarted(offset uint64) *code.Error {
	// Only a suspect is certain to run. Any other message may wait behind those of other shards.
	if g.work.claims.byOffset.find(offset).suspect {
		return code.New(code.Conflict, "a consumer of group %q is processing message %d", g.name, offset)
	}
	return code.New(code.Conflict, "a consumer of group %q is processing message %d, or has prefetched it and may start it at any time; "+
		"a consumer prefetches nothing if its MaxInFlight is its concurrency", g.name, offset)
}

func (g *Group) cancel(x *Command) (uint64, *code.Error) {
	if err := g.checkRouted(x); err != nil {
		return 0, err
	}
	var refused *code.Error
	var gone []batch.OffsetRange
	for _, o := range x.Offsets {
		if err := g.checkWaiting(o); err != nil {
			refused = err
			continue
		}
		if g.undecided(o) && !g.selects(o, x.MessageKeys[o]) {
			refused = code.New(code.NotFound, "the filter of group %q does not select message %d", g.name, o)
			continue
		}
		g.withdraw(o)
		if a := g.parked[o]; a.Retry {
			g.freeLater(a.Key)
		}
		gone = append(gone, batch.OffsetRange{From: o, To: o + 1})
	}
	if len(gone) == 0 {
		return 0, refused
	}
	gone = joined(gone)
	n := uint64(0)
	for _, r := range gone {
		n += r.To - r.From
	}
	g.add(batch.Settled{Group: g.id, How: batch.SettledCancelled, Ranges: gone})
	if g.work != nil {
		g.work.backlog.later.drop(func(o uint64) bool {
			i := sort.Search(len(gone), func(i int) bool { return gone[i].To > o })
			return i < len(gone) && gone[i].From <= o
		})
	}
	return n, nil
}

// checkRouted refuses a command that would park or count a message which may be another group's.
func (g *Group) checkRouted(x *Command) *code.Error {
	parks := slices.ContainsFunc(x.Messages, func(m Message) bool { return g.undecided(m.Offset) })
	lacksKey := func(offset uint64) bool {
		_, known := x.MessageKeys[offset]
		return !known && offset < g.env.log.end && g.undecided(offset)
	}
	if parks || (x.Op == Cancel && slices.ContainsFunc(x.Offsets, lacksKey)) {
		return errRouting(g)
	}
	return nil
}

// reschedule parks messages until x.At, which may be earlier or later than they were due.
func (g *Group) reschedule(x *Command) (uint64, *code.Error) {
	if err := g.checkRouted(x); err != nil {
		return 0, err
	}
	var refused *code.Error
	n := uint64(0)
	for i := range x.Messages {
		m := &x.Messages[i]
		if err := g.checkWaiting(m.Offset); err != nil {
			refused = err
			continue
		}
		if m.Expires != 0 && m.Expires <= x.At {
			refused = code.New(code.BadRequest, "message %d expires before the new delivery time", m.Offset)
			continue
		}
		g.withdraw(m.Offset)
		a := batch.Attempt{
			Group: g.id, Offset: m.Offset, Due: x.At, Expires: m.Expires, AppendTime: m.AppendTime, Key: m.Key, Priority: m.Priority,
		}
		if was, parked := g.parked[m.Offset]; parked {
			a = was
			a.Due = x.At
		}
		g.park(a)
		n++
	}
	if n == 0 {
		return 0, refused
	}
	return n, nil
}

// skip marks the deleted offsets between cursor and the log's start as passed.
func (g *Group) skip(cursor uint64) {
	first := g.env.log.first()
	if g.env.log.relocated == nil || cursor >= first || g.filtered() { // the router does it without an entry
		return
	}
	var gone []batch.OffsetRange
	at := cursor
	g.env.log.relocated.Below(first, func(m Message) bool {
		if m.Offset > at {
			gone = append(gone, batch.OffsetRange{From: at, To: m.Offset})
		}
		at = max(at, m.Offset+1)
		return true
	})
	if at < first {
		gone = append(gone, batch.OffsetRange{From: at, To: first})
	}
	for _, e := range batch.Settles(g.id, batch.SettledState, gone) {
		g.add(e)
	}
}
