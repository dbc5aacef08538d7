// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// filterModel is a queue whose groups are created, moved, refiltered and deleted at random, among failed
// writes, late scans, compactions and restarts. It works out each message's groups by itself.
type filterModel struct {
	*groupRig
	rng      *rand.Rand
	keys     [][]byte        // by offset
	released map[uint64]bool // messages that the queue was free to delete at some time
	groups   [3]*modelGroup  // nil if deleted
}

type modelGroup struct {
	name     string
	id       uint64
	resets   uint32
	cursor   uint64
	periods  []batch.FilterPeriod
	acked    map[uint64]bool
	reached  uint64 // offset after its highest delivery
	consumer *group.Consumer
}

func (g *modelGroup) selects(offset uint64, key []byte) (selected bool) {
	for _, p := range g.periods {
		if p.From <= offset {
			selected = p.Filter.Matches(key)
		}
	}
	return selected
}

func (m *filterModel) owes(g *modelGroup, offset uint64) bool {
	return offset >= g.cursor && !g.acked[offset] && g.selects(offset, m.keys[offset])
}

// release notes the messages that some group selects, and none is owed.
func (m *filterModel) release() {
	for offset, key := range m.keys {
		selected, owed := false, false
		for _, g := range m.groups {
			selected = selected || (g != nil && g.selects(uint64(offset), key))
			owed = owed || (g != nil && m.owes(g, uint64(offset)))
		}
		if selected && !owed {
			m.released[uint64(offset)] = true
		}
	}
}

func (m *filterModel) drawFilter() *batch.KeyFilter {
	filters := []*batch.KeyFilter{
		{},
		{Keys: []string{"a/1"}},
		{Keys: []string{"b/1", "c"}},
		{Prefixes: []string{"a"}},
		{Patterns: []string{"+/1"}},
		{Patterns: []string{"b/#", "b/1"}},
	}
	return filters[m.rng.IntN(len(filters))]
}

func (m *filterModel) pushSome() {
	var records []batch.Record
	for range 1 + m.rng.IntN(6) {
		key := [][]byte{nil, []byte("a/1"), []byte("a/2"), []byte("b/1"), []byte("c")}[m.rng.IntN(5)]
		records = append(records, batch.Record{Key: key, Value: make([]byte, 40)})
		m.keys = append(m.keys, key)
	}
	m.push(records...)
}

// try runs an event whose write may fail, and reports whether it was applied. Before a failure, a push that
// was written earlier may commit.
func (m *filterModel) try(ev Event, to string) bool {
	m.takeDeliveries()
	if m.rng.IntN(5) > 0 {
		m.step(ev)
		return m.got[to].Err == nil
	}
	builder := batch.NewBuilder(batch.Limits{})
	if err := builder.Add(batch.Record{Key: []byte("a/1"), Value: []byte("v")}); err != nil {
		m.t.Fatal(err)
	}
	b, err := builder.Build(0, 0, batch.None)
	if err != nil {
		m.t.Fatal(err)
	}
	m.c.Step(m.now, &Publish{Batch: b}, &m.eff)
	m.keys = append(m.keys, []byte("a/1"))
	m.written()
	length := m.c.log.length
	m.c.Step(m.now, ev, &m.eff)
	m.c.Step(m.now, Flushed{Length: length}, &m.eff)
	m.fail()
	m.step(Time{})
	return m.got[to].Err == nil
}

func (m *filterModel) tryCommand(x group.Command) bool {
	binary.LittleEndian.PutUint64(x.ID[:], m.rng.Uint64())
	x.To = "command"
	return m.try(&GroupCommand{x}, "command")
}

// entryOf returns a group's newest entry in the log.
func (m *filterModel) entryOf(g *modelGroup) (newest batch.Group) {
	for _, b := range m.log {
		entries, _ := b.Entries()
		for _, e := range entries {
			if e, ok := e.(batch.Group); ok && e.ID == g.id {
				newest = e
			}
		}
	}
	return newest
}

func (m *filterModel) drawCursor() uint64 { return []uint64{0, 0, group.CursorEnd}[m.rng.IntN(3)] }

// restarted notes that a group was created or moved.
func (m *filterModel) restarted(g *modelGroup, cursor uint64, filter batch.KeyFilter) {
	g.cursor = min(cursor, uint64(len(m.keys)))
	switch {
	case cursor == 0, g.periods == nil && filter.Len() == 0:
		g.periods = []batch.FilterPeriod{{Filter: filter}}
	case g.periods == nil:
		g.periods = []batch.FilterPeriod{{From: g.cursor, Filter: filter}}
	}
	g.acked, g.reached = map[uint64]bool{}, 0
}

func (m *filterModel) change(i int) {
	g, filter := m.groups[i], m.drawFilter()
	settings := settingsOf(func(s *batch.GroupSettings) { s.Filter, s.MaxAttempts = filter, 0 })
	cursor := m.drawCursor()
	switch n := m.rng.IntN(6); {
	case g == nil:
		g = &modelGroup{name: fmt.Sprint("g", i), id: m.rng.Uint64() | 1}
		if m.tryCommand(group.Command{Op: group.Create, Name: g.name, Group: g.id, Cursor: cursor, Settings: settings}) {
			m.groups[i] = g
			m.restarted(g, cursor, *filter)
		}
	case n == 0:
		if m.tryCommand(group.Command{Op: group.Delete, Name: g.name}) {
			m.groups[i] = nil
		}
	case n == 1:
		if m.tryCommand(group.Command{Op: group.Seek, Name: g.name, Cursor: cursor}) {
			g.resets++
			m.restarted(g, cursor, g.periods[len(g.periods)-1].Filter)
		}
	default:
		if m.tryCommand(group.Command{Op: group.Update, Name: g.name, Settings: settings}) && !filter.Equal(&g.periods[len(g.periods)-1].Filter) {
			from := m.entryOf(g).FilterFrom
			m.checkPosition(g, from)
			g.periods = append(g.periods, batch.FilterPeriod{From: from, Filter: *filter})
		}
	}
}

