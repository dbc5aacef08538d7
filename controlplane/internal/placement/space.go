// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"margay.dev/internal/bytesize"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// DefaultMaxFill is the default of [Policy.MaxFill].
const DefaultMaxFill = 85

// levellingGap is how many points below [Policy.MaxFill] optional copies stop. Without the gap, a
// volume that has just taken a copy would soon have to give one away.
const levellingGap = 10

// Shortage describes the repairs that wait for disk space.
type Shortage struct {
	Shards int
	Bytes  int64 // size of the copies that they lack
	Tiered bool  // tiered shards take some of the space
}

// volume is the account of the brokers that share one file system.
//
// Its capacity is the free space plus the copies that it holds. Other programs' files are thus no part
// of it, and block no move while there is free space. A copy in flight counts in full, although
// part of it is already missing from the free space. That can only delay the next copy.
type volume struct {
	held      int64 // complete copies, including those that are yet to be deleted
	departing int64 // the part of held that running and planned moves will free
	running   int64 // copies that were in flight before this plan
	planned   int64 // copies that this plan adds
	writing   int64 // the part of running whose moves can make progress
	arrived   int64 // sum of [Broker.Arrived]
	left      int64 // sum of [Broker.Left]
	unsized   int   // copies in flight whose size is unknown
	resting   bool
}

// openAccounts gives each broker its volume, and enters the shards' copies.
func (p *planner) openAccounts() {
	named := map[string]*volume{}
	for _, b := range p.brokers {
		if named[b.Volume] == nil || b.Volume == "" { // a broker that names no volume shares none
			named[b.Volume] = &volume{}
		}
		v := named[b.Volume]
		v.arrived += b.Arrived
		v.left += b.Left
		if b.Resting { // the disk that a move has filled is this whole volume's
			v.resting = true
		}
		b.volume = v
		if b.FreeKnown && b.Arrived+b.Left > 0 {
			p.freeSpaceStale = true // its free space does not show these moves yet
		}
	}
	p.estimateSizes()
	for _, s := range p.shards {
		if !s.InMemory {
			p.enter(s)
		}
	}
	for _, b := range p.brokers {
		if b.FreeKnown && b.volume.held > percentOf(b.Free+b.volume.held, p.MaxFill) {
			p.Overfull = append(p.Overfull, b.ID)
		}
	}
}

// estimateSizes gives each unmeasured shard the size of its log's largest, if that is known.
func (p *planner) estimateSizes() {
	if !slices.ContainsFunc(p.shards, func(s *shard) bool { return s.Unmeasured }) {
		return
	}
	largest := map[batch.LogID]int64{}
	for _, s := range p.shards {
		if !s.Unmeasured {
			largest[s.Log] = max(largest[s.Log], s.Bytes)
		}
	}
	for _, s := range p.shards {
		if bytes, known := largest[s.Log]; known && s.Unmeasured {
			s.Bytes = bytes
			s.Unmeasured = false
		}
	}
}

// enter adds a shard's copies to the accounts of their volumes.
func (p *planner) enter(s *shard) {
	if s.Tiered && s.Bytes > 0 {
		p.holdsTiered = true // a lower local limit could free space
	}
	for _, b := range s.intact {
		b.volume.held += s.Bytes
		if !slices.Contains(s.target, b) {
			b.volume.departing += s.Bytes
		}
	}
	for _, b := range p.lookup(Set(s.Assignment).Retired) {
		b.volume.held += s.Bytes
		b.volume.departing += s.Bytes
		if b.FreeKnown && s.Bytes > 0 {
			p.freeSpaceStale = true // the broker is about to delete this copy
		}
	}
	for _, b := range s.target {
		if b.Down || slices.Contains(s.intact, b) {
			continue
		}
		b.volume.running += s.Bytes
		if s.move == nil || s.stalled() != "" { // a stalled move must not block others
			continue
		}
		b.volume.writing += s.Bytes
		if s.Unmeasured {
			b.volume.unsized++
		}
	}
}

