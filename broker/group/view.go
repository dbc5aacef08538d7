// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"slices"
	"sort"
	"strings"

	"margay.dev/wire/batch"
)

// Info describes the state of a group.
type Info struct {
	ID           uint64
	Name         string
	Resets       uint32
	Settings     batch.GroupSettings
	Totals       batch.GroupTotals
	Created      int64
	Start        uint64 // first offset of the log
	Next         uint64 // first outstanding offset, or End
	End          uint64
	Ready        uint64
	InFlight     uint64
	Delayed      uint64
	Dead         uint64
	Ranges       uint64
	Held         Held
	Throttled    bool // the throttle withholds a ready message
	Retrying     bool // an outstanding message has a failed attempt
	Slots        int  // the shard's part of the throttle's max_running; 0 for no limit
	Exact        bool // if false, Ready and Delayed are estimates, for one of the next four reasons
	Unrouted     bool // Ready or Delayed includes messages that are yet to be compared with the filter
	Uncounted    bool // Ready may include delayed messages that are yet to be found
	Expiring     bool // Ready or Delayed may include expired messages that are yet to be settled
	Sparse       bool // Ready may include skipped offsets that the group has yet to read
	Consumers    []ConsumerInfo
	StalledAt    int64  // since when an available consumer has not received a ready message, or 0
	NextAppended int64  // append time of the message at Next (us), or 0 if that needs a read of the log
	NextSequence uint64 // batch that the message at Next was relocated to, or 0

	// Recent counts what this leader has appended for the group. Unlike Totals, it starts at zero
	// when the shard opens, and neither a reset nor a rollback lowers it.
	Recent batch.GroupTotals
}

// ConsumerInfo is one consumer of a group.
type ConsumerInfo struct {
	Name     string
	InFlight int
	Starved  bool // it has no credit
}

// View gives access to the state of the groups.
type View struct{ s *Groups }

// View returns a view, which may be used only on the shard's loop.
func (s *Groups) View() *View { return &View{s} }

// Infos returns up to limit groups whose names sort after the given one, in order. If withConsumers
// is true, it includes their consumers.
func (v *View) Infos(after string, limit int, withConsumers bool) []Info {
	return v.PermittedInfos(after, limit, withConsumers, nil)
}

// PermittedInfos is like [View.Infos], and omits the groups that [View.Permits] refuses.
func (v *View) PermittedInfos(after string, limit int, withConsumers bool, patterns []string) []Info {
	var all []*Group
	for name, g := range v.s.groups.byName {
		if name > after && g.permits(patterns) {
			all = append(all, g)
		}
	}
	slices.SortFunc(all, func(a, b *Group) int { return strings.Compare(a.name, b.name) })
	all = all[:min(len(all), limit)]
	out := make([]Info, len(all))
	for i, g := range all {
		out[i] = g.info(withConsumers)
	}
	return out
}

// Info returns the state of a group, or false if it does not exist.
func (v *View) Info(name string) (Info, bool) {
	g := v.s.groups.byName[name]
	if g == nil {
		return Info{}, false
	}
	return g.info(true), true
}

func (g *Group) info(consumers bool) Info {
	i := Info{
		ID: g.id, Name: g.name, Resets: g.resets, Settings: *g.settings, Totals: g.totals, Created: g.created, Start: g.env.log.start,
		Next: g.lowestMessage(), End: g.env.log.end, Dead: uint64(len(g.dead)), Ranges: uint64(g.passed.len()), Held: g.held(),
	}
	i.Recent = g.recent
	// Nothing can tell whose a message was that was deleted before it was routed. So a removed filter is
	// reported as an empty one, by which clients know that the losses are still an upper bound.
	if !g.everSelective() {
		i.Settings.Filter = nil
	}
	i.NextAppended = g.env.tierIndex.runs.appendTime(i.Next)
	i.NextSequence = g.env.log.placeOf(i.Next)
	g.count(&i)
	i.Retrying = g.retrying()
	if i.Held == HeldNot && g.keysFillMemory() {
		i.Held = HeldKeys
	}
	g.describeThrottle(&i)
	if w := g.work; w != nil {
		if consumers {
			for _, c := range w.dispatcher.consumers {
				i.Consumers = append(i.Consumers, ConsumerInfo{Name: c.Name, InFlight: c.out, Starved: c.starved})
			}
		}
		delivers := i.Held == HeldNot && !i.Throttled && !g.suspended()
		if delivers && !w.backlog.idle() && slices.ContainsFunc(w.dispatcher.consumers, w.dispatcher.available) {
			i.StalledAt = w.dispatcher.deliveredAt
		}
	}
	return i
}

func (s *state) retrying() bool {
	for _, a := range s.parked {
		if a.Attempts > 0 {
			return true
		}
	}
	return false
}

// State is a message's stage in a group.
type State uint8

// The states.
const (
	StateSettled State = iota
	StateReady
	StateDelayed
	StateInFlight
	StateDead
)

// MessageState describes a message in a group.
type MessageState struct {
	State    State
	Attempts uint32 // failed attempts so far
	Due      int64  // when a parked message is due; excludes the record's own delay
	Deadline int64  // when its claim expires
	Consumer string
	Dead     batch.Dead
	Error    string
}

