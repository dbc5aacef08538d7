// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"cmp"
	"fmt"
	"math"
	mathbits "math/bits"
	"slices"
	"strings"

	"margay.dev/cluster/internal/history"
)

// The search sweeps over a history's requests and responses in time order, tracking every state
// that the key may be in. It orders attempts lazily: at each response, it extends each state with
// the attempts in flight, in every order, up to the one that completed. An attempt is loose if it
// may never have been applied. These rules keep the states few:
//
//   - An attempt that does not change the state is applied at once, since any valid order that has
//     it later stays valid with it here. That covers nearly every read. (A later read may be the
//     one that observes an expiry, but the attempts after it can observe that themselves, since a
//     shard's time never decreases.)
//   - Versions increase, so of the writes with a known version only the next can follow. None can
//     follow while an attempt that saw a lower version is still unordered. A write with an unknown
//     version needs a free one.
//   - Of two paths to the same state, the one that used fewer loose attempts is at least as good,
//     since the rest can be left out. So is the one with looser bounds on a deadline or version.
//   - Attempts that differ only in their start time are used in start order.

const defaultSteps = 2_000_000

// config is one path by which the key reached a state.
type config struct {
	state  keyState
	done   bits
	length int // loose attempts applied since the last response
	dead   bool
	path   *path
}

// path is the order so far, linked from its end.
type path struct {
	before *path
	id     int
}

// bits has one bit for each slot of an attempt in flight.
type bits []uint64

func (b bits) has(slot int) bool { return b[slot/64]&(1<<(slot%64)) != 0 }
func (b bits) set(slot int)      { b[slot/64] |= 1 << (slot % 64) }
func (b bits) clear(slot int)    { b[slot/64] &^= 1 << (slot % 64) }

// sweep is one search.
type sweep struct {
	*model

	ops  []input
	twin []int // the previous attempt of the same kind, or -1
	slot []int
	// may marks the slots of loose attempts, which are never reused.
	may  bits
	most bounds
	less bool // the bounds pruned the search

	open    []int
	seen    []int // pending attempts that saw a version, by ascending version
	begun   []bool
	configs []*config
	longest *path // the longest order that reached a dead end
}

// moment is when an attempt began, or ended.
type moment struct {
	at    int
	id    int
	began bool
}

// bounds limit a search.
type bounds struct {
	run  int // most loose attempts between two responses
	ways int // most configs kept after a response
}

// order reports whether the attempts have a valid order and, if not, why. It may run out of steps.
func (m *model) order(ops []input) (good bool, why string) {
	budget := m.steps
	// A valid order usually needs few loose attempts, and often any will do, so tight bounds find
	// it sooner. Only an unpruned search can prove that there is none.
	for _, most := range []bounds{{2, 4}, {2, 16}, {4, 16}, {4, 128}, {math.MaxInt, math.MaxInt}} {
		m.steps = budget
		s := &sweep{model: m, ops: ops, most: most}
		failed := s.run()
		if failed < 0 {
			return true, ""
		}
		if why = s.explain(failed); !s.less && !m.spent() {
			break
		}
	}
	return false, why
}

// run returns the attempt that no order could reach, or -1.
func (s *sweep) run() int {
	moments := s.prepare()
	s.configs = []*config{{done: make(bits, len(s.may))}}
	for _, x := range moments {
		switch {
		case x.began:
			s.begun[x.id] = true
			s.open = append(s.open, x.id)
			for _, c := range s.configs {
				s.settle(c, x.id)
			}
		case !s.reach(x.id):
			return x.id
		}
	}
	return -1
}

