// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// idleFor lets time pass, with a step at each of the core's timers.
func (r *groupRig) idleFor(d time.Duration) {
	end := r.now + d.Microseconds()
	for r.step(Time{}); r.now < end; r.step(Time{}) {
		r.now = end
		if at := r.c.Next(); at != 0 && at < end {
			r.now = at
		}
	}
}

func (r *groupRig) wantCounts(ready, delayed uint64) {
	r.t.Helper()
	if i := r.info(); i.Ready != ready || i.Delayed != delayed || !i.Exact {
		r.t.Fatalf("got %d ready and %d delayed, exact: %t; want exactly %d and %d", i.Ready, i.Delayed, i.Exact, ready, delayed)
	}
}

// pushDelayed pushes n messages, of which no two are due at the same time.
func (r *groupRig) pushDelayed(n int, key string, delay time.Duration) {
	var records []batch.Record
	for i := range n {
		records = append(records, batch.Record{Key: []byte(key), Delay: delay + time.Duration(i)*time.Microsecond})
		if len(records) == 1000 || i == n-1 {
			r.push(records...)
			records = nil
		}
	}
}

func numberedID(n int) (id [16]byte) {
	binary.BigEndian.PutUint64(id[8:], uint64(n)+1)
	return id
}

func TestDelayedMessagesAreCountedWithoutAConsumer(t *testing.T) {
	for name, settings := range map[string]func(*batch.GroupSettings){"plain": nil, "filtered": matching("mail")} {
		for _, queue := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " queue=", queue), func(t *testing.T) {
				r := newFilterRig(t, Config{KeepUnsettled: queue})
				r.create(settings)
				r.pushDelayed(50, "mail", 24*time.Hour)
				r.wantCounts(0, 50)
				r.command(group.Command{Op: group.Pause, Name: "g"})
				r.wantCounts(0, 50)

				r.open()
				if i := r.info(); i.Exact || i.Ready != 50 {
					t.Errorf("before the new leader has counted: %+v", i)
				}
				r.idleFor(2 * time.Second)
				r.wantCounts(0, 50)
				r.idleFor(24*time.Hour - 3*time.Second)
				r.wantCounts(0, 50)
				r.idleFor(2 * time.Second)
				r.wantCounts(50, 0)
			})
		}
	}
}

func TestWaitingRetryIsCountedWithoutAConsumer(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true})
	r.create(func(s *batch.GroupSettings) { s.Backoff = []uint64{uint64(time.Hour.Microseconds())} })
	r.push(batch.Record{}, batch.Record{Delay: 24 * time.Hour})
	c := r.join()
	r.settle(group.Nack, r.wantOffsets(c, 0)[0])
	r.step(&LeaveGroup{Consumer: c, Orderly: true})
	r.wantCounts(0, 2)
	r.idleFor(2 * time.Hour)
	r.wantCounts(1, 1)
}

func TestExpiredMessagesAreMarkedUntilTheyAreSettled(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true})
	r.create(nil)
	r.push(batch.Record{}, batch.Record{TTL: 5 * time.Second}, batch.Record{TTL: 90 * time.Second})
	r.wantCounts(3, 0)
	for _, left := range []uint64{2, 1} {
		r.idleFor(35 * time.Second)
		if i := r.info(); i.Exact || i.Ready != left+1 {
			t.Fatalf("a message has expired: %+v", i)
		}
		r.idleFor(27 * time.Second)
		r.wantCounts(left, 0)
	}
}

func TestMillionDelayedMessagesAreReadOnceForAllGroups(t *testing.T) {
	const messages, groups = 1_000_000, 10_000
	memory := group.NewBudget(256 << 20)
	r := newGroupRig(t, Config{KeepUnsettled: true, GroupMemory: memory})
	r.create(nil)
	for i := 1; i < groups; i++ {
		r.command(group.Command{ID: numberedID(i), Op: group.Create, Name: fmt.Sprint("idle", i), Group: uint64(100 + i)})
	}
	r.pushDelayed(messages, "mail", 24*time.Hour)
	r.c.Close()
	r.open()
	r.slow = true
	r.idleFor(2 * time.Second)
	if len(r.waiting) != 1 {
		t.Fatalf("%d scans for one count", len(r.waiting))
	}
	r.scan(r.waiting)
	for range 3 {
		r.idleFor(15 * time.Second)
		for _, i := range r.c.GroupInfos() {
			if i.Ready != 0 || i.Delayed != messages || !i.Exact {
				t.Fatalf("got %+v", i)
			}
		}
	}
	if len(r.waiting) != 1 || memory.Used() > 32*messages {
		t.Errorf("the counts have cost %d scans and %d bytes", len(r.waiting), memory.Used())
	}
	r.c.Close()
	if memory.Used() != 0 {
		t.Errorf("a closed shard uses %d bytes", memory.Used())
	}
}