// StateOf returns the state of a message, or false if the group does not exist.
func (v *View) StateOf(name string, offset uint64) (m MessageState, ok bool) {
	g := v.s.groups.byName[name]
	if g == nil {
		return m, false
	}
	if d, dead := g.dead[offset]; dead {
		return MessageState{State: StateDead, Attempts: d.Attempts, Dead: d, Error: d.Error}, true
	}
	if g.work != nil {
		if c, claimed := g.work.claims.byOffset.get(offset); claimed && !c.orphan {
			return MessageState{State: StateInFlight, Attempts: c.attempts, Deadline: c.deadline, Consumer: c.to.Name}, true
		}
	}
	if a, parked := g.parked[offset]; parked {
		m = MessageState{State: StateReady, Attempts: a.Attempts, Error: a.Error}
		if a.Due > v.s.env.asOf {
			m.State, m.Due = StateDelayed, a.Due
		}
		return m, true
	}
	if g.passed.has(offset) || g.env.dropped.has(offset) || g.env.log.skips.has(offset) {
		return MessageState{}, true
	}
	return MessageState{State: StateReady}, true // the record's own delay may still apply
}

// DeadLettersExpired reports whether a group exists, and turns expired messages into dead letters.
func (v *View) DeadLettersExpired(name string) bool {
	g := v.s.groups.byName[name]
	return g != nil && g.settings.DeadExpired
}

// Dead returns up to limit dead letters of a group, starting at offset from.
func (v *View) Dead(name string, from uint64, limit int) []batch.Dead {
	g := v.s.groups.byName[name]
	if g == nil {
		return nil
	}
	var out []batch.Dead
	for _, o := range sortedKeys(g.dead) {
		if o >= from && len(out) < limit {
			out = append(out, g.dead[o])
		}
	}
	return out
}

// Outstanding returns the first outstanding offset at or after from, or false if there is none.
func (v *View) Outstanding(name string, from uint64) (uint64, bool) {
	g := v.s.groups.byName[name]
	if g == nil {
		return 0, false
	}
	at := g.passed.gap(from)
	for o := range g.parked {
		if o >= from && o < at {
			at = o
		}
	}
	return at, at < v.s.env.log.end
}

// Now is the shard's time (us).
func (v *View) Now() int64 { return v.s.env.asOf }

// Look loads a group's messages for [LookKept] even if it has no consumers, so that they can be
// counted. Those in the object store are indexed instead.
func (v *View) Look(name string) {
	g := v.s.groups.byName[name]
	if g == nil {
		return
	}
	v.s.groups.activate(g)
	if v.s.env.log.inStore(g.work.loader.scan) {
		v.s.env.tierIndex.scan()
	}
	g.work.lookedAt = v.s.env.asOf
	v.s.env.dirty = true
}

// OldestClaim returns the delivery number of a group's earliest message that is still in flight, or 0 if
// there is none. The result changes when that attempt ends, so two equal results show that it has not.
func (v *View) OldestClaim(name string) (deliveryID uint64) {
	g := v.s.groups.byName[name]
	if g == nil || g.work == nil {
		return 0
	}
	for _, c := range g.work.claims.byOffset.all() {
		if deliveryID == 0 || c.deliveryID < deliveryID {
			deliveryID = c.deliveryID
		}
	}
	return deliveryID
}

// FirstReady describes the messages of a group that are due and not claimed. offsets has the first of
// those that are not parked, up to limit. Only their records tell how long they have waited, and whether
// they are due if [Info.Uncounted] is set. parkedSince is the earliest time at which a parked one became
// due (us), or 0.
func (v *View) FirstReady(name string, limit int) (offsets []uint64, parkedSince int64) {
	g := v.s.groups.byName[name]
	if g == nil {
		return nil, 0
	}
	for offset, a := range g.parked {
		due := cmp.Or(a.Due, a.AppendTime)
		if due <= g.env.asOf && !g.claimed(offset) {
			parkedSince = min(due, cmp.Or(parkedSince, due))
		}
	}
	g.env.delayIndex.dropEnded()
	delays := dueCursor{runs: &g.env.delayIndex.runs}
	for o := g.firstMessage(0); o < g.env.log.end && len(offsets) < limit; o = g.firstMessage(o) {
		if g.claimed(o) {
			o++
			continue
		}
		if due := delays.firstOutside(o); due > o {
			o = due
			continue
		}
		offsets = append(offsets, o)
		o++
	}
	return offsets, parkedSince
}

// ConsumerCount returns the number of a group's consumers.
func (v *View) ConsumerCount(name string) int {
	g := v.s.groups.byName[name]
	if g == nil || g.work == nil {
		return 0
	}
	return len(g.work.dispatcher.consumers)
}

// firstOutside returns the first offset at or after from that is in no run. It searches, because a million
// delayed messages may come first. from must be at least that of the previous call.
func (c *dueCursor) firstOutside(from uint64) uint64 {
	before := c.below(from)
	listed := sort.Search(int(c.runs.messages-before), func(i int) bool {
		probe := *c
		return probe.below(from+uint64(i)+1)-before <= uint64(i)
	})
	return from + uint64(listed)
}
