// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"cmp"
	"fmt"
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// balancer spreads the healthy shards over racks, relieves full disks, and then evens out, in this
// order: the copies of each log, all copies, the leaders of each log, and all leaders.
//
// It cannot oscillate. No move makes a shard's racks less even. Within a plan, a broker either gives
// or takes the load that is being evened out, and only across a difference of at least two. Every such
// move therefore lowers the sum of the squared loads, whichever of the other planned moves take place.
// Evening out all copies or all leaders never makes those of a log less even. Nor does it take a
// leader or the last copy out of a shard's leader rack, or fill a volume until it needs relief.
type balancer struct {
	*planner
	peers    []*peer
	peerOf   map[*broker]*peer
	maxLeads int    // a fair share, rounded up
	waiting  string // why no move may start yet
	logLeads map[logLeader]int
}

// logLeader identifies the leaderships that one broker has in one log.
type logLeader struct {
	log    batch.LogID
	broker *broker
}

// peer is a broker that takes part in a rebalance.
type peer struct {
	*broker
	led, followed []*shard // its shards that may move
	gave, took    bool
	held          int // copies of the log that is being spread
}

func (p *planner) rebalance() {
	b := &balancer{planner: p, peerOf: map[*broker]*peer{}}
	leads := 0
	for _, n := range p.brokers {
		switch {
		case n.Draining || n.Unfit || p.absent(n):
			continue
		case n.Down:
			return // its return would undo the moves
		case !n.Up || n.For < p.RebalanceAfter:
			b.waiting = fmt.Sprintf("%s has not been up for %v yet", n.ID, p.RebalanceAfter)
		}
		b.peerOf[n] = &peer{broker: n}
		b.peers, leads = append(b.peers, b.peerOf[n]), leads+n.leads
	}
	if len(b.peers) == 0 {
		return
	}
	b.maxLeads = (leads + len(b.peers) - 1) / len(b.peers)
	repairs := len(p.Pending)
	movable, changing := b.collect()
	b.spreadRacks(movable)
	b.relieve(movable)
	b.enterLeaderRacks(movable)
	if !b.spreadCopies(movable) { // or the totals would count moves that may not take place
		b.level(allCopies, func(from *peer) *peer { return b.shedCopy(from, allCopies) })
	}
	idle := func() bool { return !changing && len(p.Start) == 0 && len(p.Pending) == repairs }
	if idle() {
		b.leadFromLeaderRacks(movable)
	}
	if idle() {
		b.spreadLogs(movable)
	}
	if idle() {
		b.levelLeads(func(n *peer) int { return n.leads })
	}
	// A copy that lacks space is not pending, or the rebalance would never end. But it may fit once
	// the free space has settled.
	p.Balanced = idle() && b.waiting == "" && p.running == 0 && !p.freeSpaceStale
}

// collect returns the shards that may move. It also reports whether the rebalance is still moving
// copies or an election is open; leaders are compared only after that.
func (b *balancer) collect() (movable []*shard, changing bool) {
	for _, s := range b.shards {
		switch {
		case !s.hasMajority() || s.Damaged:
		case s.move != nil:
			changing = changing || (s.move.Reason == control.MoveRebalance && !slices.Equal(s.move.From, s.move.To))
		case s.leader == nil:
			changing = true
		case !s.planned && !s.Exempt:
			movable = append(movable, s)
			b.offer(s)
		}
	}
	return movable, changing
}

// offer lets the brokers that hold a shard give it up.
func (b *balancer) offer(s *shard) {
	for _, m := range s.target {
		if n := b.peerOf[m]; n != nil && m == s.leader {
			n.led = append(n.led, s)
		} else if n != nil {
			n.followed = append(n.followed, s)
		}
	}
}

// byLog groups shards by their log, in order of first appearance.
func byLog(shards []*shard) (logs [][]*shard) {
	index := map[batch.LogID]int{}
	for _, s := range shards {
		i, known := index[s.Log]
		if !known {
			i, index[s.Log], logs = len(logs), len(logs), append(logs, nil)
		}
		logs[i] = append(logs[i], s)
	}
	return logs
}

// spreadCopies evens out the copies of each log by itself, since one log may hold most of the data.
// It reports whether it has proposed a move.
func (b *balancer) spreadCopies(movable []*shard) bool {
	before := len(b.Start) + len(b.Pending)
	for _, shards := range byLog(movable) {
		held := b.logCopies(shards[0].Log)
		crowded := func(s *shard) bool {
			return slices.ContainsFunc(s.target, func(n *broker) bool { return held[n] > 1 })
		}
		if !slices.ContainsFunc(shards, crowded) { // saves a pass over all brokers for each small log
			continue
		}
		part := &balancer{planner: b.planner, peerOf: map[*broker]*peer{}, waiting: b.waiting, maxLeads: b.maxLeads}
		for _, n := range b.peers {
			part.peerOf[n.broker] = &peer{broker: n.broker, held: held[n.broker]}
			part.peers = append(part.peers, part.peerOf[n.broker])
		}
		// Among equals, the fullest broker gives first.
		slices.SortStableFunc(part.peers, func(x, y *peer) int { return y.copies - x.copies })
		for _, s := range shards {
			part.offer(s)
		}
		load := func(n *peer) int { return n.held }
		part.level(load, func(from *peer) *peer {
			to := part.shedCopy(from, load)
			if to != nil {
				from.held, to.held = from.held-1, to.held+1
			}
			return to
		})
	}
	return len(b.Start)+len(b.Pending) > before
}

