// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"math"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
)

// sourceWorker consumes an imported stream in a group of its own, and acks each message. It runs in each leader's
// process, so it needs no connection.
type sourceWorker struct {
	leaderClient

	ledger *ledger
	source *topic
	name   string
	key    []byte // the only one that the group selects, or nil for all

	from      uint64          // the offset at which the group begins
	wanted    []uint64        // the offsets that it must deliver
	delivered map[uint64]bool // those that it has
	drained   bool            // the group has settled every offset of the source
}

// leaderClient sends events to a leader from within its process.
type leaderClient struct {
	w     *world
	proc  *process
	shard *host.Shard // the leader that it has joined, or is joining
}

func newSourceWorker(l *ledger, src *topic, name string, key []byte) *sourceWorker {
	x := &sourceWorker{w: l.w, ledger: l, source: src, name: name, key: key, delivered: map[uint64]bool{}}
	if l.w.chance(2) {
		x.from = oneOf(l.w.rng, src.drawGap(l.w.rng)...)
	}
	x.wanted = slices.DeleteFunc(src.records(x.from), func(offset uint64) bool {
		return key != nil && !bytes.Equal(sourceRecord(offset).Key, key)
	})
	return x
}

func (x *sourceWorker) String() string { return "worker of group " + x.name }

func (x *sourceWorker) start() { x.w.after(x.w.between(0, 300*time.Millisecond), "worker", x.step) }

func (x *sourceWorker) done() bool { return x.drained }

func (x *sourceWorker) step() {
	if x.drained {
		return
	}
	x.start()
	p, s := x.w.leading(x.ledger.plan)
	switch {
	case s == nil || s.View().Ceiling < x.from:
	case s != x.shard:
		x.proc, x.shard = p, s
		x.join()
	case x.w.calm:
		x.inspect()
	}
}

// post gives the leader an event. If that fails, the next step joins again.
func (x *leaderClient) post(event func(to any) shard.Event, succeeded func()) {
	p, s := x.proc, x.shard
	to := host.Func(func(a shard.Answer) {
		switch {
		case p.dead || s != x.shard:
		case a.Err != nil:
			x.shard = nil
		default:
			x.w.after(x.w.latency(), "worker", func() {
				if s == x.shard {
					succeeded()
				}
			})
		}
	})
	if refused := s.Post(event(to), to); refused != nil {
		x.shard = nil
		return
	}
	p.wake(s)
}

// join creates the group unless it exists, and adds a consumer.
func (x *sourceWorker) join() {
	settings := batch.DefaultGroupSettings()
	settings.AckWait, settings.MaxAttempts = uint64(time.Second.Microseconds()), 1000
	if x.key != nil {
		settings.Filter = &batch.KeyFilter{Keys: []string{string(x.key)}}
	}
	create := group.Command{Op: group.Create, Name: x.name, Group: x.w.unique(), Settings: &settings, Cursor: x.from}
	create.ID[0] = byte(len(x.key))
	x.post(func(to any) shard.Event {
		create.To = to
		return &shard.GroupCommand{Command: create}
	}, func() {
		member := &group.Consumer{Name: x.name, Concurrency: 1, Credit: endlessCredit{}, Starts: endlessCredit{}, Lane: sourceLane{x, x.proc}}
		x.post(func(to any) shard.Event { return &shard.JoinGroup{Group: x.name, Consumer: member, To: to} }, func() {})
	})
}

// inspect checks the group's figures once it has passed the source's end.
func (x *sourceWorker) inspect() {
	var info group.Info
	look := func(v *group.View) { info, _ = v.Info(x.name) }
	x.post(func(to any) shard.Event { return &shard.Inspect{Look: look, To: to} }, func() {
		if x.drained || info.Next < x.source.end {
			return
		}
		x.drained = true
		if want := len(x.wanted); len(x.delivered) != want || info.Totals.Acked != uint64(want) || info.Totals.Lost+info.Ready+info.Dead != 0 {
			x.w.violate("Q1 %s: got %d of %d messages, and the group reports %+v", x, len(x.delivered), want, info)
		}
	})
}

// endlessCredit implements [group.Credit] and [group.Starts].
type endlessCredit struct{}

func (endlessCredit) Take(n int) int          { return n }
func (endlessCredit) TakeStartable(n int) int { return n }
func (endlessCredit) Suspend() bool           { return false }
func (endlessCredit) StartWindow() int        { return math.MaxInt }
func (endlessCredit) Give(int)                {}

// sourceLane is a worker's consumer in one process.
type sourceLane struct {
	worker *sourceWorker
	proc   *process
}

// Take checks a delivery, and acks it soon.
func (l sourceLane) Take(s *host.Shard, h *group.Hand) {
	x, p := l.worker, l.proc
	if p.dead {
		return
	}
	for _, it := range h.Items {
		if _, ok := slices.BinarySearch(x.wanted, it.Offset); !ok {
			x.w.violate("Q1 %s: got offset %d, which is none of its messages", x, it.Offset)
		}
		x.delivered[it.Offset] = true
	}
	p.ackAfter(x.w.latency(), s, h)
}

// ackAfter counts a delivery, and acks its messages after a delay.
func (p *process) ackAfter(delay time.Duration, s *host.Shard, h *group.Hand) {
	ack := &group.Settlement{Group: h.Group, Resets: h.Resets, Generation: s.View().Generation}
	for _, it := range h.Items {
		ack.Tokens = append(ack.Tokens, group.Token{Op: group.Ack, HandOut: it.HandOut, Offset: it.Offset})
	}
	p.w.delivered += len(h.Items)
	p.after(delay, "ack", func() {
		if s.Post(&shard.Settle{List: []*group.Settlement{ack}}, nil) == nil { // otherwise the claims expire
			p.wake(s)
		}
	})
}

// Gone reports a violation, because no group is deleted.
func (l sourceLane) Gone(*host.Shard, *group.Consumer) {
	l.worker.w.violate("S9 %s: its group is gone", l.worker)
}
