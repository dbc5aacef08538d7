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

const (
	cacheAckWait = 4 * time.Second
	// cacheClaimLasts is how long a worker relies on a claim. It leaves time for a delivery that a slow disk delays.
	cacheClaimLasts = cacheAckWait / 2
)

// cacheWorker consumes a cache in a group of its own, which begins at the earliest offset. It creates the group
// and joins it at random times, so compaction may overtake either. The group must never pass the newest record
// of a key without delivering it, must count nothing as lost, and must drain in the end (C6). Some jobs are slow,
// so that compaction removes their records. Their claims must hold all the same (Q1), and so must their keys (Q4).
type cacheWorker struct {
	leaderClient

	ledger   *ledger
	name     string
	id       uint64
	filter   *batch.KeyFilter
	ordered  bool
	createAt time.Duration
	joinAt   time.Duration

	joined  bool            // it has a consumer at its shard
	acked   map[uint64]bool // the offsets that it has read and acked
	next    uint64          // the group's first outstanding offset, at the latest check
	drained bool
}

func newCacheWorker(l *ledger, n int) *cacheWorker {
	w := l.w
	x := &cacheWorker{w: w, ledger: l, name: fmt.Sprint("group", n), id: w.unique(), acked: map[uint64]bool{}}
	x.createAt = oneOf(w.rng, 0, w.between(0, w.plan.length), w.plan.length)
	x.joinAt = oneOf(w.rng, 0, w.between(0, w.plan.length), w.plan.length)
	x.ordered = w.chance(2)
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
		member := &group.Consumer{Name: x.name, Concurrency: 1, Credit: endlessCredit{}, Starts: endlessCredit{}, Lane: cacheLane{x, p, map[string]time.Duration{}}}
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
	settings.AckWait, settings.MaxAttempts, settings.Filter = uint64(cacheAckWait.Microseconds()), 1000, x.filter
	settings.OrderByKey = x.ordered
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
	x.next = info.Next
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
	// running has, for each key with a running job, the time until which that job's claim is certain.
	running map[string]time.Duration
}

// Take starts the jobs of a delivery soon, and settles them together.
func (l cacheLane) Take(s *host.Shard, h *group.Hand) {
	if l.proc.dead {
		return
	}
	w, items := l.worker.w, h.Items
	x := &group.Settlement{Group: h.Group, Resets: h.Resets, Generation: s.View().Generation}
	w.delivered += len(items)
	until := w.now + cacheClaimLasts
	l.proc.after(w.latency(), "work", func() {
		var keys []string
		for _, it := range items {
			token, key := l.work(s, it)
			x.Tokens = append(x.Tokens, token)
			if key != nil {
				l.begin(string(key), until)
				keys = append(keys, string(key))
			}
		}
		var takes time.Duration
		if !w.calm && w.chance(3) {
			takes = w.between(0, cacheClaimLasts)
		}
		l.proc.after(takes, "ack", func() {
			for _, key := range keys {
				delete(l.running, key)
			}
			l.settle(s, x, until)
		})
	})
}

// begin notes a job whose claim is certain until the given time.
func (l cacheLane) begin(key string, until time.Duration) {
	if x := l.worker; x.ordered && x.w.now < l.running[key] {
		x.w.violate("Q4 %s: got key %q while a job of that key is running", x, key)
	}
	l.running[key] = until
}

// settle sends a settlement whose claims are certain until the given time.
func (l cacheLane) settle(s *host.Shard, x *group.Settlement, until time.Duration) {
	if l.proc.dead {
		return
	}
	w, passed := l.worker.w, l.worker.next
	to := host.Func(func(a shard.Answer) {
		if a.Err != nil || w.now >= until {
			return
		}
		if len(a.Failed) > 0 {
			w.violate("Q1 %s: the claim of offset %d has ended early", l.worker, x.Tokens[a.Failed[0].Index].Offset)
		}
		if x.Tokens[0].Offset < passed {
			w.replication["claims that outlast their records"]++
		}
	})
	x.To = to
	if s.Post(&shard.Settle{List: []*group.Settlement{x}}, to) == nil { // otherwise the claims expire
		l.proc.wake(s)
	}
}

// work reads a delivered record, and returns its settlement, and its key if it can be read.
func (l cacheLane) work(s *host.Shard, it group.Handed) (group.Token, []byte) {
	x, w := l.worker, l.worker.w
	r, err := l.proc.readMessage(s, it)
	switch {
	case errors.Is(err, errNotInBatch):
		w.violate("S2 %s: offset %d: %v", x, it.Offset, err)
	case err == nil && x.filter != nil && !x.filter.Matches(r.Key):
		w.violate("Q12 %s: got key %q", x, r.Key)
	}
	if err != nil {
		r.Key = nil
	}
	if err != nil || (!w.calm && w.chance(8)) { // compaction may then relocate a message that awaits a retry
		return group.Token{Op: group.Nack, HandOut: it.HandOut, Offset: it.Offset, After: w.between(time.Millisecond, time.Second).Microseconds()}, r.Key
	}
	if it.Sequence != 0 {
		w.replication["relocated records of caches delivered"]++
	}
	x.acked[it.Offset] = true
	return group.Token{Op: group.Ack, HandOut: it.HandOut, Offset: it.Offset}, r.Key
}

// Gone reports a violation, because no group is deleted.
func (l cacheLane) Gone(*host.Shard, *group.Consumer) {
	l.worker.w.violate("S9 %s: its group is gone", l.worker)
}