// checkPosition checks the offset from which a changed filter applies. The model knows only bounds for it,
// because it tracks neither claims nor which released messages still exist.
func (m *filterModel) checkPosition(g *modelGroup, from uint64) {
	end := uint64(len(m.keys))
	least, most := end, end
	for offset := end; offset > 0; offset-- {
		o := offset - 1
		if !m.owes(g, o) {
			continue
		}
		least = o
		if !m.released[o] && o >= max(g.reached, g.periods[len(g.periods)-1].From) {
			most = o
		}
	}
	if from < least || from > most {
		m.t.Fatalf("the new filter of %s applies from %d, want %d to %d: %+v", g.name, from, least, most, g)
	}
}

// takeDeliveries checks what was delivered, and drops it. It is redelivered when its claim expires.
func (m *filterModel) takeDeliveries() {
	for _, g := range m.groups {
		if g != nil {
			m.deliveredTo(g)
		}
	}
}

func (m *filterModel) deliveredTo(g *modelGroup) []group.Handed {
	list := m.take(g.consumer)
	for _, h := range list {
		g.reached = max(g.reached, h.Offset+1)
		if !m.owes(g, h.Offset) {
			m.t.Fatalf("%s got message %d of key %q: %+v", g.name, h.Offset, m.keys[h.Offset], g)
		}
	}
	return list
}

// consume settles a group's deliveries, and returns their number. With faults, it does not ack them all.
func (m *filterModel) consume(g *modelGroup, faults bool) int {
	if g.consumer == nil {
		g.consumer = native(group.Consumer{Credit: &unlimited{}})
		m.step(&JoinGroup{Group: g.name, Consumer: g.consumer, To: "join"})
	}
	list := m.deliveredTo(g)
	for _, h := range list {
		token := group.Token{Op: group.Ack, HandOut: h.HandOut, Offset: h.Offset}
		if faults && m.rng.IntN(8) == 0 {
			token.Op = group.Nack
		}
		ev := &Settle{List: []*group.Settlement{{Group: g.id, Resets: g.resets, Generation: m.cfg.Generation, Tokens: []group.Token{token}, To: "settle"}}}
		if faults && m.rng.IntN(10) == 0 {
			m.try(ev, "settle")
		} else {
			m.step(ev)
		}
		if a := m.got["settle"]; a.Err == nil && len(a.Failed) == 0 && token.Op == group.Ack {
			g.acked[h.Offset] = true
		}
	}
	return len(list)
}

func (m *filterModel) finishScans() {
	waiting := m.waiting
	m.waiting = nil
	m.scan(waiting)
}

func (m *filterModel) act() {
	i := m.rng.IntN(len(m.groups))
	switch g, n := m.groups[i], m.rng.IntN(40); {
	case n < 12:
		m.pushSome()
	case n < 16:
		m.change(i)
	case n < 26 && g != nil:
		m.consume(g, true)
	case n < 27 && g != nil && g.consumer != nil:
		m.step(&LeaveGroup{Consumer: g.consumer, Orderly: true})
		g.consumer = nil
	case n < 31:
		m.finishScans()
	case n < 33:
		m.slow = !m.slow
	case n < 39:
		m.now += compactionPause.Microseconds()
		m.step(Tick{Segments: m.segments()})
	default:
		m.open()
		m.waiting = nil
		for _, g := range m.groups {
			if g != nil {
				g.consumer = nil
			}
		}
		m.step(Time{})
	}
	m.takeDeliveries()
}

// drain acks all of a group's messages, and checks that it has missed none.
func (m *filterModel) drain(g *modelGroup) {
	for idle := 0; idle < 3; idle++ {
		m.finishScans()
		if m.consume(g, false) > 0 {
			idle = 0
			continue
		}
		m.now += group.SweepEvery
		m.step(Time{})
	}
	for offset := range uint64(len(m.keys)) {
		if m.owes(g, offset) && !m.released[offset] {
			m.t.Fatalf("%s missed message %d of key %q: %+v", g.name, offset, m.keys[offset], g)
		}
	}
}

// Q12, Q13, Q14
func TestFilteredGroupsGetExactlyTheirMessages(t *testing.T) {
	seeds := uint64(3000)
	if testing.Short() {
		seeds = 150
	}
	compacted := 0
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			cfg := Config{KeepUnsettled: true, SegmentBytes: 1 << 10, GroupLimits: group.Limits{Ranges: []int{0, 4, 16}[seed%3]}}
			m := &filterModel{groupRig: newFilterRig(t, cfg), rng: rand.New(rand.NewPCG(seed, 1)), released: map[uint64]bool{}}
			m.pushSome()
			for range 150 {
				m.act()
				m.release()
			}
			m.slow = false
			for _, g := range m.groups {
				if g != nil {
					m.drain(g)
				}
			}
			m.release()
			m.compact()
			compacted += min(rowsOf(&m.c.queue.places).Len(), 1)
			rest := &modelGroup{name: "rest", id: 2, periods: []batch.FilterPeriod{{}}, acked: map[uint64]bool{}}
			m.command(group.Command{Op: group.Create, Name: rest.name, Group: rest.id})
			m.drain(rest)
		})
	}
	if compacted == 0 {
		t.Error("no seed has relocated a message")
	}
}
