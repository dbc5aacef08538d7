// SPDX-License-Identifier: Apache-2.0

package explore

import (
	"slices"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/batch"
)

// now is the coordinators' time. A timeout is a fault, so it need not pass.
var now = time.Unix(1_700_000_000, 0).UTC()

// coordinator is the shell of a [txn.Coordinator], with its store.
type coordinator struct {
	stored  *txn.Record
	version int // version of stored

	core    *txn.Coordinator
	term    int
	known   int          // the version that the core has read or written
	writing *txn.Effects // effects that wait for their write
	serving []message    // requests without a response
	decided message      // the last request whose outcome has been reported as stored
}

// loadCoordinator replaces the coordinator. Its predecessor's write and calls are still in flight.
func (w *world) loadCoordinator() {
	c := &w.coordinator
	for _, m := range c.serving {
		w.respond(m, errcode.NotCoordinator, txn.Identity{})
	}
	c.term, c.known, c.writing, c.serving = c.term+1, c.version, nil, nil
	w.late.forget(atCoordinator)
	c.core = txn.Load(now, txn.Start{Record: c.stored, Seed: uint64(c.term)})
	w.performEffects()
}

func (c *coordinator) mayTimeOut() bool { return c.writing == nil && !c.core.Due().IsZero() }

func (w *world) timeOut() {
	w.coordinator.core.Tick(now.Add(time.Hour))
	w.performEffects()
}

func (w *world) stepCoordinator(m message) {
	c := &w.coordinator
	if c.writing != nil {
		w.send(m)
		return
	}
	if m.kind < response {
		c.serving = append(c.serving, m)
	}
	r := txn.Request{Identity: m.identity, Connection: m.connection, To: m}
	switch m.kind {
	case initProducer:
		c.core.Init(r, time.Minute)
	case addPartitions:
		c.core.Add(now, r, []txn.Participant{{Shard: 0}, {Shard: 1}})
	case addOffsets:
		c.core.Add(now, r, []txn.Participant{{Group: "g"}})
	case endCommit, endAbort:
		c.core.End(r, m.kind == endCommit)
	case askAbout:
		c.core.Outcome(m.identity.Producer, m.sequence, m)
	default:
		if m.term == c.term {
			c.core.Done(m.call)
		}
	}
	w.performEffects()
}

func (w *world) performEffects() {
	c := &w.coordinator
	effects := c.core.Effects()
	w.sendResponses(effects.Early)
	switch {
	case effects.Store != nil:
		c.writing = &effects
		w.send(message{kind: store, record: effects.Store, version: c.known, term: c.term})
	case len(effects.Responses) > 0 && c.known != c.version:
		w.loadCoordinator()
	default:
		w.sendEffects(&effects)
	}
}

// write performs a conditional write.
func (w *world) write(m message) {
	c := &w.coordinator
	holds := m.version == c.version
	if holds {
		c.stored, c.version = m.record, c.version+1
	}
	switch {
	case m.term != c.term:
	case holds:
		effects := c.writing
		c.known, c.writing = c.version, nil
		w.sendEffects(effects)
	default:
		w.loadCoordinator()
	}
}

// reportEarly responds as the shell does if the participants take long.
func (w *world) reportEarly() {
	m := w.coordinator.decided
	w.producer.attempts[m.attempt].reportedEarly = true
	w.respond(m, errcode.None, txn.Identity{})
}

// standing returns what the coordinator reports about a slot's transaction.
func (w *world) standing(s *batch.Slot) txn.Standing {
	c := txn.Load(now, txn.Start{Record: w.coordinator.stored})
	c.Outcome(int64(s.Producer-1), s.Number, nil)
	return c.Effects().Responses[0].Standing
}

func (w *world) sendEffects(effects *txn.Effects) {
	for _, c := range effects.Calls {
		w.send(message{kind: call, call: c, shard: int(c.Participant.Shard), term: w.coordinator.term})
	}
	w.sendResponses(effects.Responses)
}

func (w *world) sendResponses(responses []txn.Response) {
	for _, r := range responses {
		m := r.To.(message)
		switch {
		case r.Code == txn.Decided:
			w.coordinator.decided = m
		case m.kind != askAbout:
			w.coordinator.serving = slices.DeleteFunc(w.coordinator.serving, func(x message) bool { return x.id == m.id })
			w.respond(m, r.Code, r.Identity)
		case r.Standing.Outcome != batch.SlotOpen:
			change := txn.Change{Identity: m.identity, Number: m.sequence, State: r.Standing.Outcome}
			w.send(message{kind: call, call: txn.Call{Change: change}, shard: m.shard, term: -1})
		}
	}
}