// prepare lists the events, and gives each attempt a slot while it is in flight.
func (s *sweep) prepare() []moment {
	var all []moment
	for id, a := range s.ops {
		all = append(all, moment{a.began, id, true})
		if !a.loose() {
			end := a.ended
			if end == 0 || a.Outcome == history.Unknown {
				end = math.MaxInt // but its version shows that it was applied
			}
			all = append(all, moment{end, id, false})
		}
	}
	slices.SortStableFunc(all, func(x, y moment) int { return cmp.Compare(x.at, y.at) })
	s.slot = make([]int, len(s.ops))
	slots, free := 0, []int(nil)
	for _, x := range all {
		switch {
		case !x.began:
			free = append(free, s.slot[x.id])
		case len(free) > 0 && !s.ops[x.id].loose():
			s.slot[x.id], free = free[len(free)-1], free[:len(free)-1]
		default:
			s.slot[x.id] = slots
			slots++
		}
	}
	s.may = make(bits, slots/64+1)
	s.twin = make([]int, len(s.ops))
	s.begun = make([]bool, len(s.ops))
	last := map[kind]int{}
	for id, a := range s.ops {
		s.twin[id] = -1
		if a.sees() != 0 {
			s.seen = append(s.seen, id)
		}
		if !a.loose() {
			continue
		}
		s.may.set(s.slot[id])
		if k, ok := a.kind(); ok {
			if before, ok := last[k]; ok && s.ops[before].NotBefore <= a.NotBefore {
				s.twin[id] = before
			}
			last[k] = id
		}
	}
	slices.SortStableFunc(s.seen, func(x, y int) int { return cmp.Compare(s.ops[x].sees(), s.ops[y].sees()) })
	return all
}

// sees returns the version that the attempt observed, or 0.
func (a *input) sees() uint64 {
	switch {
	case a.denied():
		return *a.Have
	case a.Op == Get:
		return a.Version
	}
	return 0
}

// lost reports whether c has passed a version that an unordered attempt must still observe.
func (s *sweep) lost(c *config) bool {
	for _, id := range s.seen {
		if v := s.ops[id].sees(); v > c.state.version || (v == c.state.version && !c.state.floating) {
			return false
		}
		if !s.begun[id] || !c.done.has(s.slot[id]) {
			return true
		}
	}
	return false
}

// kind identifies attempts with the same effect.
type kind struct {
	op        Op
	value     string
	delta     int64
	keep, any bool
	version   uint64
}

// kind returns the attempt's kind, and false if it has a TTL: its effect then depends on its start.
func (a *input) kind() (kind, bool) {
	k := kind{op: a.Op, value: a.value, delta: a.Delta, keep: a.KeepTTL, any: a.If == nil}
	if a.If != nil {
		k.version = *a.If
	}
	return k, a.TTL == 0
}

// reach extends every config until the attempt is applied, and reports whether any gets there.
func (s *sweep) reach(id int) bool {
	var next, tried frontier
	todo := make([]*config, 0, len(s.configs))
	for _, c := range s.configs {
		c.length = 0
		switch {
		case c.done.has(s.slot[id]):
			s.add(&next, c)
		case s.add(&tried, c):
			todo = append(todo, c)
		}
	}
	for len(todo) > 0 && !s.spent() {
		c := todo[0]
		todo = todo[1:]
		if c.dead {
			continue
		}
		for _, after := range s.follow(c) {
			switch {
			case after.done.has(s.slot[id]):
				s.add(&next, after)
			case s.add(&tried, after):
				todo = append(todo, after)
			}
		}
	}
	answered := func(x int) bool { return x == id }
	s.open, s.seen = slices.DeleteFunc(s.open, answered), slices.DeleteFunc(s.seen, answered)
	if s.spent() {
		return false
	}
	if s.configs = next.all(); len(s.configs) == 0 {
		for _, c := range tried.all() {
			if c.path.length() >= s.longest.length() {
				s.longest = c.path
			}
		}
		return false
	}
	if len(s.configs) > s.most.ways {
		slices.SortStableFunc(s.configs, func(x, y *config) int { return cmp.Compare(s.used(x), s.used(y)) })
		s.configs, s.less = s.configs[:s.most.ways], true
	}
	for _, c := range s.configs {
		c.done.clear(s.slot[id])
	}
	return true
}

// used counts the loose attempts that c has applied.
func (s *sweep) used(c *config) (n int) {
	for i, may := range s.may {
		n += mathbits.OnesCount64(c.done[i] & may)
	}
	return n
}