// spreadRacks moves a copy out of a rack that has two more of a shard's copies than another.
func (b *balancer) spreadRacks(shards []*shard) {
	var racks []int
	for _, n := range b.peers {
		racks = append(racks, n.rack)
	}
	slices.Sort(racks)
	racks = slices.Compact(racks)
	for _, s := range shards {
		from := slices.MaxFunc(s.target, func(x, y *broker) int {
			return cmp.Or(inRack(s.target, x.rack)-inRack(s.target, y.rack), x.copies-y.copies)
		})
		crowd := inRack(s.target, from.rack)
		better := func(rack int) bool { return inRack(s.target, rack)+2 <= crowd }
		if crowd < 2 || !slices.ContainsFunc(racks, better) {
			continue
		}
		allowed := func(n *peer) bool {
			if n.RecentlyFull {
				return false
			}
			return better(n.rack) && s.fits(n.broker, b.MaxFill) && s.suits(n.broker) && !slices.Contains(s.target, n.broker)
		}
		if to := b.emptiest(allCopies, allowed); to != nil {
			b.moveCopy(s, from, to.broker)
		}
	}
}

// emptiest returns the allowed broker with the lowest load, or nil. Ties go to the one with the fewest
// copies.
func (b *balancer) emptiest(load func(*peer) int, allowed func(*peer) bool) (best *peer) {
	var least int
	for _, n := range b.peers {
		l := load(n)
		if (best == nil || l < least || (l == least && n.copies < best.copies)) && allowed(n) {
			best, least = n, l
		}
	}
	return best
}

// level repeatedly lets the most loaded broker shed one unit, until none can. The function shed
// returns the broker that took it, or nil.
func (b *balancer) level(load func(*peer) int, shed func(*peer) *peer) {
	queue := slices.SortedStableFunc(slices.Values(b.peers), func(x, y *peer) int { return load(y) - load(x) })
	for len(queue) > 0 {
		// The brokers at the front share the highest load. Each sheds one unit or leaves the queue.
		top := load(queue[0])
		queue = slices.DeleteFunc(queue, func(from *peer) bool {
			if from.took || load(from) < top {
				return from.took
			}
			from.led, from.followed = skipPlanned(from.led), skipPlanned(from.followed)
			to := shed(from)
			if to != nil {
				from.gave, to.took = true, true
			}
			return to == nil
		})
	}
}

func skipPlanned(shards []*shard) []*shard {
	for len(shards) > 0 && shards[0].planned {
		shards = shards[1:]
	}
	return shards
}

func allCopies(n *peer) int { return n.copies }

// shedCopy moves a copy to a broker whose load is lower by two or more, and which holds less of its log.
func (b *balancer) shedCopy(from *peer, load func(*peer) int) *peer {
	var tried []*peer
	closed := make([]bool, b.racks) // racks that none of the shards may enter
	for len(from.led)+len(from.followed) > 0 {
		to := b.emptiest(load, func(n *peer) bool {
			return load(n)+2 <= load(from) && !n.gave && !closed[n.rack] && !slices.Contains(tried, n)
		})
		if to == nil {
			break
		}
		tried, closed[to.rack] = append(tried, to), true
		fits := func(s *shard) bool {
			if s.planned || !s.keepsRacksEven(from.broker, to.broker) || s.leavesLeaderRack(from.broker, to.broker) {
				return false
			}
			closed[to.rack] = false
			if !b.hasSpace(s, to.broker) {
				return false
			}
			held := b.logCopies(s.Log)
			return s.suits(to.broker) && !slices.Contains(s.target, to.broker) && held[to.broker] < held[from.broker]
		}
		// A leader's copy takes the leadership along, which can save a second move.
		lists := [][]*shard{from.followed, from.led}
		if from.leads > b.maxLeads && to.leads < b.maxLeads {
			slices.Reverse(lists)
		}
		for _, shards := range lists {
			if i := slices.IndexFunc(shards, fits); i >= 0 {
				b.moveCopy(shards[i], from.broker, to.broker)
				return to
			}
		}
	}
	return nil
}

// keepsRacksEven reports whether moving a copy leaves the shard's racks at least as even.
func (s *shard) keepsRacksEven(from, to *broker) bool {
	return to.rack == from.rack || inRack(s.target, to.rack) < inRack(s.target, from.rack)
}

