// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"encoding/binary"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/cluster/internal/history"
	historyqueue "margay.dev/cluster/internal/history/queue"
	"margay.dev/wire/batch"
)

// operator creates the groups of a queue and sends them commands. It retries each until it has a
// result.
type operator struct {
	caller
	ledger *ledger
	todo   []*pendingCommand
	paused map[string]bool
}

// pendingCommand is a command whose result is not yet known.
type pendingCommand struct {
	group    *groupPlan
	command  group.Command
	order    historyqueue.Order
	id       historyqueue.CommandID
	recorded bool // added to the history
}

func newOperator(w *world, l *logPlan) *operator {
	s := &operator{w: w, plan: l, ledger: w.ledgerOf(host.Ref{Log: l.ID}), paused: map[string]bool{}}
	for i := range l.groups {
		g := &l.groups[i]
		settings := g.settings
		s.add(g, historyqueue.Restart, group.Command{Op: group.Create, Name: g.name, Group: w.rng.Uint64() | 1, Settings: &settings})
	}
	return s
}

func (s *operator) String() string { return "operator of " + s.plan.Name }

func (s *operator) start() { s.w.after(s.w.between(0, 20*time.Millisecond), "operator", s.step) }

func (s *operator) done() bool { return len(s.todo) == 0 && len(s.paused) == 0 }

func (s *operator) add(g *groupPlan, o historyqueue.Order, x group.Command) {
	binary.LittleEndian.PutUint64(x.ID[:], s.w.rng.Uint64())
	binary.LittleEndian.PutUint64(x.ID[8:], s.w.rng.Uint64())
	s.todo = append(s.todo, &pendingCommand{group: g, command: x, order: o})
}

func (s *operator) step() {
	if s.w.calm && s.done() {
		return
	}
	pause := s.w.pace(60 * time.Millisecond)
	if len(s.todo) > 0 {
		pause = min(pause, 60*time.Millisecond)
	}
	s.w.after(pause, "operator", s.step)
	switch {
	case len(s.todo) > 0:
	case len(s.paused) > 0 && (s.w.calm || s.w.chance(4)):
		for i := range s.plan.groups {
			if g := &s.plan.groups[i]; s.paused[g.name] {
				s.add(g, historyqueue.Resume, group.Command{Op: group.Resume, Name: g.name})
				break
			}
		}
	case s.w.calm || !s.w.chance(6):
		return
	default:
		s.drawCommand()
	}
	if len(s.todo) > 0 && s.ready(s) {
		s.run(s.todo[0])
	}
}

// drawCommand queues a random command, or none.
func (s *operator) drawCommand() {
	g := &s.plan.groups[s.w.rng.IntN(len(s.plan.groups))]
	var some []uint64
	if tip := s.ledger.tip; tip > 0 {
		low := tip - min(tip, 40)
		for range 1 + s.w.rng.IntN(3) {
			some = append(some, low+uint64(s.w.rng.Int64N(int64(tip-low))))
		}
	}
	switch n := s.w.rng.IntN(20); {
	case n < 4:
		s.add(g, historyqueue.Pause, group.Command{Op: group.Pause, Name: g.name})
	case n < 8:
		s.add(g, historyqueue.Redrive, group.Command{Op: group.Redrive, Name: g.name, Rate: uint32(s.w.rng.IntN(2) * 200)})
	case n < 10:
		s.add(g, historyqueue.Discard, group.Command{Op: group.Discard, Name: g.name})
	case n < 14 && len(some) > 0:
		x := group.Command{Op: group.Cancel, Name: g.name, Offsets: some}
		if s.w.chance(3) {
			x.Name = ""
		}
		s.add(g, historyqueue.Cancel, x)
	case n == 14:
		s.add(g, historyqueue.Restart, group.Command{Op: group.Reset, Name: g.name})
	case n > 16:
		// The history knows only the planned ack wait, so no update goes below it.
		settings := g.settings
		settings.AckWait *= oneOf[uint64](s.w.rng, 1, 2)
		settings.FairKeys = s.w.chance(2)
		s.add(g, 0, group.Command{Op: group.Update, Name: g.name, Settings: &settings})
	default:
	}
}

// run sends a command.
func (s *operator) run(e *pendingCommand) {
	if s.busy {
		return
	}
	q := &s.ledger.queue
	if !e.recorded && e.command.Op != group.Update {
		x := historyqueue.Command{Group: e.command.Name, Order: e.order}
		for _, o := range e.command.Offsets {
			x.Messages = append(x.Messages, historyqueue.Message{Offset: o})
		}
		e.id, e.recorded = q.Command(x), true
	}
	s.busy = true
	if e.command.Op == group.Pause {
		s.paused[e.group.name] = true
	}
	c := s.conn
	s.w.failNextWrite(10)
	c.toBroker(64, func() {
		s.w.debugf("%s: %s of %q %v", s, e.order, e.command.Name, e.command.Offsets)
		c.post(func(leader *host.Shard, to any) shard.Event {
			x := e.command
			// Without the keys, a filtered group refuses until it has read the messages. That covers a
			// broker's failure to find them, but would never end while the group is paused.
			if x.Op == group.Cancel && s.w.calm {
				x.MessageKeys = messageKeys(leader, x.Offsets)
			}
			x.To = to
			return &shard.GroupCommand{Command: x}
		}, func(a shard.Answer) {
			s.busy = false
			o := outcome(a.Err)
			if o == history.Unknown || o == history.Refused { // retry with the same command id
				return
			}
			s.todo = s.todo[1:]
			if e.command.Op == group.Resume {
				delete(s.paused, e.group.name)
			}
			if e.command.Op == group.Create && o != history.Acked {
				s.w.violate("%s: %s cannot be made: %s", s, e.group.name, a.Err.Message)
			}
			count := 0
			if a.Done != nil {
				count = int(a.Done.Count)
			}
			if e.recorded {
				q.Commanded(e.id, o, count)
			}
		})
	})
}

// messageKeys reads the keys of messages, as a broker does before a cancellation. It omits those that it
// cannot read.
func messageKeys(s *host.Shard, offsets []uint64) map[uint64][]byte {
	keys := map[uint64][]byte{}
	for next := s.View().Start.Sequence; next < s.View().Mark; next++ {
		data, err := s.Read(nil, next, 1)
		if err != nil || len(data) == 0 {
			break
		}
		b := batch.Batch(data[:batch.Batch(data).Size()])
		if !b.HasOffsets() {
			continue
		}
		var m batch.Meta
		for metas := b.Metas(); ; {
			if ok, err := metas.Next(&m); err != nil || !ok {
				break
			}
			if slices.Contains(offsets, metas.Offset()) {
				keys[metas.Offset()] = slices.Clone(m.Key)
			}
		}
	}
	return keys
}
