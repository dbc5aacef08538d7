// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Groups holds the groups of one shard. It is not safe for concurrent use.
type Groups struct {
	generation uint64
	byID       map[uint64]*Group
	byName     map[string]*Group
	commands   commands
	undo       undoLog
	limits     Limits
	memory     *Budget

	start   uint64 // committed start offset of the log
	gone    uint64 // start offset once pending deletions commit
	mark    uint64 // high-water mark: batches below this sequence are committed
	awaited uint64 // the highest mark that a suspended group or joining consumer waits for
	stalled uint64 // the mark at which delivery resumes after Stall
	end     uint64 // offset after the last committed record
	asOf    int64  // the shard's time when it was last stepped

	carried  Carried     // nil if the log never relocates messages
	active   []*Group    // groups with delivery state: consumed or recently inspected
	deleting []*Group    // deleted by an entry that is not committed
	damage   *code.Error // why relocated messages cannot be found, if the log is damaged
	sweep    sweep
	scans    uint64 // ID of the latest scan
	scanning int    // groups with a scan in flight, during Turn
	expired  []expiredMessage
	ended    []ended

	parkedOld bool     // an ack from an earlier generation settled a parked message
	freeing   []*Group // groups with keys to unlock at a commit
	dirty     bool     // Turn may have work
	wake      int64    // otherwise, when it next has (us)
	fx        *Effects
}

// Carried locates messages that compaction has relocated.
type Carried interface {
	// Place returns the sequence of the batch that a message was relocated to, or 0.
	Place(offset uint64) uint64
	// Below calls f for the relocated messages below offset, in order, until f returns false.
	Below(offset uint64, f func(Message) bool)
	// Ready reports whether the locations have been loaded.
	Ready() bool
}

// New returns an empty set of groups for a shard at the given generation (leader epoch).
func New(generation uint64, carried Carried) *Groups {
	s := &Groups{
		generation: generation, byID: map[uint64]*Group{}, byName: map[string]*Group{}, commands: newCommands(), carried: carried,
	}
	s.SetLimits(Limits{}, nil)
	return s
}

// Group is one consumer group.
type Group struct {
	state
	handOut  uint64 // latest delivery number in this generation
	handed   ranges // offsets delivered in this generation
	revision uint64 // counts the changes that make prefetched messages obsolete
	charged  usage
	freed    []freed
	work     *work // nil while the group is inactive
}

// state is the part of a group that log entries determine.
type state struct {
	id       uint64
	name     string
	resets   uint32
	created  int64
	updated  int64
	settings *batch.GroupSettings
	totals   batch.GroupTotals
	// stableAt is the high-water mark at which the group's creation, latest reset or deletion is
	// committed. Nothing is delivered before then: deliveries carry the reset count in their
	// fencing tokens, and a failover could take it back.
	stableAt uint64

	passed ranges
	parked map[uint64]batch.Attempt
	dead   map[uint64]batch.Dead
}

// Len counts the groups.
func (s *Groups) Len() int { return len(s.byID) }

// ids returns the group IDs in order.
func (s *Groups) ids() []uint64 {
	out := make([]uint64, 0, len(s.byID))
	for id := range s.byID {
		out = append(out, id)
	}
	slices.Sort(out)
	return out
}

func (s *Groups) named(name string) (*Group, *code.Error) {
	if g := s.byName[name]; g != nil {
		return g, nil
	}
	return nil, code.New(code.NotFound, "the log has no group %q: create it first", name)
}

// unsettled returns the number of outstanding messages.
func (g *Group) unsettled(end uint64) uint64 {
	n := g.passed.missing(0, end)
	return n + uint64(len(g.parked))
}

// outstanding reports whether a message is neither settled nor dead.
func (g *Group) outstanding(offset uint64) bool {
	if !g.passed.has(offset) {
		return true
	}
	_, parked := g.parked[offset]
	return parked
}

// Live reports whether a message is outstanding or dead in any group, and so must be kept.
func (s *Groups) Live(offset uint64) bool {
	for _, g := range s.byID {
		if g.outstanding(offset) {
			return true
		}
		if _, dead := g.dead[offset]; dead {
			return true
		}
	}
	return false
}

// LiveWithin estimates the number of live messages in [from, to). It returns 0 only if there are
// none.
func (s *Groups) LiveWithin(from, to uint64) (n uint64) {
	for _, g := range s.byID {
		m := g.passed.missing(from, to)
		for o := range g.parked {
			if from <= o && o < to {
				m++
			}
		}
		for o := range g.dead {
			if from <= o && o < to {
				m++
			}
		}
		if n = max(n, m); n >= to-from {
			return to - from
		}
	}
	return n
}

// Lowest returns the first live offset, or the end of the log.
func (s *Groups) Lowest() uint64 {
	low := s.end
	for _, g := range s.byID {
		low = min(low, g.lowest(s.end))
		for o := range g.dead {
			low = min(low, o)
		}
	}
	return low
}

// lowest returns the first outstanding offset, or end.
func (g *Group) lowest(end uint64) uint64 {
	low := min(g.passed.gap(0), end)
	for o := range g.parked {
		low = min(low, o)
	}
	return low
}

// Span is the offset range [From, To).
type Span struct{ From, To uint64 }

// LiveSpans returns the live offsets in [from, to), in order. Without groups, all are live.
func (s *Groups) LiveSpans(from, to uint64) []Span {
	if len(s.byID) == 0 {
		return []Span{{from, to}}
	}
	var all ranges
	for _, g := range s.byID {
		for gap := range g.passed.gaps(from, to) {
			all.add(gap.from, gap.to)
		}
		for o := range g.parked {
			if from <= o && o < to {
				all.add(o, o+1)
			}
		}
		for o := range g.dead {
			if from <= o && o < to {
				all.add(o, o+1)
			}
		}
	}
	var out []Span
	for r := range all.all() {
		out = append(out, Span{r.from, r.to})
	}
	return out
}

// Known reports that the locations of relocated messages have been loaded.
func (s *Groups) Known() { s.damage, s.dirty = nil, true }

// Unreadable reports that the search for relocated messages failed. If the log is damaged, consumers
// are removed with err.
func (s *Groups) Unreadable(err *code.Error) { s.damage, s.dirty = damageOf(err), true }
