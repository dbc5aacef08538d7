// SPDX-License-Identifier: Apache-2.0

package explore

import (
	"errors"
	"fmt"
	"hash/maphash"
	"reflect"
	"slices"

	"margay.dev/cluster/tests/explore/deep"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/batch"
)

// kind is the kind of a message.
type kind uint8

const (
	// The producer's requests.
	initProducer kind = iota
	addPartitions
	produce
	addOffsets
	commitOffsets
	endCommit
	endAbort

	response  // to the producer
	call      // from the coordinator to a participant
	done      // the response to a call
	store     // the coordinator's write
	askAbout  // from an overdue slot to the coordinator
	flush     // flush of a shard
	readBack  // read of a shard's staged batches
	wakeShard // its timer
	listEnd   // the new member's request for an end offset
)

func (k kind) String() string {
	return [...]string{
		"InitProducerId", "AddPartitions", "Produce", "AddOffsets", "TxnOffsetCommit", "commit", "abort",
		"response", "call", "done", "write", "question", "flush", "read", "timer", "ListOffsets",
	}[k]
}

// message is anything that takes time: a request, a response, or a step of a disk.
type message struct {
	kind       kind
	id         int // id of the producer's request; zero for the others
	identity   txn.Identity
	connection uint64
	attempt    int // the transaction that the producer means
	shard      int
	sequence   uint64 // sequence of a Produce; the transaction's number in a question
	generation int    // generation of the group, in a TxnOffsetCommit
	abandoned  bool   // the producer has aborted instead of repeating it
	code       int16
	call       txn.Call
	term       int         // term of the coordinator that made a call or a write; -1 for a slot's own change
	record     *txn.Record // record of a write; never modified
	version    int         // version that a write expects
}

// world is an explore.System. Without faults it has one path: messages arrive in order. A fault may
// interrupt any step, and a delayed message may arrive at any later one.
type world struct {
	kinds  *deep.Kinds
	path   uint64
	faults int // faults that may still happen
	weight int // how often Actions lists proceed: 1 for the search, and more so that random walks do not spend all faults at once

	queue       []message
	delayed     []message
	connections uint64 // the last number given out

	producer    producer
	coordinator coordinator
	shards      [2]*partition
	group       group
	late        lateRequests
	failure     string // the first violation
}

func newWorld(faults, weight int) *world {
	w := &world{kinds: deep.New(), faults: faults, weight: weight}
	w.kinds.Share(reflect.TypeFor[batch.Batch]()) // appended batches are immutable
	w.kinds.Share(reflect.TypeFor[*deep.Kinds]())
	for i := range w.shards {
		w.shards[i] = &partition{index: i}
		w.openShard(w.shards[i])
	}
	w.loadGroup()
	w.loadCoordinator()
	w.startProducer()
	return w
}

func (w *world) Clone() *world { return deep.Copy(w.kinds, w) }

// Fingerprint hashes the path. Different paths so rarely meet that hashing the state costs more than it saves.
func (w *world) Fingerprint() uint64 { return w.path }

func (w *world) fail(format string, args ...any) {
	if w.failure == "" {
		w.failure = fmt.Sprintf(format, args...)
	}
}

func (w *world) send(m message) { w.queue = append(w.queue, m) }

// action is the next step, or a fault.
type action struct {
	what  string
	index int // index of a shard or a delayed message
}

// step is the end of a path.
type step struct {
	before uint64
	action action
}

var pathSeed = maphash.MakeSeed()

const (
	proceed        = "proceed"
	arrive         = "a delayed message arrives"
	delay          = "the next message is delayed and sent again"
	abandon        = "the next request is delayed, and the producer aborts"
	reconnect      = "the producer's connection breaks"
	restart        = "the producer is replaced"
	timeOut        = "the transaction times out"
	moveTxn        = "the coordinator moves"
	moveGroup      = "the group's coordinator moves"
	rebalance      = "the input goes to another member"
	crashLosing    = "a leader crashes and loses its tail"
	crashKeeping   = "a leader crashes and keeps its tail"
	failWrite      = "a leader's write fails"
	applyRetention = "retention deletes what it may"
	trimAll        = "an operator trims all records"
	reportEarly    = "the producer learns the outcome before the participants"
	overdue        = "a slot asks for its outcome"
)

func (w *world) Actions(to []action) []action {
	if w.excused() || len(w.queue) == 0 || (w.faults == 0 && len(w.delayed) == 0) { // Finish does the rest
		return to
	}
	for range w.weight {
		to = append(to, action{what: proceed})
	}
	for i := range w.delayed {
		to = append(to, action{arrive, i})
	}
	if w.faults == 0 {
		return to
	}
	add := func(enabled bool, what string, index int) {
		if enabled {
			to = append(to, action{what, index})
		}
	}
	next := w.queue[0]
	current := next.kind < response && next.id == w.producer.request.id
	add(current || next.kind == call || next.kind == store, delay, 0)
	add(current && (next.kind == produce || next.kind == commitOffsets), abandon, 0)
	add(!w.producer.finished, reconnect, 0)
	add(!w.producer.finished, restart, 0)
	add(w.coordinator.mayTimeOut(), timeOut, 0)
	add(true, moveTxn, 0)
	add(true, moveGroup, 0)
	add(w.coordinator.decided.id == w.producer.request.id && !w.producer.finished, reportEarly, 0)
	add(w.group.generation == 0, rebalance, 0)
	for i, p := range w.shards {
		add(true, crashLosing, i)
		add(len(p.unflushed) > 0, crashKeeping, i)
		add(len(p.unflushed) > 0, failWrite, i)
		add(len(p.file) > 0, applyRetention, i)
		add(p.core.View().Ceiling > p.core.View().Start.Offset, trimAll, i)
		add(p.core.View().Staged.Open > 0, overdue, i)
	}
	return to
}

