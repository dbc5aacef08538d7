// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/client/simulate"
	"margay.dev/cluster/internal/history"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// mode is how a publisher prevents duplicates.
type mode uint8

const (
	idempotent mode = iota
	named
	anonymous
	deduped
	conditional
	delegated // the owner supplies the batches and handles the responses
)

var modes = []string{"publisher", "named", "anonymous", "dedup", "conditional", "caching"}

const (
	lineWindow      = 4
	deliveryTimeout = 2500 * time.Millisecond
	responseWait    = 1200 * time.Millisecond
	responseMargin  = 200 * time.Millisecond
)

// outgoing is a batch in flight, with the history's ids of its records.
type outgoing struct {
	records    []batch.Record
	ids        []history.ID
	conditions []wire.Condition
	derives    []wire.Derive
	call       wire.CallSettings                  // zero unless the records are calls
	done       func(*wire.Published, *code.Error) // if set, gets the result instead of the history
	acked      func()                             // optional
	created    time.Duration
	level      wire.Ack
	tries      int
	unknown    bool        // an earlier attempt may have stored it
	awaited    bool        // it is concurrent with the later batches
	inquired   bool        // it was overtaken, so its conflict names a version from after the refusal
	shared     bool        // it has ended as a member of an independent batch
	attempts   int         // how often it was sent
	members    []*outgoing // the writes that it joins, if it is an independent batch
}

// publisher drives the Go client's publishing core in place of its goroutine.
type publisher struct {
	w     *world
	plan  *logPlan
	mode  mode
	name  string
	id    uint64 // producer id of a named publisher
	owner uint64 // stands for its credential, which owns its calls
	line  *simulate.Line[*outgoing]
	conn  *conn
	retry time.Duration // earliest time of the next dial
	timer int
	// waiting counts the batches whose retry is scheduled.
	waiting  int
	versions *keys // set for a conditional publisher
	sequence *namedSequence
	// requeues is set if the publisher fences and requeues batches, as it must to let a shard pass them.
	requeues bool
	// gathered holds the writes of the next independent batch.
	gathered []*outgoing
}

func newPublisher(w *world, l *logPlan, m mode, n int) *publisher {
	p := &publisher{w: w, plan: l, mode: m, name: fmt.Sprintf("%s of %s %d", modes[m], l.Name, n), owner: uint64(n)}
	switch m {
	case named:
		p.id = w.rng.Uint64() | 1
		p.sequence = &namedSequence{p: p}
	case conditional:
		p.versions = newKeys(p)
	default:
	}
	p.line = simulate.NewLine[*outgoing](p.config())
	return p
}

func (p *publisher) String() string { return p.name }

func (p *publisher) config() simulate.Config {
	cfg := simulate.Config{
		Window: lineWindow, AnswerWait: responseWait, Margin: responseMargin,
		Wait: func(n int) time.Duration { return p.w.pace(time.Duration(n) * 10 * time.Millisecond) },
	}
	switch p.mode {
	case idempotent, conditional, delegated:
		cfg.NewID = func() uint64 { return p.w.rng.Uint64() | 1 }
	case named:
		cfg.Named = p.id
	default:
	}
	return cfg
}

func (p *publisher) start() { p.later(p.w.between(0, 30*time.Millisecond), p.produce) }

func (p *publisher) done() bool {
	return p.line.Len()+len(p.gathered)+p.waiting == 0 && (p.sequence == nil || !p.sequence.querying)
}

func (p *publisher) later(d time.Duration, run func()) { p.w.after(d, p.name, run) }

// produce publishes a batch and schedules the next.
func (p *publisher) produce() {
	if p.w.calm {
		return
	}
	pace := 60 * time.Millisecond
	if p.mode == conditional {
		pace = 30 * time.Millisecond
	}
	p.later(p.w.pace(pace), p.produce)
	if p.line.Len() > 20 {
		return
	}
	switch p.mode {
	case named:
		p.sequence.more()
	case conditional:
		if p.line.Len() == 0 {
			p.push(p.versions.next())
		}
	case deduped:
		p.push(p.compose(1, true))
	default:
		p.push(p.compose(1+p.w.rng.IntN(4), false))
	}
}

