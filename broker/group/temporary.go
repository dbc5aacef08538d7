// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const (
	// maxReviewInterval bounds the time between reviews of temporary groups, and thus how much of a stall can
	// count (us).
	maxReviewInterval = 1_000_000
	// maxReviewDelay is how late a review may be without indicating a stall or a jump of the clock (us).
	maxReviewDelay = 1_000_000
	// rejoinTime is the least that a group has left after a time in which no consumer could join. Clients have
	// backed off by then (us).
	rejoinTime = 5_000_000
)

// reaper deletes the temporary groups that have had no consumer for their [batch.GroupSettings.DeleteAfter].
//
// It compares no time with a deadline, because only the time in which a consumer could have joined may count.
// Instead it reviews the groups regularly, and deducts each interval that has passed as planned. Nothing of that
// is stored, so a new leader starts again. Every error thus delays a deletion, and none hastens it.
type reaper struct {
	env    *env
	groups *registry

	reviewedAt int64 // start of the current interval (us)
	reviewAt   int64 // its planned end (us), or 0 if no group is temporary
	imminent   bool  // the next review may delete a group
}

// lifetime is what the reaper keeps in a temporary group.
type lifetime struct {
	left    int64 // time without a consumer until it is deleted (us)
	renewed bool  // it was in use during the current interval, which therefore does not count
	// ended is set once the reaper has appended its deletion.
	ended *Abandoned
}

// Abandoned describes a temporary group whose deletion for lack of consumers has committed.
type Abandoned struct {
	Name    string
	After   int64  // its [batch.GroupSettings.DeleteAfter] (us)
	Backlog uint64 // its outstanding messages; an upper bound if it had a filter
	Dead    uint64 // its dead letters
}

func (g *Group) deleteAfter() int64 {
	const longest = 1 << 60 // settings from a log are not validated
	return int64(min(*g.settings.DeleteAfter, longest))
}

// renew restarts the count of a group, which may be nil or permanent.
func (r *reaper) renew(g *Group) {
	if g == nil || !g.settings.Temporary() {
		return
	}
	g.lifetime = lifetime{left: g.deleteAfter(), renewed: true}
	r.plan(g)
}

// plan ensures that a review follows soon enough for a temporary group.
func (r *reaper) plan(g *Group) {
	at := r.env.asOf + min(max(g.deleteAfter()/8, 1), maxReviewInterval)
	if r.reviewAt == 0 {
		r.reviewedAt, r.reviewAt = r.env.asOf, at
	}
	r.reviewAt = min(r.reviewAt, at)
	r.env.dirty = true // a turn sets the timer
}

// commanded must follow a command that has succeeded. A client that declares a group is about to consume it.
func (r *reaper) commanded(x *Command) {
	if x.Op == Create || x.Op == Update || x.Op == Resume {
		r.renew(r.groups.byName[x.Name])
	}
}

// NoteUse restarts the count of a consumer's temporary group. It must precede [Groups.Leave], unless the
// consumer was refused as a whole. One that keeps retrying would otherwise keep the remainder of a group alive,
// which may be the cause of its refusal.
func (s *Groups) NoteUse(c *Consumer) {
	if g := c.group; g != nil && g.settings.Temporary() {
		g.use(0)
	}
}

// restart renews all groups, for a new leader or after a rollback, which may have restored any of them.
func (r *reaper) restart() {
	for _, g := range r.groups.byID {
		r.renew(g)
	}
	r.interrupt()
}

// interrupt reports that consumers could not join during the current interval.
func (r *reaper) interrupt() {
	if r.reviewAt == 0 {
		return
	}
	for _, g := range r.groups.byID {
		g.lifetime.left = max(g.lifetime.left, rejoinTime)
		g.lifetime.renewed = true
	}
}

// skip takes a stall out of the current interval (us). The reviews notice only the stalls that delay them.
func (r *reaper) skip(stalled int64) {
	r.reviewedAt = min(r.reviewedAt+stalled, r.reviewAt)
	if stalled > maxReviewDelay {
		r.interrupt()
	}
}

// pulse returns the [Groups.Pulse] that temporary groups need, or 0.
func (r *reaper) pulse() int64 {
	if r.next() == 0 {
		return 0
	}
	return maxReviewInterval
}

// next returns when turn next has work (us), or 0.
func (r *reaper) next() int64 {
	if r.env.readOnly { // its end causes a turn
		return 0
	}
	return r.reviewAt
}

