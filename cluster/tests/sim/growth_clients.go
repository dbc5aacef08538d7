// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"encoding/binary"
	"fmt"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/ingress"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// job is a message of the growing queue.
type job struct {
	shard  int
	offset uint64
}

// groupSettings is what all shards must agree on.
type groupSettings struct {
	id          uint64
	key         string // the only one that the group selects, or empty for all
	maxAttempts uint32
	paused      bool
}

// promisedGroup is a group as its operator has ordered it.
type promisedGroup struct {
	groupSettings

	// owed has the jobs that it must deliver. It is nil until the group's creation or latest seek has returned.
	owed      map[job]bool
	delivered map[job]bool
}

// groupOperator changes the group with one name. It finishes each command before the next, so it knows the result.
type groupOperator struct {
	g     *growth
	name  string
	known int            // its number of shards, which may be stale
	group *promisedGroup // nil if it does not exist
	seek  *group.Command // the group's latest seek, or nil
	busy  bool
}

func (g *growth) addOperator(name string) *groupOperator {
	o := &groupOperator{g: g, name: name, known: g.newest().Shards}
	g.operators, g.w.actors = append(g.operators, o), append(g.w.actors, o)
	return o
}

func (o *groupOperator) String() string { return "operator of group " + o.name }

func (o *groupOperator) done() bool { return !o.busy }

func (o *groupOperator) start() {
	w := o.g.w
	if w.calm {
		return
	}
	w.after(w.between(0, 300*time.Millisecond), "operator", o.start)
	if o.busy {
		return
	}
	o.known = oneOf(w.rng, o.g.versions...).Shards // each command comes from another client
	switch op := oneOf(w.rng, group.Update, group.Pause, group.Resume, group.Seek, group.Delete); {
	case o.group == nil:
		o.create(oneOf(w.rng, "", "a", "b"))
	case op == group.Delete:
		o.group, o.seek = nil, nil
		o.run(group.Command{Op: op}, func() {})
	case op == group.Seek:
		o.group.owed = nil
		o.seek = new(o.run(group.Command{Op: op, Cursor: group.CursorEnd}, func() { o.group.owed = map[job]bool{} }))
	case o.seek != nil && w.chance(2):
		o.repeatSeek()
	default:
		o.configure(op)
	}
}

func (o *groupOperator) create(key string) {
	o.group = &promisedGroup{id: o.g.w.unique(), key: key, maxAttempts: 1000, delivered: map[job]bool{}}
	o.run(group.Command{Op: group.Create, Group: o.group.id, Settings: o.settings()}, func() { o.group.owed = map[job]bool{} })
}

// repeatSeek sends a finished seek again, with its id. The group still owes every job (Q6).
func (o *groupOperator) repeatSeek() {
	o.g.w.replication["repeated seeks"]++
	o.runWithID(*o.seek, func() {})
}

// configure updates, pauses or resumes the group.
func (o *groupOperator) configure(op group.CommandOp) {
	x := group.Command{Op: op}
	if op == group.Update {
		o.group.maxAttempts++
		x.Settings = o.settings()
	} else {
		o.group.paused = op == group.Pause
	}
	o.run(x, func() {})
}

func (o *groupOperator) settings() *batch.GroupSettings {
	s := batch.DefaultGroupSettings()
	s.AckWait, s.MaxAttempts, s.Backoff = uint64(time.Second.Microseconds()), o.group.maxAttempts, []uint64{1000}
	if o.group.key != "" {
		s.Filter = &batch.KeyFilter{Keys: []string{o.group.key}}
	}
	return &s
}

// run begins a new command, and returns it with its id.
func (o *groupOperator) run(x group.Command, done func()) group.Command {
	binary.LittleEndian.PutUint64(x.ID[:], o.g.w.unique())
	o.runWithID(x, done)
	return x
}

// runWithID sends a command to shard 0, and then to the others, including those that shard 0 reports.
func (o *groupOperator) runWithID(x group.Command, done func()) {
	w := o.g.w
	x.Name, o.busy = o.name, true
	w.logf("%s sends command %d, and knows of %d shards", o, x.Op, o.known)
	o.send(0, x, func(first wire.GroupDone) {
		x.Group = first.GroupID
		if int(first.Shards) > o.known {
			w.replication["repeated commands"]++
		}
		shards := max(o.known, int(first.Shards))
		if x.Op == group.Seek {
			shards = int(first.Shards)
		}
		var next func(i int)
		next = func(i int) {
			if i < shards {
				o.send(i, x, func(wire.GroupDone) { next(i + 1) })
				return
			}
			o.busy = false
			done()
		}
		next(1)
	})
}