func (b *balancer) moveCopy(s *shard, from, to *broker) {
	set := slices.Clone(s.target)
	set[slices.Index(set, from)] = to
	var leader *broker
	if s.leader == from {
		leader = to
	}
	b.propose(s, set, leader, control.MoveRebalance, b.waiting)
}

// spreadLogs evens out the leaders of each log by itself, since one log may carry most of the traffic.
func (b *balancer) spreadLogs(movable []*shard) {
	b.logLeads = map[logLeader]int{}
	for _, s := range b.shards {
		b.logLeads[logLeader{s.Log, cmp.Or(b.nextLeader(s), s.leader)}]++
	}
	for _, shards := range byLog(movable) {
		b.within(shards).levelLeads(func(n *peer) int { return b.logLeads[logLeader{shards[0].Log, n.broker}] })
	}
}

// within returns a balancer that moves only the given shards, among the brokers that hold them.
func (b *balancer) within(shards []*shard) *balancer {
	part := &balancer{planner: b.planner, peerOf: map[*broker]*peer{}, waiting: b.waiting, logLeads: b.logLeads}
	for _, s := range shards {
		for _, m := range s.target {
			if b.peerOf[m] == nil {
				continue
			}
			if part.peerOf[m] == nil {
				part.peerOf[m] = &peer{broker: m}
				part.peers = append(part.peers, part.peerOf[m])
			}
			if n := part.peerOf[m]; m == s.leader {
				n.led = append(n.led, s)
			}
		}
	}
	slices.SortFunc(part.peers, func(x, y *peer) int { return cmp.Or(y.leads-x.leads, cmp.Compare(x.ID, y.ID)) })
	return part
}

// levelLeads evens out a count of leaderships. Ties go to the broker that leads the fewest shards.
func (b *balancer) levelLeads(load func(*peer) int) {
	compare := func(x, y *peer) int { return cmp.Or(load(x)-load(y), x.leads-y.leads) }
	b.level(load, func(from *peer) (to *peer) {
		least := slices.MinFunc(b.peers, compare)
		var best *shard
		for _, s := range from.led {
			for _, m := range s.target {
				n := b.peerOf[m]
				if s.planned || n == nil || n.gave || load(n)+2 > load(from) || (to != nil && compare(n, to) >= 0) {
					continue
				}
				if s.inLeaderRack(from.broker) && !s.inLeaderRack(m) {
					continue
				}
				if s.suits(m) && b.logLeads[logLeader{s.Log, m}] < b.logLeads[logLeader{s.Log, from.broker}] {
					best, to = s, n
				}
			}
			if to != nil && compare(to, least) == 0 {
				break
			}
		}
		if to != nil {
			b.logLeads[logLeader{best.Log, from.broker}]--
			b.logLeads[logLeader{best.Log, to.broker}]++
			b.propose(best, best.target, to.broker, control.MoveRebalance, b.waiting)
		}
		return to
	})
}

// inLeaderRack reports whether a broker is in the rack that should lead the shard.
func (s *shard) inLeaderRack(b *broker) bool { return s.LeaderRack != "" && b.Rack == s.LeaderRack }

// leavesLeaderRack reports whether moving a copy would leave that rack without one.
func (s *shard) leavesLeaderRack(from, to *broker) bool {
	return s.inLeaderRack(from) && !s.inLeaderRack(to) && inRack(s.target, from.rack) == 1
}

// enterLeaderRacks moves a copy into each shard's leader rack if that has none. This happens only with
// fewer replicas than racks, and so makes no shard's racks less even.
func (b *balancer) enterLeaderRacks(movable []*shard) {
	for _, s := range movable {
		if s.planned || s.LeaderRack == "" || slices.ContainsFunc(s.target, s.inLeaderRack) {
			continue
		}
		allowed := func(n *peer) bool { return s.inLeaderRack(n.broker) && s.suits(n.broker) && b.hasSpace(s, n.broker) }
		held := b.logCopies(s.Log)
		if to := b.emptiest(func(n *peer) int { return held[n.broker] }, allowed); to != nil {
			b.moveCopy(s, s.leader, to.broker)
		}
	}
}

// leadFromLeaderRacks gives each shard that is led from outside its leader rack to a member inside.
func (b *balancer) leadFromLeaderRacks(movable []*shard) {
	for _, s := range movable {
		if s.LeaderRack == "" || s.inLeaderRack(s.leader) {
			continue
		}
		candidates := slices.DeleteFunc(slices.Clone(s.target), func(m *broker) bool {
			return !s.inLeaderRack(m) || b.peerOf[m] == nil || !s.suits(m)
		})
		if len(candidates) > 0 {
			to := slices.MinFunc(candidates, func(x, y *broker) int { return cmp.Compare(x.leads, y.leads) })
			b.propose(s, s.target, to, control.MoveRebalance, b.waiting)
		}
	}
}
