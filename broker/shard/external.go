// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Bounds of the table of external producers.
const (
	// MaxExternalProducers is the number that a shard remembers for longer than [MinExternalIdle].
	MaxExternalProducers = 100_000
	// MinExternalIdle is the least time for which a producer is remembered after its last write. A
	// longer dedup window extends that time, up to [ProducerIdle].
	MinExternalIdle = 2 * time.Minute
	// ExternalSpan is how far below a producer's highest sequence a batch may be.
	ExternalSpan = ProducerWindow / 2

	// externalBurst is the multiple of [MaxExternalProducers] at which new producers are refused. It bounds
	// the table's memory, and allows for 4,000 new clients a second.
	externalBurst = 5
	// keptExternals is the number of producers that are remembered however long they have been idle. A
	// shard with few clients therefore depends on no clock.
	keptExternals = 256
	// doubtMargin allows for the time that a retry spends between its client and the shard.
	doubtMargin = 30 * time.Second
)

// external is the state of one external producer.
type external struct {
	window  []stored // ascending by offset, including pending batches; never empty
	highest uint64   // the highest sequence in the window
}

func (p *external) newest() *stored { return &p.window[len(p.window)-1] }

// externals is a shard's table of external producers, which are the clients of gateways. They differ
// from other producers in two ways:
//
//   - Their batches are unrelated and arrive in any order, so a sequence is a retry exactly if it is in
//     the window. Every batch that is accepted after sequence s, while s is within [ExternalSpan] of the
//     highest, differs from s by less than that span. There are fewer than [ProducerWindow] such
//     sequences, so s is still in the window.
//   - They are many and never close, so they are forgotten sooner. A retry states its age, and is
//     refused if the shard may have forgotten its original. So is a slow original, which a retry may
//     have overtaken.
type externals struct {
	env
	byID      map[uint64]*external
	announced uint64 // id of the producer whose first batch comes next
	evictAt   int64  // shard time (us) before which evict does nothing
	forgotAt  int64  // shard time (us) after which every write is remembered; 0 if all are
}

func newExternals(e env) externals { return externals{env: e, byID: map[uint64]*external{}} }

// owns reports whether a batch with the producer id belongs to this table.
func (t *externals) owns(id uint64) bool { return id != 0 && (t.byID[id] != nil || t.announced == id) }

// idle returns the time after which a producer may be forgotten.
func (t *externals) idle() time.Duration {
	if len(t.byID) >= t.cfg.MaxExternals {
		return MinExternalIdle
	}
	return t.longIdle()
}

// longIdle is like idle for a table that is not crowded.
func (t *externals) longIdle() time.Duration {
	return min(max(t.cfg.DedupWindow, MinExternalIdle), ProducerIdle)
}

// seenBefore handles a publish that is a retry or that the table refuses, and reports whether it did.
func (t *externals) seenBefore(now int64, p *Publish, eff *Effects) bool {
	t.evict(t.log.at(now))
	was, err := t.check(t.log.at(now), p)
	switch {
	case err != nil:
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
	case was != nil:
		if !t.log.full && t.log.readOnly == nil {
			// Yet another attempt may arrive after the producer is forgotten. The response is true either way.
			_ = t.verdicts.fence(now, p, eff)
		}
		t.replies.duplicate(p, was, eff)
	default:
		return false
	}
	return true
}

// check returns the original if the batch is a retry, an error if it is refused, or neither if it may
// be appended.
func (t *externals) check(at int64, publish *Publish) (*stored, *code.Error) {
	id, seq := publish.Batch.ProducerID(), publish.Batch.ProducerSequence()
	if !publish.External {
		if t.owns(id) { // a reader has seen the id, but only the producer has its secret
			return nil, code.New(code.PermissionDenied, "producer id %x belongs to another client", id)
		}
		return nil, nil
	}
	p := t.byID[id]
	if p != nil && seq <= p.highest {
		if i := slices.IndexFunc(p.window, func(s stored) bool { return s.sequence == seq }); i >= 0 {
			return &p.window[i], nil
		}
		if p.highest-seq >= ExternalSpan {
			return nil, forgotten("its producer has reached sequence %d", seq, p.highest)
		}
	}
	// The size is compared with half of keptExternals, because a rollback can shrink the table.
	if publish.Doubt > t.idle()-doubtMargin && len(t.byID) >= keptExternals/2 {
		forgotSince := t.forgotAt != 0 && t.forgotAt >= at-(publish.Doubt+doubtMargin).Microseconds()
		if forgotSince || !publish.SlowOriginal {
			return nil, forgotten("its first attempt was %v ago", seq, publish.Doubt)
		}
	}
	if limit := externalBurst * t.cfg.MaxExternals; p == nil && len(t.byID) >= limit {
		return nil, code.New(code.ProducersFull, "the shard has reached its limit of %d HTTP producers active within %s: "+
			"reuse clients, or add shards", limit, t.idle()).With(code.DetailLimit, uint64(limit))
	}
	return nil, nil
}

