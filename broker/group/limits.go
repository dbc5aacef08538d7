// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"math"
	"slices"
	"sync/atomic"
)

// Limits bounds the groups of one shard. A zero field takes the default named in its comment.
type Limits struct {
	Groups    int // MaxGroups
	Consumers int // MaxConsumers
	Commands  int // MaxCommands
	Ranges    int // MaxRanges
	Parked    int // MaxParked
	LookAhead int // LookAhead
}

// SetLimits sets the limits and the node's memory budget, which may be nil. It must be called before
// the first step.
func (s *Groups) SetLimits(l Limits, memory *Budget) {
	s.env.limits = Limits{
		Groups: cmp.Or(l.Groups, MaxGroups), Consumers: cmp.Or(l.Consumers, MaxConsumers),
		Commands: cmp.Or(l.Commands, MaxCommands), Ranges: cmp.Or(l.Ranges, MaxRanges),
		Parked: cmp.Or(l.Parked, MaxParked), LookAhead: cmp.Or(l.LookAhead, LookAhead),
	}
	s.env.memory = cmp.Or(memory, NewBudget(unlimitedBytes))
}

// Budget is the memory shared by all groups of a node. When it runs low, groups load fewer messages
// ahead and read the rest from the log later. It is safe for concurrent use.
type Budget struct {
	limit  int64
	used   atomic.Int64
	parked atomic.Int64 // the part of used that parked messages take
	calls  atomic.Int64 // the part that calls take
	delays atomic.Int64 // the part that delay indexes take
}

// NewBudget returns a budget of the given number of bytes.
func NewBudget(bytes int64) *Budget { return &Budget{limit: min(bytes, unlimitedBytes)} }

// Used returns an estimate of the bytes in use.
func (b *Budget) Used() int64 { return b.used.Load() }

const (
	unlimitedBytes = math.MaxInt64 / 8

	// minLookAhead is how many messages a group may load even if the budget is used up, so that
	// no group can stop another.
	minLookAhead = 256

	// Estimated heap bytes per element, including spare capacity and map overhead.
	itemBytes    = 72
	turnBytes    = 32
	keyBytes     = 80
	delayedBytes = 56
	claimBytes   = 160
	rangeBytes   = 32
	parkedBytes  = 256
	messageBytes = itemBytes + turnBytes + keyBytes // the most that loading one message adds
)

// usage is the memory charged to the budget for one group.
type usage struct{ total, parked int64 }

func (g *Group) usage() usage {
	parked := len(g.parked) * parkedBytes
	total := parked + len(g.dead)*parkedBytes + (g.passed.len()+g.delivered.len())*rangeBytes
	if g.throttle != nil {
		total += g.throttle.bytes()
	}
	if w := g.work; w != nil {
		total += w.backlog.keyedItems*itemBytes + len(w.backlog.keys)*keyBytes + len(w.backlog.later.items)*delayedBytes +
			w.claims.byOffset.len()*claimBytes + len(w.backlog.unread)*itemBytes
		for i := range w.backlog.ready {
			total += len(w.backlog.ready[i].items)*itemBytes + len(w.backlog.ready[i].turns)*turnBytes
		}
	}
	return usage{int64(total), int64(parked)}
}

// charge replaces the amount charged to the budget for g.
func (g *Group) charge(u usage) {
	if u != g.charged {
		g.env.memory.used.Add(u.total - g.charged.total)
		g.env.memory.parked.Add(u.parked - g.charged.parked)
		g.charged = u
	}
}

// Close returns the groups' memory to the budget. They must not be stepped afterwards.
func (s *Groups) Close() {
	s.env.tierIndex.reset()
	s.env.delayIndex.restart(0)
	s.env.calls.charge(0)
	s.env.calls.deadlines.runs = nil
	s.env.calls.deadlines.charge(s.env.memory)
	for _, g := range slices.Concat(s.groups.inOrder(), s.groups.active, s.groups.deleting) {
		g.charge(usage{})
	}
}