// book enters a planned change of a shard's target.
func (s *shard) book(to []*broker) {
	if s.InMemory {
		return
	}
	for _, b := range s.newcomers(to) {
		b.volume.planned += s.Bytes
	}
	for _, b := range s.intact {
		if slices.Contains(s.target, b) && !slices.Contains(to, b) {
			b.volume.departing += s.Bytes
		}
	}
}

// newcomers returns the brokers in a set that neither have a copy of the shard nor are to get one.
func (s *shard) newcomers(set []*broker) []*broker {
	return slices.DeleteFunc(slices.Clone(set), func(b *broker) bool {
		return slices.Contains(s.target, b) || slices.Contains(s.intact, b)
	})
}

// admitUnsized returns why a shard of unknown size cannot be copied to a set now, or else counts
// its copies and returns "". Only one such copy runs for each volume.
func (s *shard) admitUnsized(to []*broker) (waiting string) {
	if !s.Unmeasured || s.InMemory {
		return ""
	}
	newcomers := s.newcomers(to)
	for _, b := range newcomers {
		if b.FreeKnown && b.volume.unsized > 0 {
			return "its size is unknown, and so is that of another copy to the disk of " + b.ID
		}
	}
	for _, b := range newcomers {
		b.volume.unsized++
	}
	return ""
}

func percentOf(bytes int64, percent int) int64 {
	return bytes/100*int64(percent) + bytes%100*int64(percent)/100 // cannot overflow
}

// available returns the bytes that a broker can take before its volume passes a level, in percent.
// The result is negative if the volume is above that level.
func (b *broker) available(level int) int64 {
	v := b.volume
	switch {
	case v.resting:
		return -1
	case !b.FreeKnown:
		return math.MaxInt64
	case b.Free == 0: // not even an empty shard fits
		return -1
	}
	return percentOf(b.Free+v.held, level) - v.held - v.running - v.planned - v.arrived
}

// fits reports whether a copy of the shard leaves a broker's volume at or below a level.
func (s *shard) fits(b *broker, level int) bool {
	return s.InMemory || s.Bytes <= b.available(level) || s.wasOn(b)
}

// wasOn reports whether b was a member before the shard's move. A copy there is a rebuild in place,
// which no limit holds back.
func (s *shard) wasOn(b *broker) bool { return slices.Contains(s.home(), b.ID) }

// home returns the members that the shard had before its move.
func (s *shard) home() []string {
	if s.move != nil {
		return s.move.From
	}
	return Set(s.Assignment).Members
}

// requested reports whether an operator has asked for the shard's move.
func (p *planner) requested(s *shard) bool {
	if slices.ContainsFunc(s.intact, func(b *broker) bool { return b.Draining }) {
		return true
	}
	reason := p.cause(s)
	return reason != "" && reason != control.MoveHeal && reason != control.MoveRebalance
}

// ceiling returns the level to which a repair of the shard may fill a volume.
func (p *planner) ceiling(s *shard) int {
	if p.requested(s) {
		return 100
	}
	return p.MaxFill
}

// filled returns the destinations of a running move that have too little space left for it to go on.
func (p *planner) filled(s *shard) (filled []*broker) {
	if s.InMemory {
		return nil
	}
	// An automatic move ends before the disk refuses publishes.
	level := (p.ceiling(s) + 101) / 2 // rounded up
	for _, b := range s.target {
		if !b.FreeKnown || slices.Contains(s.intact, b) || s.wasOn(b) {
			continue
		}
		// This takes the copies in flight for complete. It thus understates the level until they are,
		// and never ends a move that goes as planned.
		used := b.volume.held + b.volume.running
		if used >= percentOf(b.Free+used, level) {
			filled = append(filled, b)
		}
	}
	return filled
}

