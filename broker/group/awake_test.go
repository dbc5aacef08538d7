// SPDX-License-Identifier: Apache-2.0

package group

import (
	"encoding/binary"
	"fmt"
	"math"
	"testing"
	"time"

	"margay.dev/wire/batch"
)

// fleet drives the groups of a stream, each of which selects one key and has one consumer.
type fleet struct {
	t        *testing.T
	s        *Groups
	now      int64
	length   uint64 // batches in the log
	mark     uint64
	log      []batch.Batch // committed messages, one per batch
	commands uint64
	members  map[uint64]*Consumer // by group
	latest   []Hand               // deliveries and notices of the latest turns
}

type ampleCredit struct{}

func (ampleCredit) Take(n int) int          { return n }
func (ampleCredit) TakeStartable(n int) int { return n }
func (ampleCredit) Suspend() bool           { return false }
func (ampleCredit) StartWindow() int        { return math.MaxInt }
func (ampleCredit) Give(int)                {}

func deviceName(id uint64) string { return fmt.Sprint("device-", id) }

func newFleet(t *testing.T, groups uint64) *fleet {
	f := &fleet{t: t, s: New(1, nil), now: 1_000_000, members: map[uint64]*Consumer{}}
	f.s.Open(f.now)
	for id := uint64(1); id <= groups; id++ {
		f.create(id)
		f.join(id)
	}
	f.commit()
	f.turn()
	return f
}

func (f *fleet) step(do func()) *Effects {
	f.s.Begin(f.now, f.length)
	do()
	fx := f.s.End()
	f.length += uint64(len(fx.Entries))
	return fx
}

func (f *fleet) commit() {
	f.mark = f.length
	f.s.Commit(f.mark)
}

// turn runs the turns that are due, and their scans. It returns the deliveries.
func (f *fleet) turn() (hands []Hand) {
	for i := 0; i < 8 && f.s.Wants(f.now); i++ {
		due := f.s.Due(f.now)
		fx := f.step(func() { f.s.Turn(due) })
		hands = append(hands, fx.Hands...)
		for _, x := range fx.Scans {
			f.step(func() { f.s.Scanned(&Scanned{Scan: x, Batches: f.log[x.From:], Next: uint64(len(f.log))}) })
		}
	}
	f.latest = hands
	return hands
}

func (f *fleet) command(x Command) {
	f.commands++
	binary.BigEndian.PutUint64(x.ID[:], f.commands)
	f.step(func() { _, _ = f.s.Command(&x) }) // a refusal changes nothing
}

func (f *fleet) create(id uint64) {
	settings := batch.DefaultGroupSettings()
	settings.Filter = &batch.KeyFilter{Keys: []string{deviceName(id)}}
	settings.MaxAttempts, settings.OrderByKey = 2, id%2 == 0
	f.command(Command{Op: Create, Name: deviceName(id), Group: id, Settings: &settings})
}

func (f *fleet) join(id uint64) {
	if c := f.members[id]; c != nil && c.group != nil {
		return
	}
	f.members[id] = &Consumer{Name: deviceName(id), Concurrency: 1, Credit: ampleCredit{}, Starts: ampleCredit{}, Notify: true, Offers: true}
	f.step(func() { _, _ = f.s.Join(deviceName(id), f.members[id]) }) // the group may be deleted
}

// publish commits a message for a group.
func (f *fleet) publish(id uint64) { f.publishTimed(id, 0, 0) }

// publishTimed is like publish, with a delay and a TTL unless they are zero.
func (f *fleet) publishTimed(id uint64, delay, ttl time.Duration) {
	builder := batch.NewBuilder(batch.Limits{})
	added := builder.Add(batch.Record{Key: []byte(deviceName(id)), Value: []byte("v"), Timestamp: 1, Delay: delay, TTL: ttl})
	b, err := builder.Build(0, 0, batch.None)
	if added != nil || err != nil {
		f.t.Fatal(added, err)
	}
	b.Assign(batch.Assigned{Sequence: f.length, BaseOffset: uint64(len(f.log)), AppendTime: f.now, Generation: 1})
	f.log = append(f.log, b)
	f.length++
	f.s.Committed(b)
	f.commit()
}

// trim deletes the messages below an offset.
func (f *fleet) trim(below uint64) {
	below = max(below, f.s.env.log.start)
	f.step(func() { f.s.Lose(below, func(uint64) bool { return false }) })
	f.commit()
	f.s.Bounds(below, uint64(len(f.log)))
}

func (f *fleet) settle(h Hand, op Op) {
	x := &Settlement{Group: h.Group, Resets: h.Resets, Generation: 1}
	for _, it := range h.Items {
		x.Tokens = append(x.Tokens, Token{Op: op, HandOut: it.HandOut, Offset: it.Offset})
	}
	f.step(func() { _, _ = f.s.SettleTokens(x) }) // the claims may have ended
}

// consume publishes a message for a group, whose consumer must receive it, and acks it.
func (f *fleet) consume(id uint64) {
	f.t.Helper()
	f.now += 1000
	f.publish(id)
	hands := f.turn()
	if len(hands) != 1 || hands[0].Group != id {
		f.t.Fatalf("a message for group %d caused the deliveries %+v", id, hands)
	}
	f.settle(hands[0], Ack)
	f.commit()
	f.turn()
}

func TestMessageVisitsOnlyTheGroupsThatSelectIt(t *testing.T) {
	const groups, busy = 200, 7
	f := newFleet(t, groups)
	for id := range uint64(groups) {
		f.consume(id + 1)
	}
	f.consume(busy)
	served := 0
	for _, g := range f.s.groups.byID {
		if g.work.dispatcher.deliveredAt == f.now {
			served++
		}
	}
	if served != 1 {
		t.Fatalf("a message for one group made the turns serve %d", served)
	}
	// The other loops leave no trace. Any of them panics if it visits a group without delivery state.
	for id, g := range f.s.groups.byID {
		if id != busy {
			g.work, g.settings = nil, nil
		}
	}
	f.consume(busy)
}