func (w *world) Apply(a action) error {
	w.path = maphash.Comparable(pathSeed, step{w.path, a})
	if a.what != proceed && a.what != arrive {
		w.faults--
	}
	switch a.what {
	case proceed:
		w.deliver(w.take())
	case arrive:
		m := w.delayed[a.index]
		w.delayed = slices.Delete(w.delayed, a.index, a.index+1)
		w.deliver(m)
	case delay:
		w.delay(w.take())
	case abandon:
		m := w.take()
		m.abandoned = true
		w.delayed = append(w.delayed, m)
		w.abandonRequest()
	case reconnect:
		w.reconnect()
	case restart:
		w.startProducer()
	case timeOut:
		w.timeOut()
	case moveTxn:
		w.loadCoordinator()
	case moveGroup:
		w.loadGroup()
	case rebalance:
		w.rebalance()
	case reportEarly:
		w.reportEarly()
	default:
		w.shardFault(a.what, w.shards[a.index])
	}
	w.takeOver()
	return w.Check()
}

func (w *world) take() message {
	m := w.queue[0]
	w.queue = w.queue[1:]
	return m
}

// delay holds a message back until its sender has given up on it.
func (w *world) delay(m message) {
	w.delayed = append(w.delayed, m)
	switch m.kind {
	case call:
		w.send(m)
	case store:
		w.loadCoordinator()
	default:
		w.reconnect()
	}
}

func (w *world) deliver(m message) {
	w.noteArrival(m)
	switch {
	case m.kind == response:
		w.receive(m)
	case m.kind == store:
		w.write(m)
	case m.kind == commitOffsets, m.kind == call && m.call.Participant.Group != "":
		w.stepGroup(m)
	case m.kind == produce, m.kind == call, m.kind >= flush:
		w.serve(w.shards[m.shard], m)
	default:
		w.stepCoordinator(m)
	}
}

// Finish runs without faults until the producer has ended, and then lets the delayed messages arrive.
func (w *world) Finish() error {
	if w.weight == 1 && len(w.Actions(nil)) > 0 { // the search will get to the same end
		return nil
	}
	for steps := 0; w.failure == ""; steps++ {
		var err error
		switch {
		case steps > 2000:
			return errors.New("the system does not come to rest")
		case len(w.queue) > 0:
			err = w.Apply(action{what: proceed})
		case len(w.delayed) > 0:
			err = w.Apply(action{what: arrive})
		default:
			w.checkAtRest()
			return w.Check()
		}
		if err != nil {
			return err
		}
	}
	return w.Check()
}

// Check judges what readers see now.
func (w *world) Check() error {
	for number, a := range w.producer.attempts {
		records := w.visible(number)
		offsets := slices.Contains(w.group.committed, number)
		switch {
		case records > recordsPerAttempt:
			w.fail("transaction %d has %d records: one is repeated", number, records)
		case (records > 0 || offsets) && !a.commitSent:
			w.fail("transaction %d is visible, but its producer has not committed it", number)
		case offsets && records < recordsPerAttempt:
			w.fail("the offsets of transaction %d are visible before its records", number)
		case a.acknowledged && !a.reportedEarly && !offsets:
			w.fail("transaction %d is acknowledged with %d records and without its offsets", number, records)
		}
	}
	if w.excused() {
		sharedWithKafka.Store(w.late.window, true)
	} else if w.failure != "" {
		return errors.New(w.failure)
	}
	return nil
}

func (w *world) visible(attempt int) (records int) {
	for _, p := range w.shards {
		for _, a := range p.visible {
			if a == attempt {
				records++
			}
		}
	}
	return records
}

func (w *world) checkAtRest() {
	if !w.producer.finished {
		w.fail("the producer waits forever for its %v", w.producer.request.kind)
	}
	for number, a := range w.producer.attempts {
		if (w.visible(number) > 0 || a.acknowledged) && !slices.Contains(w.group.committed, number) {
			w.fail("transaction %d is torn: it has %d records and no offsets", number, w.visible(number))
		}
	}
	for _, p := range w.shards {
		if staged := p.core.View().Staged; staged.Open > 0 || staged.Batches > 0 || staged.Bytes != 0 {
			w.fail("shard %d is left with %+v", p.index, staged)
		}
		if !slices.IsSorted(p.visible) {
			w.fail("shard %d has the transactions in the order %v", p.index, p.visible)
		}
	}
	for s := range w.group.slots.Open {
		w.fail("the group is left with the open slot %+v", s)
	}
	if r := w.coordinator.stored; r == nil || r.Transaction.Unfinished() {
		w.fail("the coordinator is left with %+v", r)
	}
	if w.group.successor != absent && w.group.successor != running {
		w.fail("the new member never gets to run")
	}
}
