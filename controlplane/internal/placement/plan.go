// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
)

// Policy sets when shards move, and how many at once.
type Policy struct {
	// HealAfter is how long a broker may be down, or its disk full, before its copies are rebuilt
	// elsewhere. Zero means never.
	HealAfter time.Duration
	// RebalanceAfter is how long all brokers must have been up before a rebalance starts.
	RebalanceAfter time.Duration
	// MaxMoves bounds the moves in which one broker sends or receives a copy or a leadership.
	MaxMoves int
	// MaxFill is the percentage of a volume's capacity that automatic moves may fill. Zero selects
	// [DefaultMaxFill].
	MaxFill int
}

// Absent reports whether a broker has been down for too long.
func (p Policy) Absent(b Broker) bool { return b.Down && p.Overdue(b.For) }

// Overdue reports whether a broker that has taken no writes for d should lose its copies.
func (p Policy) Overdue(d time.Duration) bool { return p.HealAfter > 0 && d >= p.HealAfter }

// retargetAfter is how long a broker may be down before a copy that it has yet to receive goes to
// another one. It allows for a restart.
const retargetAfter = 10 * time.Second

// Broker is a registered broker. It may be neither up nor down, for example if it is cut off from
// the control plane only.
type Broker struct {
	ID, Rack        string
	Up, Down        bool
	For             time.Duration // how long it has been up or down
	Unfit, Draining bool
	WrongClock      bool // it is unfit only because of its clock, which does no harm to a copy
	// LacksStore means that it gets a tiered shard only if no other broker can take it. With LostStore, it
	// should not keep leading one either.
	LacksStore, LostStore bool

	// Free is the disk space above the broker's reserve. Without FreeKnown, every copy fits.
	Free      int64
	FreeKnown bool
	// Arrived and Left are the bytes of the copies that were completed or deleted too recently for
	// Free to show it.
	Arrived, Left int64
	Volume        string // equal for brokers that share a file system; empty if unknown
	Resting       bool   // a move has recently filled its disk, so it takes no copies

	FullFor time.Duration // how long it has been unfit with a full disk; zero if it has space
	// RecentlyFull means that FullFor was [Policy.Overdue] not long ago. An automatic rebalance gives
	// the broker no copies, which the next heal might take away again.
	RecentlyFull bool
}

// Shard is a shard and the number of copies that it should have.
type Shard struct {
	brokerapi.Assignment
	Replicas int
	Exempt   bool // a rebalance leaves it in place
	Damaged  bool // it has one copy, which cannot be read in full
	Tiered   bool

	Bytes      int64  // size of one copy
	Unmeasured bool   // the size is unknown, and Bytes is zero
	InMemory   bool   // its copies need no disk space
	LeaderRack string // rack that should lead it; empty for any
}

// OnlyCopyDamaged is the reason why a shard with [Shard.Damaged] does not move.
const OnlyCopyDamaged = "the only copy is damaged; repair it if it is closed, then trim the damaged part"

// Cluster is the input of [Plan]. The order of its brokers and shards does not affect the result.
type Cluster struct {
	Policy
	Brokers   []Broker
	Shards    []Shard
	Rebalance bool // a rebalance is due
	Requested bool // an operator has asked for that rebalance
}

// Goal is a move that a shard needs.
type Goal struct {
	Shard          brokerapi.Assignment
	To             []string
	Leader, Reason string
	Waiting        string // why it cannot start yet
}

// Result is the output of [Plan].
type Result struct {
	// Start lists the moves to start now, including new goals for running moves.
	Start   []Goal
	Pending []Goal
	// Balanced reports that the rebalance is complete.
	Balanced bool
	// Overfull lists, in order, the brokers whose volumes are above [Policy.MaxFill]. Relieves reports
	// that the rebalance moves a copy off one.
	Overfull []string
	Relieves bool
	// Filled lists the destinations that Start takes out of running moves, for lack of space.
	Filled   []string
	Shortage Shortage
}

// Plan returns the moves that a cluster needs: repairs first, and then the rebalance. Running moves
// count as finished when loads are compared. The caller can therefore plan again at any time, and
// needs no memory of earlier plans.
func Plan(c Cluster) Result {
	p := newPlanner(c)
	p.repair()
	p.reachStore()
	if c.Rebalance {
		p.rebalance()
	}
	return p.Result
}