// forgotten returns the error for a batch whose earlier attempt may be stored. No retry can change it.
func forgotten(why string, seq uint64, detail any) *code.Error {
	return code.New(code.OutOfOrder, "the shard cannot tell whether write %d is stored: "+why, seq, detail).WithClass(code.ClassUnknown)
}

// announce logs that a producer is external, unless it is known. The caller appends its batch next.
func (t *externals) announce(now int64, p *Publish, eff *Effects) {
	if id := p.Batch.ProducerID(); p.External && t.byID[id] == nil {
		t.announced = id
		t.log.control(now, eff, batch.ExternalProducer{ID: id})
	}
}

// remember stores an appended batch, if it is an external producer's, and reports whether it is. Only
// batches below ceiling leave a full window, so that a rollback cannot empty it.
func (t *externals) remember(b batch.Batch, ceiling uint64) bool {
	id := b.ProducerID()
	if !t.owns(id) {
		return false
	}
	p := t.byID[id]
	if p == nil {
		p = &external{}
		t.byID[id] = p
		t.announced = 0
	}
	for len(p.window) >= ProducerWindow && p.window[0].base < ceiling {
		p.window = p.window[1:]
	}
	p.window = append(p.window, storedOf(b))
	p.highest = max(p.highest, b.ProducerSequence())
	return true
}

// evict forgets idle producers, oldest first. It scans the table at most once per second. Evictions are
// not logged, so a replay may remember more.
func (t *externals) evict(now int64) {
	if len(t.byID) <= keptExternals || now < t.evictAt {
		return
	}
	t.evictAt = now + time.Second.Microseconds()
	before := len(t.byID)
	t.evictIdle(now-t.longIdle().Microseconds(), keptExternals)
	// Only the table's size shows that producers were forgotten early, also after a restart. It must
	// therefore stay crowded even if every pending batch is rolled back.
	t.evictIdle(now-MinExternalIdle.Microseconds(), t.cfg.MaxExternals+len(t.log.pending))
	if len(t.byID) < before {
		t.forgotAt = now
	}
}

// evictIdle forgets producers whose last write was before a time, but keeps at least keep.
func (t *externals) evictIdle(before int64, keep int) {
	if len(t.byID) <= keep {
		return
	}
	type lastWrite struct{ id, offset uint64 }
	var idle []lastWrite
	for id, p := range t.byID {
		if p.newest().appendTime < before {
			idle = append(idle, lastWrite{id, p.newest().base})
		}
	}
	slices.SortFunc(idle, func(a, b lastWrite) int { return cmp.Compare(a.offset, b.offset) })
	for _, w := range idle[:min(len(idle), len(t.byID)-keep)] {
		delete(t.byID, w.id)
	}
}

// cut forgets the batches from offset on.
func (t *externals) cut(offset uint64) {
	for id, p := range t.byID {
		if p.newest().base >= offset {
			t.set(id, slices.DeleteFunc(p.window, func(s stored) bool { return s.base >= offset }))
		}
	}
}

// set replaces a producer's window. An empty one removes the producer.
func (t *externals) set(id uint64, window []stored) {
	if len(window) == 0 {
		delete(t.byID, id)
		return
	}
	p := &external{window: window}
	for _, s := range window {
		p.highest = max(p.highest, s.sequence)
	}
	t.byID[id] = p
}

// entries returns the table as checkpoint entries, sorted by id.
func (t *externals) entries() []batch.Entry {
	out := make([]batch.Entry, 0, len(t.byID))
	for _, id := range slices.Sorted(maps.Keys(t.byID)) {
		p := t.byID[id]
		e := batch.ExternalProducer{ID: id, LastSequence: p.highest, Generation: p.newest().generation, LastAppend: p.newest().appendTime}
		for _, s := range p.window {
			e.Window = append(e.Window, s.row())
		}
		out = append(out, e)
	}
	return out
}

// load applies an entry of a checkpoint, or an announcement.
func (t *externals) load(e batch.ExternalProducer) {
	if len(e.Window) == 0 {
		t.announced = e.ID
	}
	// A checkpoint does not say whether it lacks producers, but those would be older than its newest.
	t.forgotAt = max(t.forgotAt, e.LastAppend)
	window := make([]stored, len(e.Window))
	for i, s := range e.Window {
		window[i] = storedIn(s)
	}
	t.set(e.ID, window)
}