// send repeats a command until a shard has applied it.
func (o *groupOperator) send(i int, x group.Command, done func(wire.GroupDone)) {
	g, w := o.g, o.g.w
	var result wire.GroupDone
	frame := &wire.GroupCommand{Shard: uint32(i), Op: wire.GroupOp(x.Op)}
	event := func(_ *host.Shard, to any) shard.Event {
		own := x
		own.To = host.Func(func(a shard.Answer) {
			if a.Err == nil {
				result.GroupID = a.Done.Group
				result.Shards, a.Err = ingress.ShardsAfterCommand(frame, a.Done, &g.versions[g.heard[i]], true)
			}
			to.(host.Waiter).Answered(a)
		})
		return &shard.GroupCommand{Command: own}
	}
	w.exchange(w.ledgers[i], func(a *attempt) {
		var refused *code.Error
		if x.Shards, refused = ingress.ShardsBeforeCommand(frame, &g.versions[g.heard[i]], true); refused != nil {
			a.end(reply{err: refused})
			return
		}
		a.conn.post(event, func(answer shard.Answer) { a.end(reply{err: answer.Err}) })
	}, func(r reply) {
		switch {
		case r.err == nil:
			done(result)
		case r.err.Code == code.NotFound && x.Op == group.Delete && i >= g.versions[0].Shards:
			w.replication["adopted deletions"]++
			done(result)
		case r.err.Class == code.ClassFatal:
			w.violate("%s: command %d fails in shard %d: %v", o, x.Op, i, r.err)
		default:
			w.after(w.between(10*time.Millisecond, 100*time.Millisecond), "retry", func() { o.send(i, x, done) })
		}
	})
}

// growthWorker consumes a group in one shard, from within each leader's process. It acks some jobs late.
type growthWorker struct {
	leaderClient

	name  string
	group *promisedGroup
	index int // its shard's number
}

func (g *growth) addWorkers(o *groupOperator) {
	for i := range g.w.ledgers {
		x := &growthWorker{w: g.w, name: o.name, group: o.group, index: i}
		g.w.actors = append(g.w.actors, x)
		x.start()
	}
}

func (x *growthWorker) String() string {
	return fmt.Sprintf("Q1 worker of group %s in shard %d, which lacks %d jobs", x.name, x.index, x.lacking())
}

func (x *growthWorker) done() bool { return x.lacking() == 0 }

func (x *growthWorker) lacking() (n int) {
	for j := range x.group.owed {
		if j.shard == x.index && !x.group.delivered[j] {
			n++
		}
	}
	return n
}

func (x *growthWorker) start() {
	x.w.after(x.w.between(50*time.Millisecond, 400*time.Millisecond), "worker", x.start)
	p, s := x.w.leading(x.w.ledgers[x.index].plan)
	if s == nil || s == x.shard {
		return
	}
	x.proc, x.shard = p, s
	member := &group.Consumer{Name: x.name, Concurrency: 1, Credit: endlessCredit{}, Starts: endlessCredit{}, Lane: growthLane{x, p}}
	x.post(func(to any) shard.Event { return &shard.JoinGroup{Group: x.name, Consumer: member, To: to} }, func() {})
}

// growthLane is a worker's consumer in one process.
type growthLane struct {
	worker *growthWorker
	proc   *process
}

// Take notes a delivery, and acks it.
func (l growthLane) Take(s *host.Shard, h *group.Hand) {
	x, p := l.worker, l.proc
	if p.dead {
		return
	}
	for _, it := range h.Items {
		x.group.delivered[job{x.index, it.Offset}] = true
	}
	delay := x.w.latency()
	if x.w.chance(10) {
		delay = x.w.between(0, 2*time.Second)
	}
	p.ackAfter(delay, s, h)
}

// Gone reports a violation, because no group with a worker is deleted.
func (l growthLane) Gone(*host.Shard, *group.Consumer) {
	l.worker.w.violate("%s: its group is gone", l.worker)
}