// group is the shell of a [txn.GroupSlots]. It has one input partition, whose offset is the number of the
// transaction that committed it.
type group struct {
	stored     []txn.GroupSlot[int, int]
	committed  []int // every offset that has been visible
	slots      *txn.GroupSlots[int, int]
	generation int
	joined     int // the generation that the producer knows

	// The member that takes the input over, like an instance of Kafka Streams with a store in shard 0.
	successor progress
	handover  txn.Handover
	awaited   []shard.KafkaProducer // the open slots for which its end offset waits
	restored  []int                 // the records of shard 0 that it has read
	inherited int                   // the transactions before this one are its predecessor's
}

type progress uint8

const (
	absent  progress = iota
	syncing          // it waits for a handover
	listing          // it asks for the end offset
	awaitingSlots
	awaitingRelease
	fetchingOffsets
	running
)

func (w *world) loadGroup() {
	w.group.slots = txn.LoadGroupSlots(now, w.group.stored)
	w.late.forget(atGroup)
}

func (w *world) stepGroup(m message) {
	g := &w.group
	if m.kind == call {
		for _, offset := range g.slots.Change(now, "id", m.call.Change) {
			g.committed = append(g.committed, offset)
		}
		m.kind = done
		w.send(m)
	} else {
		code := g.slots.Admit(txn.Request{Identity: m.identity, Connection: m.connection})
		if code == errcode.None && m.generation != g.generation {
			code = errcode.IllegalGeneration
		}
		if code == errcode.None {
			g.slots.Add(m.identity.Producer, "first", map[int]int{0: m.attempt})
		}
		w.respond(m, code, txn.Identity{})
	}
	for _, s := range g.slots.Unsaved() {
		g.stored = slices.DeleteFunc(g.stored, func(old txn.GroupSlot[int, int]) bool { return old.Producer == s.Producer })
		g.stored = append(g.stored, s)
	}
}

// rebalance gives the input to a new member. Only the handover keeps it from missing its predecessor's records.
func (w *world) rebalance() {
	g := &w.group
	g.generation++
	g.successor = syncing
	g.inherited = len(w.producer.attempts)
	g.handover = g.slots.Handover("second", func(int, int) bool { return true })
}

// openSlots returns the open transactions with staged records in shard 0.
func (w *world) openSlots() []shard.KafkaProducer {
	return slices.DeleteFunc(w.shards[0].core.StagedSlots(), func(p shard.KafkaProducer) bool { return p.Slot.State != batch.SlotOpen })
}

// restore reads shard 0 up to an end offset.
func (w *world) restore(end shard.Answer) {
	g := &w.group
	if end.Err != nil {
		g.successor = listing
		return
	}
	g.successor, g.restored = fetchingOffsets, slices.Clone(w.shards[0].visible[:end.Ack.BaseOffset])
	if len(g.restored)%2 != 0 { // each has two records here
		w.fail("the end offset is inside a transaction")
	}
}

// takeOver advances the new member as far as it can.
func (w *world) takeOver() {
	g := &w.group
	if g.successor == syncing && g.slots.Ended(g.handover) {
		g.successor = listing
	}
	if g.successor == listing {
		g.successor = awaitingSlots
		g.awaited = slices.DeleteFunc(w.openSlots(), func(p shard.KafkaProducer) bool { return !txn.ForCommits.Includes(w.standing(p.Slot)) })
	}
	isAwaited := func(p shard.KafkaProducer) bool {
		return slices.ContainsFunc(g.awaited, func(a shard.KafkaProducer) bool { return a.Epoch == p.Epoch && a.Slot.Number == p.Slot.Number })
	}
	if g.successor == awaitingSlots && !slices.ContainsFunc(w.openSlots(), isAwaited) {
		g.successor = awaitingRelease
		w.step(w.shards[0], &shard.AwaitEnd{To: message{kind: listEnd}})
	}
	if g.successor != fetchingOffsets {
		return
	}
	for s := range g.slots.Open {
		if len(s.Offsets) > 0 { // UNSTABLE_OFFSET_COMMIT
			return
		}
	}
	g.successor = running
	for _, offset := range g.committed {
		if offset < g.inherited && !slices.Contains(g.restored, offset) {
			w.fail("the new member resumes after transaction %d, whose records it has not restored", offset)
		}
	}
}
