// SPDX-License-Identifier: Apache-2.0

package order

import (
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// shard is a minimal model of the leader's sequence check.
type shard struct {
	log    []int
	last   map[uint64]uint64
	stored map[[2]uint64]bool
	refuse bool         // refuse everything at admission
	groups map[int]bool // dedup groups that are stored
	// passed holds each producer's highest passable duplicate since its last stored batch.
	passed map[uint64]uint64
}

func newShard() *shard {
	return &shard{last: map[uint64]uint64{}, stored: map[[2]uint64]bool{}, groups: map[int]bool{}, passed: map[uint64]uint64{}}
}

type frame struct {
	ticket       uint64
	id, seq, pre uint64
	value        int
	fatal        bool
	group        int // 0 for none
	head         wire.Publish
}

// publish reports a duplicate if it has the batch, or another of its dedup group.
func (s *shard) publish(f frame) (duplicate bool, err *code.Error) {
	if retry, err := s.checkSequence(f); retry || err != nil {
		return retry, err
	}
	if s.groups[f.group] {
		s.pass(f)
		return true, nil
	}
	if f.head.Probe != 0 {
		return false, code.New(code.NotFound, "no duplicate").With(code.DetailIndex, 0)
	}
	return false, s.store(f)
}

func (s *shard) pass(f frame) {
	if f.head.Passable {
		s.passed[f.id] = max(s.passed[f.id], f.seq)
	}
}

func (s *shard) checkSequence(f frame) (retry bool, err *code.Error) {
	passed, passes := s.passed[f.id]
	switch last, known := s.last[f.id]; {
	case s.refuse:
		return false, code.New(code.Overloaded, "busy")
	case f.fatal:
		return false, code.New(code.TooLarge, "no")
	case f.id == 0:
	case s.stored[[2]uint64{f.id, f.seq}]:
		return true, nil
	case passes && f.pre <= passed && f.seq > last:
	case !known && f.pre != 0:
		return false, code.New(code.ProducerUnknown, "who")
	case known && (f.pre != last || f.seq <= last):
		return false, code.New(code.OutOfOrder, "gap").With(code.DetailLastSequence, last)
	}
	return false, nil
}

func (s *shard) store(f frame) *code.Error {
	if _, known := s.last[f.id]; f.id != 0 && !known && f.pre != 0 {
		return code.New(code.ProducerUnknown, "the first stored batch passes none")
	}
	delete(s.passed, f.id)
	s.groups[f.group] = f.group != 0
	if f.id != 0 {
		s.last[f.id] = f.seq
		s.stored[[2]uint64{f.id, f.seq}] = true
	}
	s.log = append(s.log, f.value)
	return nil
}

// forget evicts every producer, as a leader does with idle ones.
func (s *shard) forget() { clear(s.last); clear(s.stored); clear(s.passed) }

type rig struct {
	now   time.Time
	line  *Line[int]
	shard *shard
	wire  []frame    // written, not processed
	late  []frame    // written on an abandoned connection, and may still be processed
	back  []response // processed, with the response in flight
	fate  map[int]*code.Error
	ended map[int]bool
	order []int
	fatal map[int]bool
	group map[int]int
	named bool
	seq   map[int]uint64 // sequences of a named producer's batches
	next  uint64
}

type response struct {
	ticket    uint64
	duplicate bool
	err       *code.Error
}

const (
	responseWait = 100 * time.Millisecond
	margin       = 20 * time.Millisecond
)

func newRig(idempotent bool) *rig {
	id := uint64(100)
	cfg := Config{Window: 4, Wait: func(int) time.Duration { return time.Millisecond }}
	if idempotent {
		cfg.NewID = func() uint64 { id++; return id }
	}
	return newRigOf(cfg)
}

func newRigOf(cfg Config) *rig {
	cfg.AnswerWait, cfg.Margin = responseWait, margin
	return &rig{
		now: time.Unix(1000, 0), line: New[int](cfg), shard: newShard(), named: cfg.Named != 0,
		fate: map[int]*code.Error{}, ended: map[int]bool{}, fatal: map[int]bool{}, group: map[int]int{}, seq: map[int]uint64{},
	}
}

// newNamed returns a process that resumes a named producer.
func newNamed(s *shard) *rig {
	r := newRigOf(Config{Window: 4, Named: 7, Wait: func(int) time.Duration { return time.Millisecond }})
	if s != nil {
		r.shard = s
	}
	return r
}

func (r *rig) push(timeout time.Duration) int { return r.pushOf(0, timeout) }

func (r *rig) pushOf(group int, timeout time.Duration) int {
	v := len(r.order)
	r.group[v] = group
	r.order = append(r.order, v)
	deadline := r.now.Add(timeout)
	if items := r.line.Items(); len(items) > 0 && items[len(items)-1].Deadline.After(deadline) {
		deadline = items[len(items)-1].Deadline
	}
	it := &Item[int]{Value: v, Deadline: deadline, Elsewhere: group != 0}
	if r.named {
		r.next++
		it.Sequence, r.seq[v] = r.next, r.next
	}
	r.line.Push(it)
	r.collect()
	return v
}

func (r *rig) write() bool {
	it, ok := r.line.Take(r.now)
	if ok {
		if r.named && it.Sequence != r.seq[it.Value] {
			panic("a named producer's batch was sent with the wrong sequence")
		}
		r.line.Written(r.now)
		var head wire.Publish
		it.Describe(&head, 1)
		r.wire = append(r.wire, frame{it.Ticket, it.ID, it.Sequence, it.Previous, it.Value, r.fatal[it.Value], r.group[it.Value], head})
	}
	return ok
}

func (r *rig) process() bool {
	if len(r.wire) == 0 {
		return false
	}
	f := r.wire[0]
	r.wire = r.wire[1:]
	duplicate, err := r.shard.publish(f)
	r.back = append(r.back, response{f.ticket, duplicate, err})
	return true
}

func (r *rig) respond() bool {
	if len(r.back) == 0 {
		return false
	}
	a := r.back[0]
	r.back = r.back[1:]
	if a.err == nil {
		r.line.Stored(a.ticket, a.duplicate)
	} else {
		r.line.Failed(a.ticket, a.err, r.now)
	}
	r.collect()
	return true
}

func (r *rig) lose(processed int) {
	for range min(processed, len(r.wire)) {
		r.process()
	}
	r.late = append(r.late, r.wire...)
	r.wire, r.back = nil, nil
	r.line.Lost()
	r.collect()
}

func (r *rig) collect() {
	for _, d := range r.line.Finished() {
		if r.ended[d.Item.Value] {
			panic("a batch ended twice")
		}
		r.ended[d.Item.Value] = true
		r.fate[d.Item.Value] = d.Err
	}
}

// settle completes everything without faults.
func (r *rig) settle(fatalf func(string, ...any)) {
	r.shard.refuse = false
	r.line.Up()
	for n := 0; r.line.Len() > 0; n++ {
		if n > 10_000 {
			fatalf("the line did not drain: %d batches left", r.line.Len())
		}
		moved := r.write()
		moved = r.process() || moved
		moved = r.respond() || moved
		if !moved {
			r.now = r.now.Add(10 * time.Millisecond)
			if r.line.Overdue(r.now) {
				r.lose(0)
				r.line.Up()
			}
		}
	}
}

func (r *rig) check(fatalf func(string, ...any), ordered bool) {
	count := map[int]int{}
	grouped := map[int]int{}
	for _, v := range r.shard.log {
		count[v]++
		grouped[r.group[v]]++
	}
	for _, v := range r.order {
		err, n := r.fate[v], count[v]
		if g := r.group[v]; g != 0 {
			if grouped[g] > 1 {
				fatalf("dedup id %d is stored %d times", g, grouped[g])
			}
			if err == nil {
				n = grouped[g]
			}
		}
		switch {
		case !r.ended[v]:
			fatalf("batch %d never ended", v)
		case err == nil && n != 1:
			fatalf("batch %d was acknowledged and is stored %d times", v, n)
		case err != nil && err.Class != code.ClassUnknown && n != 0:
			fatalf("batch %d ended %v (%v) and is stored", v, err, err.Class)
		case n > 1:
			fatalf("batch %d is stored %d times", v, n)
		}
	}
	if n := len(r.shard.log); r.named && n > 0 && n != r.shard.log[n-1]+1 {
		fatalf("a batch of a named producer was skipped: %v", r.shard.log)
	}
	if ordered && !slices.IsSorted(r.shard.log) {
		fatalf("stored out of order: %v", r.shard.log)
	}
}