// compose creates a batch of n records.
func (p *publisher) compose(n int, dedup bool) *outgoing {
	o := &outgoing{level: p.level()}
	for range n {
		r := p.record(fmt.Sprintf("%s/%d", p.name, p.w.rng.IntN(3)))
		if dedup {
			r.Headers = []batch.Header{{Key: batch.DedupHeader, Value: fmt.Appendf(nil, "%x", p.w.rng.Uint64())}}
		}
		o.add(p, r, history.Attempt{})
	}
	return o
}

// record creates a unique record.
func (p *publisher) record(key string) batch.Record {
	size := 8 + p.w.rng.IntN(200)
	if p.w.chance(20) {
		size = 3000
	}
	value := make([]byte, 0, size+16)
	value = fmt.Appendf(value, "%016x", p.w.unique())
	for len(value) < size {
		value = binary.LittleEndian.AppendUint64(value, p.w.rng.Uint64())
	}
	return batch.Record{Key: []byte(key), Value: value[:max(size, 16)], Timestamp: p.w.wall().UnixMicro()}
}

func (o *outgoing) add(p *publisher, r batch.Record, a history.Attempt) {
	a.Client, a.Op, a.Key, a.Digest = p.name, "publish", string(r.Key), history.Sum(r.Key, r.Value)
	if p.mode != deduped && p.mode != anonymous && !o.awaited { // their retries are not ordered
		a.Producer = p.name
	}
	o.records, o.created = append(o.records, r), p.w.now
	o.ids = append(o.ids, p.w.history.Begin(a))
}

func (p *publisher) level() wire.Ack {
	if p.plan.MinAck != control.AckNone {
		return wire.AckDefault
	}
	return oneOf(p.w.rng, wire.AckDefault, wire.AckNone, wire.AckLeader)
}

// push publishes a write after all earlier ones.
func (p *publisher) push(o *outgoing) {
	if !p.gather(o) {
		p.seal()
		p.enqueue(o)
	}
}

// enqueue gives a batch to the line.
func (p *publisher) enqueue(o *outgoing) {
	headers := o.records[0].Headers
	p.line.Push(&simulate.Item[*outgoing]{
		Value: o, Deadline: p.w.clock().Add(deliveryTimeout), Conditions: o.conditions, Independent: len(o.members),
		Elsewhere: len(headers) > 0 && headers[0].Key == batch.DedupHeader,
	})
	p.step()
}

// step is one round of the client's publish lane.
func (p *publisher) step() {
	now := p.w.clock()
	p.line.Written(now)
	p.line.Expire(now, "")
	p.finish(nil)
	if p.line.Overdue(now) && p.conn != nil {
		c := p.conn
		c.leave()
		p.broken(c)
		return
	}
	if p.conn == nil && p.line.Len() > 0 && p.w.now >= p.retry {
		if p.conn = p.w.dial(p, p.plan); p.conn != nil {
			p.line.Up()
		} else {
			p.retry = p.w.now + p.w.pace(50*time.Millisecond)
		}
	}
	for p.conn != nil {
		it, ok := p.line.Take(now)
		if !ok {
			break
		}
		p.send(it, now)
	}
	p.sleep(now)
}