func (r *reaper) reviewDue(at int64) bool { return r.next() != 0 && r.reviewAt <= at }

// mayDelete reports whether a turn at the given time may append a deletion.
func (r *reaper) mayDelete(at int64) bool { return r.imminent && r.reviewDue(at) }

// turn reviews the groups if that is due.
func (r *reaper) turn(mayAppend bool) {
	// A deletion must follow its review at once, or a stall could come between them.
	if !r.reviewDue(r.env.asOf) || (r.imminent && !mayAppend) {
		return
	}
	if late := r.env.asOf-r.reviewAt > maxReviewDelay; late || r.env.timeHeld || r.env.mark < r.env.stalled {
		r.interrupt()
	}
	interval := r.reviewAt - r.reviewedAt
	r.reviewAt, r.imminent = 0, false
	var abandoned []*Group
	for _, g := range r.groups.byID {
		if !g.settings.Temporary() {
			continue
		}
		g.age(interval)
		if g.lifetime.left <= 0 && mayAppend {
			abandoned = append(abandoned, g)
			continue
		}
		r.imminent = r.imminent || (g.lifetime.left <= maxReviewInterval && !g.lifetime.renewed)
		r.plan(g)
	}
	slices.SortFunc(abandoned, func(a, b *Group) int { return cmp.Compare(a.id, b.id) })
	for _, g := range abandoned {
		g.lifetime.ended = &Abandoned{Name: g.name, After: g.deleteAfter(), Backlog: g.backlogSize(), Dead: uint64(len(g.dead))}
		r.groups.delete(g)
	}
	if len(abandoned) > 0 {
		r.env.fx.Strict = true
		r.env.tierIndex.followSettings()
	}
}

// age ends an interval (us) for a temporary group.
func (g *Group) age(interval int64) {
	switch {
	case g.settings.Paused, g.work != nil && len(g.work.dispatcher.consumers) > 0:
		// An operator who pauses a group wants it to stay. A consumer may leave late in the next interval.
		g.use(interval)
	case g.lifetime.renewed:
		g.lifetime.renewed = false
	default:
		g.lifetime.left -= interval
	}
}

// use restarts the count of a temporary group that has been in use for an interval (us). It keeps what remains of
// a longer rejoinTime, because the interruption may be why the consumer leaves.
func (g *Group) use(interval int64) {
	g.lifetime.left = max(g.lifetime.left-interval, g.deleteAfter())
	g.lifetime.renewed = true
}

// reportAbandoned must follow the commit of a group's deletion.
func (g *Group) reportAbandoned() {
	if g.lifetime.ended != nil {
		g.env.fx.Abandoned = append(g.env.fx.Abandoned, *g.lifetime.ended)
	}
}

// createdIfTemporary returns when a temporary group was created (us), or 0 for a permanent one.
func (g *Group) createdIfTemporary() int64 {
	if !g.settings.Temporary() {
		return 0
	}
	return g.created
}

// keepsSkipped reports whether the queue must keep the messages before the offset at which a group is asked to
// start or resume. A temporary group must not make a message deletable that it has not received (Q7).
func (v *env) keepsSkipped(s *batch.GroupSettings, offset uint64) bool {
	return s.Temporary() && v.log.isQueue() && offset > 0
}

// selectOnlyFromCursor makes an entry's group select no message before its cursor. Those messages then do not
// count as settled: unless another group selects them, they are unmatched, and are kept.
func selectOnlyFromCursor(e *batch.Group) {
	e.Settings.Filter = cmp.Or(e.Settings.Filter, &batch.KeyFilter{})
	e.FilterFrom, e.Earlier = e.Cursor, nil
}

// checkNoDeadBefore must precede [selectOnlyFromCursor] for an existing group. A dead letter needs the filter
// that selected it, which decides who may get it.
func (g *Group) checkNoDeadBefore(cursor uint64) *code.Error {
	for offset := range g.dead {
		if offset < cursor {
			return code.New(code.Conflict, "seek temporary group %q: it has dead letters before that position: "+
				"redrive or discard them first", g.name)
		}
	}
	return nil
}

// permanentIfZero returns the stored form of a request's [batch.GroupSettings.DeleteAfter].
func permanentIfZero(after *uint64) *uint64 {
	if after == nil || *after == 0 {
		return nil
	}
	return after
}