// follow returns every config that extends c by one attempt.
func (s *sweep) follow(c *config) (longer []*config) {
	for _, id := range s.open {
		a := s.ops[id]
		loose := a.loose()
		if c.done.has(s.slot[id]) || (loose && s.twin[id] >= 0 && !c.done.has(s.slot[s.twin[id]])) {
			continue
		}
		if loose && c.length >= s.most.run {
			s.less = true
			continue
		}
		for _, state := range s.step(c.state, a) {
			after := &config{state: state, done: slices.Clone(c.done), length: c.length, path: &path{c.path, id}}
			after.done.set(s.slot[id])
			if loose {
				after.length++
			}
			for _, id := range s.open {
				s.settle(after, id)
			}
			if !s.lost(after) {
				longer = append(longer, after)
			}
		}
	}
	return longer
}

// settle applies an attempt at once if it does not change the state.
func (s *sweep) settle(c *config, id int) {
	a := s.ops[id]
	if c.done.has(s.slot[id]) || (a.writes() && !a.denied() && (a.Outcome != history.Acked || a.Version != 0)) {
		return
	}
	after := s.step(c.state, a)
	same := c.state
	if same.loose, same.chain = false, (chain{}); len(after) != 1 || after[0] != same {
		return
	}
	c.state = same
	c.done.set(s.slot[id])
	c.path = &path{c.path, id}
}

// frontier is a set of configs in which none covers another.
type frontier struct {
	of    map[group][]*config
	order []group // insertion order, so that results do not depend on map order
}

type group struct {
	rank  int
	there bool
	value string
}

func (f *frontier) all() (all []*config) {
	for _, g := range f.order {
		all = append(all, f.of[g]...)
	}
	return all
}

// add adds c to f, unless a config in f covers it.
func (s *sweep) add(f *frontier, c *config) bool {
	g := group{c.state.rank, c.state.there, c.state.value}
	if f.of == nil {
		f.of = map[group][]*config{}
	}
	have, ok := f.of[g]
	if !ok {
		f.order = append(f.order, g)
	}
	s.steps -= len(have) / 16 // 16 comparisons cost about one step
	if slices.ContainsFunc(have, func(x *config) bool { return s.covers(x, c) }) {
		return false
	}
	f.of[g] = append(slices.DeleteFunc(have, func(x *config) bool {
		x.dead = s.covers(c, x)
		return x.dead
	}), c)
	return true
}

// covers reports whether everything that can follow y can also follow x.
func (s *sweep) covers(x, y *config) bool {
	for i, may := range s.may {
		if x.done[i]&may&^y.done[i] != 0 || y.done[i]&^may&^x.done[i] != 0 {
			return false
		}
	}
	return x.state.covers(&y.state)
}

// covers reports whether everything that can follow t can also follow s. The values must be equal.
func (s *keyState) covers(t *keyState) bool {
	switch {
	case s.rank != t.rank || s.there != t.there || s.value != t.value || s.loose != t.loose || s.chain != t.chain:
		return false
	case s.version > t.version || (s.version == t.version && s.floating && !t.floating):
		return false
	case s.there:
		return (s.floating || (!t.floating && s.version == t.version)) && s.ends == t.ends && s.lo <= t.lo && s.hi >= t.hi
	case !t.lapsed:
		return true
	}
	return s.lapsed && s.old == t.old && (s.floating || (!t.floating && s.version == t.version)) &&
		s.lo <= t.lo && s.hi >= t.hi
}

func (p *path) length() (n int) {
	for ; p != nil; p = p.before {
		n++
	}
	return n
}

// explain describes the end of the longest order, and the attempts that cannot follow it.
func (s *sweep) explain(failed int) string {
	done := map[int]bool{}
	var last []string
	for p := s.longest; p != nil; p = p.before {
		if done[p.id] = true; len(last) < 5 {
			last = append(last, fmt.Sprintf(" [%s]", s.ops[p.id]))
		}
	}
	slices.Reverse(last)
	var b strings.Builder
	fmt.Fprintf(&b, "after%s none of these can follow: [%s]", strings.Join(last, ""), s.ops[failed])
	shown := 1
	for _, id := range s.open {
		if !done[id] && shown < 10 {
			fmt.Fprintf(&b, " [%s]", s.ops[id])
			shown++
		}
	}
	return b.String()
}