// Admit returns why a move that was chosen elsewhere cannot start now, or "".
func Admit(c Cluster, g Goal) string {
	p := newPlanner(c)
	s := p.newShard(Shard{Assignment: g.Shard})
	return cmp.Or(s.stalled(), p.limit(s.parties(p.lookup(g.To), p.byID[g.Leader])...))
}

type planner struct {
	Policy
	Result
	brokers []*broker // in order of name
	byID    map[string]*broker
	racks   int
	shards  []*shard
	running int // moves that can make progress

	freeSpaceStale bool // a broker's free space is about to change, or to show a change
	holdsTiered    bool // tiered shards take disk space

	copiesByLog map[batch.LogID]map[*broker]int // see [planner.logCopies]
}

// logCopies returns a log's copies on each broker, once all running and planned moves have ended. It
// counts them on first use, because most plans have nothing to do.
func (p *planner) logCopies(log batch.LogID) map[*broker]int {
	if p.copiesByLog == nil {
		p.copiesByLog = map[batch.LogID]map[*broker]int{}
		for _, s := range p.shards {
			if p.copiesByLog[s.Log] == nil {
				p.copiesByLog[s.Log] = map[*broker]int{}
			}
			for _, b := range s.target {
				p.copiesByLog[s.Log][b]++
			}
		}
	}
	return p.copiesByLog[log]
}

type broker struct {
	Broker
	rack          int // index; a broker without a rack has its own
	removed       bool
	volume        *volume
	copies, leads int // once all running and planned moves have ended
	moves         int // moves that count against the limit
	planned       int // repairs of shards that it leads
}

// canHold reports whether the broker can take a copy, though it may be unfit to lead.
func (b *broker) canHold() bool { return b.Up && (!b.Unfit || b.WrongClock) && !b.Draining }

func (b *broker) usable() bool { return b.Up && !b.Unfit && !b.Draining }

type shard struct {
	Shard
	order   uint64
	move    *brokerapi.Move
	members int
	intact  []*broker // members that have their copy
	target  []*broker // members once the running move has ended
	leader  *broker   // nil if there is none
	planned bool
}

func newPlanner(c Cluster) *planner {
	p := &planner{Policy: c.Policy, byID: make(map[string]*broker, len(c.Brokers))}
	p.MaxFill = cmp.Or(p.MaxFill, DefaultMaxFill)
	racks := map[string]int{}
	for _, b := range slices.SortedFunc(slices.Values(c.Brokers), func(x, y Broker) int { return cmp.Compare(x.ID, y.ID) }) {
		if _, known := racks[b.Rack]; !known || b.Rack == "" {
			racks[b.Rack] = p.racks
			p.racks++
		}
		if c.Requested { // the operator may know that the disk has been mended
			b.RecentlyFull = false
		}
		p.byID[b.ID] = &broker{Broker: b, rack: racks[b.Rack]}
		p.brokers = append(p.brokers, p.byID[b.ID])
	}
	for _, in := range c.Shards {
		s := p.newShard(in)
		p.shards = append(p.shards, s)
		addCopies(s.target, 1)
		if b := cmp.Or(p.nextLeader(s), s.leader); b != nil {
			b.leads++
		}
		if s.move != nil && s.hasMajority() && !s.Damaged {
			p.occupy(s.parties(s.target, p.nextLeader(s)))
		}
	}
	p.openAccounts()
	// A pseudo-random order spreads the moves over all logs.
	slices.SortFunc(p.shards, func(x, y *shard) int { return cmp.Compare(x.order, y.order) })
	return p
}

func (p *planner) newShard(in Shard) *shard {
	seed := mix(binary.BigEndian.Uint64(in.Log[:8])) ^ binary.BigEndian.Uint64(in.Log[8:])
	s := &shard{Shard: in, order: mix(mix(seed) + uint64(in.Shard)), leader: p.byID[in.Leader]}
	r := Set(in.Assignment)
	s.move, s.members, s.target = r.Move, len(r.Members), p.lookup(r.Members)
	if s.intact = s.target; len(r.Lost) > 0 {
		s.intact = slices.DeleteFunc(slices.Clone(s.target), func(b *broker) bool { return !r.Counts(b.ID) })
	}
	if s.move != nil {
		s.target = p.lookup(s.move.To)
	}
	return s
}

// Set returns a shard's replica set, also if it has only one copy or has lost that one. The caller
// must not modify the result.
func Set(a brokerapi.Assignment) *brokerapi.Replication {
	switch {
	case a.Replication != nil:
		return a.Replication
	case a.Leader == "":
		return &brokerapi.Replication{}
	}
	return &brokerapi.Replication{Members: []string{a.Leader}}
}

