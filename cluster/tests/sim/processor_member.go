// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"strconv"
	"time"

	"margay.dev/client/simulate"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// settledTicks is the number of ticks without a commit after which a member has finished. An idle owner
// compares its destinations with their sequences in that time.
const settledTicks = 65

// member drives the processor's core for one input shard, in place of the client's goroutines. It is also the handler.
type member struct {
	p     *processing
	w     *world
	name  string
	shard int
	cfg   simulate.OwnerConfig
	slow  bool // it reads and handles the input slowly, until the faults stop

	owner       *simulate.Owner // nil between two owners, and after the end
	closing     bool
	frozenUntil time.Duration
	stepping    bool // a step is scheduled
	subscribed  bool
	next        uint64 // offset of the next record to deliver
	idleTicks   int
}

func (p *processing) newMember(shard int) *member {
	w, input := p.w, p.inputs[0].plan.ID
	m := &member{p: p, w: w, name: fmt.Sprintf("member %d of input shard %d", w.unique(), shard), shard: shard, slow: w.chance(4)}
	m.cfg = simulate.OwnerConfig{
		Name: processorName, Input: input, Shard: uint32(shard), Definition: simulate.Definition{InputID: input},
		StateShards: len(p.states), ShardOf: p.shardOf, Rand: w.rng.Uint64,
		Memory: oneOf(w.rng, 0, 1<<10, 1<<20), RoundRecords: oneOf(w.rng, 2, 8, 0),
	}
	w.actors = append(w.actors, m)
	m.run(simulate.NewOwner(m.cfg, m))
	return m
}

func (m *member) String() string { return m.name }

func (*member) start() {}

func (m *member) done() bool {
	if m.closing || m.owner == nil {
		return m.closing && m.owner == nil
	}
	at, ok := m.owner.Position()
	return ok && at.Offset == m.p.inputs[m.shard].tip && m.idleTicks >= settledTicks
}

// stop kills the member. Its attempts in flight may still arrive.
func (m *member) stop() { m.owner, m.closing = nil, true }

func (m *member) close() {
	m.closing = true
	if m.owner != nil {
		m.owner.Close()
	}
}

// later schedules work of the present owner. It waits while the member is frozen, and is dropped if the owner ends.
func (m *member) later(d time.Duration, work func()) {
	owner := m.owner
	m.w.after(d, "member", func() {
		switch {
		case m.owner != owner:
		case m.w.now < m.frozenUntil:
			m.later(m.frozenUntil-m.w.now, work)
		default:
			work()
		}
	})
}

// pause draws a delay, which is much longer for a slow member.
func (m *member) pause(most time.Duration) time.Duration {
	if m.slow && !m.w.calm {
		most *= 10
	}
	return m.w.between(0, most)
}

func (m *member) run(o *simulate.Owner) {
	m.owner, m.stepping, m.subscribed, m.idleTicks = o, false, false, 0
	m.poll()
}

// poll delivers some new records. It also ticks, far more often than once a second, to keep runs short.
func (m *member) poll() {
	m.later(m.pause(40*time.Millisecond), m.poll)
	if input := &m.p.input[m.shard]; m.subscribed && input.catchUp() {
		for n := 1 + m.w.rng.IntN(30); n > 0 && m.owner.Wants() && m.next < uint64(len(input.records)); n-- {
			m.owner.Deliver(input.records[m.next])
			m.next++
		}
		if m.slow && m.next < uint64(len(input.records)) {
			m.w.replication["lagging readers"]++
		}
	}
	if m.w.calm || m.w.chance(8) {
		m.owner.Tick()
		m.idleTicks++
	}
	m.wake()
}

func (m *member) wake() {
	if !m.stepping {
		m.stepping = true
		m.later(m.pause(2*time.Millisecond), m.step)
	}
}

// step is one iteration of the client's loop.
func (m *member) step() {
	o := m.owner
	m.stepping = false
	for range 1 + m.w.rng.IntN(10) {
		o.Step()
	}
	for _, a := range o.Actions() {
		m.perform(a)
	}
	if end := o.Ended(); end != nil {
		m.ended(end)
	} else if o.Runnable() {
		m.wake()
	}
}

// ended checks why the owner has ended, and starts its successor.
func (m *member) ended(end *simulate.End) {
	m.w.logf("the owner of %s ends: %+v", m, *end)
	switch cause := end.Block.Cause; {
	case end.Kind == simulate.Fatal:
		m.w.violate("%s has failed: %v", m, end.Err)
	case end.Kind != simulate.Blocked:
	case cause == simulate.CauseHandler, cause == simulate.CauseCommit, cause == simulate.CauseEffects:
		m.w.replication["blocks by "+string(cause)]++ // these end with their fault
	case cause == simulate.CauseDiverged && m.p.replaced != nil:
		m.p.resume(m.shard)
	default:
		m.w.violate("%s is blocked although nothing was lost: %s", m, end.Block.Reason)
	}
	previous := m.owner
	m.owner = nil
	m.later(m.w.between(0, 50*time.Millisecond), func() {
		if !m.closing {
			m.run(previous.Successor(m.cfg, m))
		}
	})
}