// send writes one batch.
func (p *publisher) send(it *simulate.Item[*outgoing], now time.Time) {
	b := batch.NewBuilder(batch.Limits{})
	if it.Independent > 0 {
		b.ShareIDs()
	}
	it.Value.attempts++
	for _, r := range it.Value.records {
		if err := b.Add(r); err != nil {
			p.w.violate("build: %v", err)
			return
		}
	}
	encoded, err := b.Build(it.ID, it.Sequence, batch.None)
	if err != nil {
		p.w.violate("build: %v", err)
		return
	}
	wait := min(it.Deadline.Sub(now), responseWait)
	f := &wire.Publish{
		Log: p.plan.ID, Ack: it.Value.level, TimeoutMs: uint32(max(wait.Milliseconds(), 1)),
		Derives: it.Value.derives, Batch: encoded,
	}
	it.Describe(f, 1)
	f.Passable = f.Passable && p.requeues
	if it.ID == 0 && p.requeues {
		p.w.replication["inquiries"]++
		it.Value.inquired = true
	}
	var frame []byte
	if call := it.Value.call; call.KeepMs != 0 {
		frame = wire.AppendFrame(nil, it.Ticket, &wire.Call{CallSettings: call, Publish: *f})
	} else {
		frame = wire.AppendFrame(nil, it.Ticket, f)
	}
	c := p.conn
	c.toBroker(len(frame), func() { c.publish(frame, p.owner) })
}

// sleep schedules the next step.
func (p *publisher) sleep(now time.Time) {
	at, ok := p.line.Wake(now.Add(-1))
	if p.conn == nil && p.line.Len() > 0 {
		if again := epoch.Add(p.retry); !ok || again.Before(at) {
			at, ok = again, true
		}
	}
	if !ok {
		return
	}
	p.timer++
	n := p.timer
	p.later(max(at.Sub(now), time.Microsecond), func() {
		if n == p.timer {
			p.step()
		}
	})
}

// receive handles a response.
func (p *publisher) receive(c *conn, frame []byte) {
	if c != p.conn {
		return
	}
	h, body := split(frame)
	switch h.Type {
	case wire.TypePublished:
		var f wire.Published
		if err := wire.ParseFrame(h, &f, body); err != nil {
			p.w.violate("answer: %v", err)
			return
		}
		if err := p.line.Note(h.Corr, &f); err != nil {
			p.w.violate("answer: %v", err)
			return
		}
		p.w.countLosers(&f)
		if f.Refusal != nil {
			p.refused(h.Corr, f.Refusal)
			break
		}
		p.line.Stored(h.Corr, f.Reached.Has(wire.ReachedDuplicate))
		p.finish(&f)
	case wire.TypeError:
		var f wire.Error
		if err := f.Parse(body); err != nil {
			p.w.violate("answer: %v", err)
			return
		}
		p.refused(h.Corr, &f)
	default:
		p.w.violate("a publisher was sent %s", h.Type)
	}
	p.step()
}

// refused passes an error to the line.
func (p *publisher) refused(ticket uint64, f *wire.Error) {
	if p.plan.refusesWhenFull() && f.Code == code.StorageFull && f.Err().Details.Set.Has(code.DetailShard) {
		p.w.replication["pushes to a full queue"]++
	}
	if !p.resends(ticket, f.Err()) && p.line.Failed(ticket, f.Err(), p.w.clock()) && p.plan.durable() && p.plan.MinAck != control.AckNone {
		p.w.violate("S7 %s: the shard has lost what it had acknowledged: %s", p.name, f.Message)
	}
	p.finish(nil)
}

// resends reports whether the line has taken a refusal as a reason to requeue or to fence the batch.
func (p *publisher) resends(ticket uint64, err *code.Error) bool {
	switch {
	case !p.requeues:
		return false
	case p.line.Requeue(ticket, err, func(o *outgoing) bool { return o.awaited }):
		p.w.replication["requeued batches"]++
		return true
	default:
		return err.Class == code.ClassFatal && p.line.Fence(ticket, err) == nil
	}
}

func (p *publisher) broken(c *conn) {
	if c != p.conn {
		return
	}
	p.conn = nil
	p.retry = p.w.now + p.w.between(time.Millisecond, 30*time.Millisecond)
	p.line.Lost()
	p.finish(nil)
	p.step()
}