func TestDelayedMessagesBeyondTheMemoryCountAsReady(t *testing.T) {
	const budget = 256 << 10
	memory := group.NewBudget(budget)
	r := newGroupRig(t, Config{KeepUnsettled: true, GroupMemory: memory})
	r.create(nil)
	r.pushDelayed(5000, "soon", time.Hour)
	r.pushDelayed(1000, "late", 24*time.Hour)
	r.idleFor(10 * time.Minute)
	if i := r.info(); i.Exact || i.Ready == 0 || i.Delayed == 0 || i.Ready+i.Delayed != 6000 || memory.Used() > budget/4 {
		t.Fatalf("%d bytes in use: %+v", memory.Used(), i)
	}
	r.idleFor(time.Hour)
	r.wantCounts(5000, 1000)
}

// figuresModel checks the counts of a group against the state of each of its messages.
type figuresModel struct {
	*groupRig
	rng      *rand.Rand
	messages []group.Message // by offset
	commands int
}

func TestCountsAgreeWithTheMessages(t *testing.T) {
	for seed := range uint64(40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rig := newFilterRig(t, Config{KeepUnsettled: seed%4 != 0, SegmentBytes: 4096})
			m := &figuresModel{groupRig: rig, rng: rand.New(rand.NewPCG(seed, 1))}
			if seed%3 == 0 {
				m.create(matching("a"))
			} else {
				m.create(nil)
			}
			for range 100 {
				m.act()
				m.check()
			}
			m.idleFor(2 * time.Second)
			if i := m.check(); !i.Exact {
				t.Errorf("the counts stay estimates: %+v", i)
			}
		})
	}
}

func (m *figuresModel) act() {
	switch m.rng.IntN(12) {
	case 0:
		m.open()
	case 1:
		m.compact()
	case 2:
		m.try(group.Command{Op: group.Seek, Cursor: m.rng.Uint64N(uint64(len(m.messages)) + 1)})
	case 3:
		m.try(group.Command{Op: group.Cancel, Offsets: []uint64{m.rng.Uint64N(uint64(len(m.messages)) + 1)}})
	case 4:
		if len(m.messages) > 0 {
			one := m.messages[m.rng.IntN(len(m.messages))]
			m.try(group.Command{Op: group.Reschedule, Messages: []group.Message{one}, At: m.now + m.rng.Int64N(600_000_000)})
		}
	case 5, 6:
		m.work()
	case 7, 8:
		m.idleFor(time.Duration(m.rng.IntN(100)) * time.Second)
	default:
		m.pushSome()
	}
}

// try sends a command that may be refused.
func (m *figuresModel) try(x group.Command) {
	m.commands++
	x.ID, x.Name = numberedID(m.commands), "g"
	m.step(&GroupCommand{x})
}

func (m *figuresModel) pushSome() {
	records := make([]batch.Record, 1+m.rng.IntN(6))
	for i := range records {
		records[i] = large([]string{"a", "b"}[m.rng.IntN(2)])
		records[i].Delay = []time.Duration{0, 0, 0, time.Minute, time.Hour}[m.rng.IntN(5)]
		due := m.now + records[i].Delay.Microseconds()
		m.messages = append(m.messages, group.Message{Offset: uint64(len(m.messages)), AppendTime: m.now, Due: due})
	}
	m.push(records...)
}

// work lets a consumer settle what it gets, and leave.
func (m *figuresModel) work() {
	c := m.join()
	m.check()
	resets := m.info().Resets
	for _, h := range m.take(c) {
		token := group.Token{Op: []group.Op{group.Ack, group.Ack, group.Ack, group.Nack}[m.rng.IntN(4)], HandOut: h.HandOut, Offset: h.Offset}
		m.step(&Settle{List: []*group.Settlement{{Group: 7, Resets: resets, Generation: m.cfg.Generation, Tokens: []group.Token{token}}}})
	}
	m.step(&LeaveGroup{Consumer: c, Orderly: true})
}

func (m *figuresModel) check() group.Info {
	m.t.Helper()
	var ready, delayed uint64
	m.step(Time{}) // a new leader routes in its first turn, which would come between the two views
	m.step(&Inspect{Look: func(v *group.View) {
		for _, x := range m.messages {
			switch s, _ := v.StateOf("g", x.Offset); {
			case s.State == group.StateDelayed, s.State == group.StateReady && x.Due > m.now && !m.parked(x.Offset):
				delayed++
			case s.State == group.StateReady:
				ready++
			}
		}
	}})
	i := m.info()
	if i.Ready < ready || i.Ready+i.Delayed != ready+delayed || (i.Exact && i.Ready != ready) {
		m.t.Fatalf("want %d ready and %d delayed, got %+v", ready, delayed, i)
	}
	return i
}

// parked reports whether a due time of the group replaces the message's own delay.
func (m *figuresModel) parked(offset uint64) bool {
	for _, e := range m.c.queue.groups.Entries() {
		if a, ok := e.(batch.Attempt); ok && a.Offset == offset {
			return true
		}
	}
	return false
}