// affordable returns how many more messages the budget allows the group to load. A group may take four
// fifths of the memory that other groups leave, so some remains for groups that start later.
func (l *loader) affordable() int64 {
	g := l.g
	waiting := &g.work.backlog
	g.charge(g.usage())
	own := g.charged.total
	share := (g.env.memory.limit - g.env.memory.Used() + own) / 5 * 4
	loaded := int64(waiting.held) + int64(waiting.later.len()-waiting.later.parked)
	return max((share-own)/messageBytes, minLookAhead-loaded)
}

// quota returns how many more messages the group may load now.
func (l *loader) quota() int64 {
	return min(l.affordable(), int64(l.g.env.limits.LookAhead)-int64(l.g.work.backlog.held))
}

// loadEnd returns the offset below which the group may load messages. A group at a limit must still deliver
// the messages whose settlement relieves that limit, or it would stop permanently.
func (l *loader) loadEnd() uint64 {
	g := l.g
	switch {
	case l.parkedOnly:
		return 0
	case l.atRangeLimit():
		return g.passed.end() // settling the gaps merges the ranges
	}
	return g.routedEnd()
}

// atRangeLimit reports whether the group's settled messages form too many ranges. Each delayed message excuses
// one, or it would block the ready ones until it is due. A filtered group is exempt, because the messages of other
// groups cause its ranges; see [Group.scattered].
func (l *loader) atRangeLimit() bool {
	g := l.g
	later := &g.work.backlog.later
	delayed := later.len() - later.parked + int(l.unloaded)
	return !g.filtered() && g.passed.len()-delayed >= g.env.limits.Ranges
}

// keysFillMemory reports whether keys that must wait keep a group from the messages of other keys. Whether there are
// such messages is unknown, because they are not loaded.
func (g *Group) keysFillMemory() bool {
	w := g.work
	switch {
	case w == nil:
		return false
	case !w.backlog.idle(): // a loaded message could start, if the throttle could remember its key
		return g.throttle != nil && g.throttle.keyAllowance() <= 0
	}
	unloaded := g.passed.gap(w.loader.scan) < g.env.log.end
	return unloaded && w.loader.full && w.backlog.keyedItems > 0
}

// limitParked restricts the group to its parked messages while it has too many. The restriction is lifted
// an eighth below the limit, because each change reloads the group.
func (l *loader) limitParked() {
	g := l.g
	count, bytes := g.env.limits.Parked, g.env.memory.limit
	if l.parkedOnly {
		count, bytes = count-count/8, bytes-bytes/8
	}
	over := len(g.parked) >= count || (len(g.parked) >= minLookAhead && g.env.memory.parked.Load() >= bytes)
	if over != l.parkedOnly {
		l.parkedOnly = over
		g.reload()
	}
}

// unloadDelayed frees memory by dropping the later half of the delayed messages, so that they do not
// block ready messages further on in the log. The group reloads when the first of them is due.
func (l *loader) unloadDelayed() {
	g := l.g
	waiting := &g.work.backlog
	if n := waiting.later.len() - waiting.later.parked; n < minLookAhead/4 || uint64(n) < waiting.held || g.env.asOf < l.unloadAt {
		return
	}
	var dues []int64
	for _, it := range waiting.later.items {
		if !it.parked {
			dues = append(dues, it.due)
		}
	}
	slices.Sort(dues)
	median := dues[len(dues)/2]
	if median < g.env.asOf+scanAgain { // waiting for them is cheaper than reading the log again
		l.unloadAt = median
		return
	}
	before := waiting.later.len()
	waiting.later.deleteFunc(func(it delayedItem) bool { return !it.parked && it.due >= median })
	waiting.later.items = slices.Clone(waiting.later.items)
	l.reloadAt = min(median, cmp.Or(l.reloadAt, median))
	l.unloaded += uint64(before - waiting.later.len())
}