func (p *planner) lookup(ids []string) []*broker {
	set := make([]*broker, len(ids))
	for i, id := range ids {
		if set[i] = p.byID[id]; set[i] == nil {
			set[i] = &broker{ID: id, removed: true, volume: &volume{}}
		}
	}
	return set
}

// nextLeader returns the leader that the shard's running move asks for, or nil.
func (p *planner) nextLeader(s *shard) *broker {
	if s.move == nil {
		return nil
	}
	return p.byID[s.move.Leader]
}

// absent reports whether a broker's copies should be given up.
func (p *planner) absent(b *broker) bool { return b.removed || p.Absent(b.Broker) }

// starved reports whether a full disk has kept writes from the shard's copy on b for too long.
func (p *planner) starved(s *shard, b *broker) bool { return !s.InMemory && p.Overdue(b.FullFor) }

func (s *shard) liveCopies() (n int) {
	for _, b := range s.intact {
		if b.Up {
			n++
		}
	}
	return n
}

func (s *shard) hasMajority() bool { return s.liveCopies() > s.members/2 }

// stalled returns why no move of the shard could make progress, or "".
func (s *shard) stalled() string {
	switch {
	case len(s.intact) <= s.members/2:
		return "too many copies are lost; see `margay shard promote`"
	case !s.hasMajority():
		return "no majority of the replicas is up"
	case s.Damaged:
		return OnlyCopyDamaged
	case s.leader == nil || !s.leader.Up:
		return "the shard has no live leader"
	}
	return ""
}

// parties returns the brokers whose limit a move counts against. A destination that is down or has
// a full disk must not hold up the sender's other moves.
func (s *shard) parties(to []*broker, leader *broker) (parties []*broker) {
	for _, b := range to {
		if b != s.leader && (b == leader || !slices.Contains(s.intact, b)) {
			parties = append(parties, b)
		}
	}
	if s.leader != nil && (len(parties) == 0 || slices.ContainsFunc(parties, (*broker).usable)) {
		parties = append(parties, s.leader)
	}
	return parties
}

// limit returns why the brokers cannot take part in another move, or "".
func (p *planner) limit(parties ...*broker) string {
	for _, b := range parties {
		if b.moves >= p.MaxMoves {
			return fmt.Sprintf("%s is at its limit of concurrent moves (%d)", b.ID, p.MaxMoves)
		}
	}
	return ""
}

func (p *planner) occupy(parties []*broker) {
	p.running++
	for _, b := range parties {
		b.moves++
	}
}

// propose counts a move into the brokers' loads. It starts the move, unless waiting is set or a
// broker is at a limit. The leader may be nil.
func (p *planner) propose(s *shard, to []*broker, leader *broker, reason, waiting string) {
	s.book(to)
	addCopies(s.target, -1)
	addCopies(to, 1)
	held := p.logCopies(s.Log)
	for _, b := range s.target {
		held[b]--
	}
	for _, b := range to {
		held[b]++
	}
	g := Goal{Shard: s.Assignment, Reason: reason}
	if leader != nil {
		cmp.Or(p.nextLeader(s), s.leader).leads--
		leader.leads++
		g.Leader = leader.ID
	}
	parties := s.parties(to, leader)
	if s.move != nil {
		counted := s.parties(s.target, p.nextLeader(s))
		parties = slices.DeleteFunc(parties, func(b *broker) bool { return slices.Contains(counted, b) })
	}
	waiting = cmp.Or(waiting, p.limit(parties...))
	if waiting == "" {
		waiting = s.admitUnsized(to)
	}
	if waiting != "" {
		p.postpone(s, reason, waiting)
		return
	}
	g.To = names(to)
	p.occupy(parties)
	s.planned, p.Start = true, append(p.Start, g)
}

func (p *planner) postpone(s *shard, reason, waiting string) {
	if s.planned = true; s.move == nil {
		p.Pending = append(p.Pending, Goal{Shard: s.Assignment, Reason: reason, Waiting: waiting})
	}
}

func names(set []*broker) (ids []string) {
	for _, b := range set {
		ids = append(ids, b.ID)
	}
	return ids
}

func addCopies(set []*broker, n int) {
	for _, b := range set {
		b.copies += n
	}
}

func inRack(set []*broker, rack int) (n int) {
	for _, b := range set {
		if b.rack == rack {
			n++
		}
	}
	return n
}