// withdraw takes filled destinations out of a running move, and puts earlier members in their place.
// It ignores the limit on moves, because the disks go on filling. The next plan looks for other
// destinations.
func (p *planner) withdraw(s *shard, filled []*broker, reason string) {
	to := slices.DeleteFunc(slices.Clone(s.target), func(b *broker) bool { return slices.Contains(filled, b) })
	// A member that has lost its copy comes last. It keeps the move a heal: with a short target, the
	// next move would count as an added replica, and could fill a disk.
	for _, b := range slices.Concat(s.intact, p.lookup(s.move.From)) {
		switch {
		case len(to) >= len(s.target): // every place is taken
		case slices.Contains(to, b):
		case b.Draining && !slices.Contains(s.intact, b): // it may keep its copy, but gets no new one
		default:
			to = append(to, b)
		}
	}
	g := Goal{Shard: s.Assignment, To: names(to), Reason: reason}
	if slices.Contains(g.To, s.move.Leader) {
		g.Leader = s.move.Leader
	}
	s.planned = true
	p.Start = append(p.Start, g)
	p.Filled = append(p.Filled, names(filled)...)
}

// awaitSpace postpones a repair for which no broker has the space.
func (p *planner) awaitSpace(s *shard, reason string) {
	staying := slices.DeleteFunc(slices.Clone(s.target), func(b *broker) bool {
		return b.Draining || b.Down || b.removed || p.starved(s, b)
	})
	p.Shortage.Shards++
	p.Shortage.Bytes += s.Bytes * int64(max(s.Replicas-len(staying), 1))
	p.Shortage.Tiered = p.holdsTiered

	ceiling := p.ceiling(s)
	var most int64     // the most bytes that a candidate can take
	var resting string // note on the first candidate that rests
	for _, b := range p.brokers {
		if !b.Up || b.Draining || slices.Contains(s.target, b) {
			continue
		}
		available := b.available(ceiling)
		most = max(most, available)
		// These bytes may be counted twice. If the copy might fit once they are not, smaller copies
		// must leave the space alone until then.
		if doubt := b.volume.writing + b.volume.arrived; doubt > 0 && s.Bytes-doubt <= available {
			b.volume.planned += s.Bytes
		}
		if b.volume.resting {
			resting = cmp.Or(resting, "; "+b.ID+" takes no copy for a while, because an earlier move filled its disk")
		}
	}
	limit := fmt.Sprintf("below --max-fill (%d%%)", p.MaxFill)
	if ceiling == 100 {
		limit = "above its reserve"
	}
	const format = "a copy needs %s of disk space, and no broker has more than %s %s%s"
	p.postpone(s, reason, fmt.Sprintf(format, bytesize.Round(s.Bytes), bytesize.Round(most), limit, resting))
}

// hasSpace reports whether a broker may take a copy that the shard does not need.
func (b *balancer) hasSpace(s *shard, to *broker) bool {
	return !to.RecentlyFull && s.fits(to, b.MaxFill-levellingGap)
}

// excess returns the bytes that a broker's volume must give up to reach a level. Where the figures
// are in doubt, it returns the lower amount: a later plan can still move more.
func (b *broker) excess(level int) int64 {
	v := b.volume
	if !b.FreeKnown {
		return 0
	}
	return v.held - v.departing - percentOf(b.Free+v.held+v.running+v.left, level)
}

// relieve moves the largest copies that fit elsewhere off the volumes above [Policy.MaxFill]. Their
// brokers may be unfit, since a full disk makes them so.
func (b *balancer) relieve(movable []*shard) {
	if len(b.Overfull) == 0 {
		return
	}
	bySize := slices.SortedStableFunc(slices.Values(movable), func(x, y *shard) int { return cmp.Compare(y.Bytes, x.Bytes) })
	for _, s := range bySize {
		for _, from := range s.target {
			switch {
			case s.planned: // a plan moves one copy of a shard
				continue
			case s.InMemory || s.Bytes == 0: // the move would free nothing
				continue
			case from.excess(b.MaxFill) <= 0: // the moves so far are enough
				continue
			}
			allowed := func(n *peer) bool {
				return b.hasSpace(s, n.broker) && s.keepsRacksEven(from, n.broker) && s.suits(n.broker) && !slices.Contains(s.target, n.broker)
			}
			held := b.logCopies(s.Log)
			if to := b.emptiest(func(n *peer) int { return held[n.broker] }, allowed); to != nil {
				b.moveCopy(s, from, to.broker)
				b.Relieves = true
			}
		}
	}
}