func (m *member) perform(action simulate.Action) {
	p := m.p
	switch a := action.(type) {
	case *simulate.Subscribe:
		m.later(m.w.latency(), func() {
			m.subscribed, m.next = true, a.From.Offset
			m.owner.Done(a, simulate.Result{})
		})
	case *simulate.Read:
		keys := a.Keys
		if m.w.chance(4) { // as if the response were full
			keys = keys[:1+m.w.rng.IntN(len(keys))]
		}
		m.try(a, &p.states[a.Shard], getting(keys))
	case *simulate.Commit:
		m.idleTicks = 0
		m.try(a, &p.states[a.Shard], m.w.committing(a.Writes))
	case *simulate.Send:
		m.try(a, p.destination(a.To), m.sending(a))
	case *simulate.Probe:
		m.try(a, p.destination(a.To), probing(p.producer(a.Producer)))
	}
}

func (p *processing) producer(name string) wire.KeptProducer {
	return wire.KeptProducer{State: p.states[0].plan.ID, Name: name}
}

// destination returns the variable that holds a shard's log, because a restore replaces that log between attempts.
func (p *processing) destination(to simulate.Destination) **ledger {
	if to.Name == "counters" {
		return &p.counters
	}
	return &p.outputs[to.Shard]
}

func (m *member) sending(a *simulate.Send) request {
	f := wire.Publish{Kept: m.p.producer(a.Producer), Previous: a.Previous}
	var records []batch.Record
	for i, e := range a.Effects {
		if e.Op != 0 {
			e.Value = strconv.AppendInt(nil, e.Delta, 10)
			f.Derives = append(f.Derives, wire.Derive{Record: uint32(i), Op: e.Op})
		}
		records = append(records, batch.Record{Key: e.Key, Value: e.Value})
	}
	return m.w.publishing(f, f.Kept.ID(), a.Sequence, records)
}

// try repeats a request until it has a result. Until the faults stop, it may report any error instead.
func (m *member) try(a simulate.Action, l **ledger, r request) {
	w, owner := m.w, m.owner
	m.later(w.between(0, time.Millisecond), func() {
		woken := m.frozenUntil > 0 && m.p.owners[m.shard] != m
		w.exchange(*l, r, func(got reply) {
			if m.owner != owner {
				return
			}
			m.count(got, woken)
			result, final := m.resultOf(got)
			if !final {
				m.later(w.between(0, 100*time.Millisecond), func() { m.try(a, l, r) })
				return
			}
			m.later(0, func() {
				owner.Done(a, result)
				m.wake()
			})
		})
	})
}

func (m *member) resultOf(got reply) (r simulate.Result, final bool) {
	if got.err == nil {
		return got.Result, true
	}
	r.Code, r.Err = got.err.Code.Error(), got.err
	switch {
	case got.err.Code == code.Conflict:
		r.Outcome = simulate.Conflict
	case got.err.Code == code.OutOfOrder:
		r.Outcome = simulate.OutOfOrder
		r.Last, _ = got.err.Details.Get(code.DetailLastSequence)
	case !m.w.calm && m.w.chance(3):
		// A refusal may hide a stored batch too, because it may be the response to a retry.
		r.Outcome = oneOf(m.w.rng, simulate.Unknown, simulate.Refused)
	default:
		return r, false
	}
	return r, true
}

// count counts the responses that the tests must reach. A zombie is a member that was frozen and replaced.
func (m *member) count(got reply, zombie bool) {
	var kind string
	switch {
	case got.duplicate:
		kind = "repeated batches"
	case got.err == nil:
		return
	case got.err.Code == code.Conflict:
		kind = "conflicts"
	case got.err.Code == code.OutOfOrder:
		kind = "overtaken batches"
	case got.err.Code == code.StorageFull:
		kind = "full disks"
	default:
		return
	}
	m.w.replication[kind]++
	if zombie {
		m.w.replication[kind+" of zombies"]++
	}
}

// Handle runs the model's handler. A run that fails has changed the state already.
func (m *member) Handle(r *simulate.InputRecord, s *simulate.State) ([]simulate.Effect, *simulate.Failure) {
	if s.Decoded == nil {
		s.Decoded = m.p.decodeState(s.Value)
	}
	run := m.p.model.handle(inputRecord{series{m.shard, string(r.Key)}, r.Offset}, s.Decoded.(int))
	s.Decoded = run.number
	if run.stateless {
		s.Decoded = 0
	}
	if !m.w.calm && m.w.chance(40) {
		return nil, &simulate.Failure{Cause: oneOf(m.w.rng, simulate.CauseRecord, simulate.CauseHandler), Reason: "bad luck"}
	}
	return m.effectsOf(run), nil
}

func (m *member) Encode(s *simulate.State) ([]byte, *simulate.Failure) {
	if s.Decoded == 0 {
		return nil, nil
	}
	return encodeState(s.Decoded.(int)), nil
}

func (m *member) Reject(r *simulate.InputRecord, _ *simulate.Failure) ([]simulate.Effect, *simulate.Failure) {
	m.w.replication["rejected records"]++
	return m.effectsOf(m.p.model.reject(inputRecord{series{m.shard, string(r.Key)}, r.Offset})), nil
}

func (m *member) effectsOf(run *handlerRun) (effects []simulate.Effect) {
	for i := range run.publishes {
		to := simulate.Destination{Log: batch.LogID{1, 1}, Name: "output", Shard: uint32(m.w.rng.IntN(m.p.outputShards))}
		effects = append(effects, simulate.Effect{To: to, Value: fmt.Appendf(nil, effectFormat, i, run.number)})
	}
	if run.amount != 0 {
		to := simulate.Destination{Log: m.p.counters.plan.ID, Name: "counters"}
		effects = append(effects, simulate.Effect{To: to, Key: []byte(run.counter), Op: wire.OpAdd, Delta: run.amount})
	}
	return effects
}
