// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
)

// cacheWorker consumes a cache in a group of its own, which begins at the earliest offset. It creates the group
// and joins it at random times, so compaction may overtake either. The group must never pass the newest record
// of a key without delivering it, must count nothing as lost, and must drain in the end (C6).
type cacheWorker struct {
	leaderClient

	ledger   *ledger
	name     string
	id       uint64
	filter   *batch.KeyFilter
	createAt time.Duration
	joinAt   time.Duration

	joined  bool            // it has a consumer at its shard
	acked   map[uint64]bool // the offsets that it has read and acked
	drained bool
}

func newCacheWorker(l *ledger, n int) *cacheWorker {
	w := l.w
	x := &cacheWorker{leaderClient: leaderClient{w: w}, ledger: l, name: fmt.Sprint("group", n), id: w.unique(), acked: map[uint64]bool{}}
	x.createAt = oneOf(w.rng, 0, w.between(0, w.plan.length), w.plan.length)
	x.joinAt = oneOf(w.rng, 0, w.between(0, w.plan.length), w.plan.length)
	if w.chance(3) {
		x.filter = &batch.KeyFilter{Keys: []string{"a", "b", "t", "x"}}
	}
	return x
}

func (x *cacheWorker) String() string { return "worker of " + x.name + " of " + x.ledger.plan.Name }

func (x *cacheWorker) start() { x.w.after(x.w.between(0, 300*time.Millisecond), "worker", x.step) }

func (x *cacheWorker) done() bool { return x.drained }

func (x *cacheWorker) step() {
	if x.drained {
		return
	}
	x.start()
	p, s := x.w.leading(x.ledger.plan)
	switch {
	case s == nil || x.w.now < x.createAt:
	case s != x.shard:
		x.proc, x.shard, x.joined = p, s, false
		x.create()
	case !x.joined && x.w.now >= x.joinAt:
		x.joined = true
		member := &group.Consumer{Name: x.name, Concurrency: 1, Credit: endlessCredit{}, Starts: endlessCredit{}, Lane: cacheLane{x, p}}
		x.post(func(to any) shard.Event { return &shard.JoinGroup{Group: x.name, Consumer: member, To: to} }, func() {})
	default:
		var info group.Info
		look := func(v *group.View) { info, _ = v.Info(x.name) }
		x.post(func(to any) shard.Event { return &shard.Inspect{Look: look, To: to} }, func() { x.check(&info) })
	}
}

// create creates the group unless it exists.
func (x *cacheWorker) create() {
	settings := batch.DefaultGroupSettings()
	settings.AckWait, settings.MaxAttempts, settings.Filter = uint64(time.Second.Microseconds()), 1000, x.filter
	command := group.Command{Op: group.Create, Name: x.name, Group: x.id, Settings: &settings}
	copy(command.ID[:], x.name)
	x.post(func(to any) shard.Event {
		command.To = to
		return &shard.GroupCommand{Command: command}
	}, func() {})
}

// check compares the deliveries with the part of the log that the group has settled.
func (x *cacheWorker) check(info *group.Info) {
	if x.drained || x.proc.dead || info.ID == 0 {
		return
	}
	var newest map[string]newestRecord
	var err error
	x.proc.atomically(func() { newest, err = replayKeys(x.shard, x.shard.View().Start.Sequence, x.shard.View().Mark) })
	if err != nil {
		return // an injected disk fault
	}
	x.drained = x.w.calm && info.Next == info.End
	for _, key := range slices.Sorted(maps.Keys(newest)) {
		r := newest[key]
		selected := x.filter == nil || x.filter.Matches([]byte(key))
		if selected && r.Offset < info.Next && r.Until == 0 && !x.acked[r.Offset] {
			x.w.violate("C6 %s: never got offset %d, the newest record of key %q: %+v", x, r.Offset, key, *info)
		}
	}
	t := &info.Totals
	counted := t.Acked + t.Expired + info.Ready + info.InFlight + info.Delayed
	if t.Lost > 0 || (x.filter == nil && counted != info.End-t.Base) {
		x.w.violate("C6 %s: its counts have losses, or do not add up: %+v", x, *info)
	}
}

// cacheLane is a worker's consumer in one process.
type cacheLane struct {
	worker *cacheWorker
	proc   *process
}

// Take settles a delivery soon.
func (l cacheLane) Take(s *host.Shard, h *group.Hand) {
	if l.proc.dead {
		return
	}
	w, items := l.worker.w, h.Items
	x := &group.Settlement{Group: h.Group, Resets: h.Resets, Generation: s.View().Generation}
	w.delivered += len(items)
	l.proc.after(w.latency(), "ack", func() {
		for _, it := range items {
			x.Tokens = append(x.Tokens, l.work(s, it))
		}
		if !l.proc.dead && s.Post(&shard.Settle{List: []*group.Settlement{x}}, nil) == nil { // otherwise the claims expire
			l.proc.wake(s)
		}
	})
}

// work reads a delivered record, and returns its settlement.
func (l cacheLane) work(s *host.Shard, it group.Handed) group.Token {
	x, w := l.worker, l.worker.w
	r, err := l.proc.readMessage(s, it)
	switch {
	case errors.Is(err, errNotInBatch):
		w.violate("S2 %s: offset %d: %v", x, it.Offset, err)
	case err == nil && x.filter != nil && !x.filter.Matches(r.Key):
		w.violate("Q12 %s: got key %q", x, r.Key)
	}
	if err != nil || !w.calm && w.chance(8) { // compaction may then relocate a message that awaits a retry
		return group.Token{Op: group.Nack, HandOut: it.HandOut, Offset: it.Offset, After: w.between(time.Millisecond, time.Second).Microseconds()}
	}
	if it.Sequence != 0 {
		w.replication["relocated records of caches delivered"]++
	}
	x.acked[it.Offset] = true
	return group.Token{Op: group.Ack, HandOut: it.HandOut, Offset: it.Offset}
}

// Gone reports a violation, because no group is deleted.
func (l cacheLane) Gone(*host.Shard, *group.Consumer) {
	l.worker.w.violate("S9 %s: its group is gone", l.worker)
}