// finish records the completed batches in the history.
func (p *publisher) finish(f *wire.Published) {
	for _, d := range p.line.Finished() {
		if d.Item.Independent > 0 {
			p.finishShared(d)
			continue
		}
		p.end(d.Item.Value, f, d.Err, d.Item.Sequence)
	}
	if p.sequence != nil {
		p.sequence.check()
	}
}

// end records the result of a write. sequence matters only to a named publisher.
func (p *publisher) end(o *outgoing, f *wire.Published, err *code.Error, sequence uint64) {
	err = p.checkInquired(o, err)
	if o.done != nil {
		o.done(f, err)
		return
	}
	if p.mode == deduped && p.retryDedup(o, err) {
		return
	}
	// An unknown outcome stays unknown, even if a restarted named publisher later fails the
	// batch without sending it.
	o.unknown = o.unknown || (err != nil && err.Class == code.ClassUnknown)
	for i, id := range o.ids {
		p.w.history.End(id, p.result(o, f, err, i))
	}
	if err == nil {
		p.acked(o, f)
	}
	switch p.mode {
	case conditional:
		p.versions.learn(o, f, err)
	case named:
		p.sequence.learn(sequence, f, err)
	default:
	}
}

// checkInquired requires that an inquiry's conflict names a version. It removes a version for which the condition
// holds again, because the checkers take a conflict's version to be its cause.
func (p *publisher) checkInquired(o *outgoing, err *code.Error) *code.Error {
	if !o.inquired || err == nil || err.Code != code.Conflict {
		return err
	}
	have, named := err.Details.Get(code.DetailLatest)
	if !named {
		p.w.violate("R16 %s: a conflict names no version: %v", p.name, err)
	}
	index := err.Details.Index
	holds := func(c wire.Condition) bool { return uint64(c.Record) == index && c.Version == have }
	if slices.ContainsFunc(o.conditions, holds) {
		return code.New(code.Conflict, "%s", err.Message).With(code.DetailIndex, index)
	}
	return err
}

// acked records an acknowledgement. f is nil if the response was to another attempt.
func (p *publisher) acked(o *outgoing, f *wire.Published) {
	p.w.acked += len(o.ids)
	if o.acked != nil {
		o.acked()
	}
	if f != nil && f.Reached.Has(wire.ReachedCommitted) {
		l := p.w.ledgerOf(host.Ref{Log: p.plan.ID})
		for i := range o.ids {
			l.retention.sent[f.BaseOffset+uint64(i)] = o.created
		}
	}
}

// retryDedup schedules a retry of a failed record that has a dedup id, and reports whether it did.
func (p *publisher) retryDedup(o *outgoing, err *code.Error) bool {
	o.unknown = o.unknown || (err != nil && err.Class == code.ClassUnknown)
	if err == nil || o.tries >= 6 {
		return false
	}
	o.tries++
	p.waiting++
	p.later(p.w.between(time.Millisecond, 200*time.Millisecond), func() {
		p.waiting--
		p.push(o)
	})
	return true
}

func (p *publisher) result(o *outgoing, f *wire.Published, err *code.Error, i int) history.Answer {
	a := history.Answer{Shard: p.plan.shard}
	switch {
	case err == nil && f != nil:
		a.Outcome, a.Offset, a.Generation = history.Acked, f.BaseOffset+uint64(i), f.Generation
		a.Duplicate, a.Weak = f.Reached.Has(wire.ReachedDuplicate), !f.Reached.Has(wire.ReachedCommitted)
	case err == nil || err.Class == code.ClassUnknown || o.unknown:
		a.Outcome = history.Unknown
	case err.Class == code.ClassRefused:
		a.Outcome = history.Refused
	default:
		a.Outcome = history.Fatal
	}
	if err != nil && err.Code == code.Conflict && a.Outcome == history.Fatal {
		if have, ok := err.Details.Get(code.DetailLatest); ok {
			v := history.Version(have)
			a.Have = &v
		}
	}
	return a
}
