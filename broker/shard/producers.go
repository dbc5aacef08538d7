// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"maps"
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// stored is the position of a producer's batch in the log.
type stored struct {
	sequence   uint64 // producer sequence
	base       uint64 // offset of the first record
	count      uint32
	appendTime int64
	generation uint64
	fates      batch.Fates // empty unless the batch was independent and had losers
}

// storedOf returns the position of an appended batch.
func storedOf(b batch.Batch) stored {
	return stored{
		sequence: b.ProducerSequence(), base: b.BaseOffset(), count: uint32(b.Count()),
		appendTime: b.AppendTime(), generation: b.Generation(), fates: b.Fates(),
	}
}

// storedIn returns the position in a checkpoint's row.
func storedIn(row batch.Stored) stored {
	return stored{
		sequence: row.Sequence, base: row.BaseOffset, count: row.Count,
		appendTime: row.AppendTime, generation: row.Generation, fates: row.Fates,
	}
}

// row is the inverse of [storedIn].
func (s *stored) row() batch.Stored {
	return batch.Stored{
		Sequence: s.sequence, BaseOffset: s.base, Count: s.count,
		AppendTime: s.appendTime, Generation: s.generation, Fates: s.fates,
	}
}

// ack returns the acknowledgement of a duplicate, which must wait for the original's commit.
func (s *stored) ack() Ack {
	return Ack{BaseOffset: s.base, Generation: s.generation, AppendTime: s.appendTime, Count: s.count, Committed: true, Duplicate: true}
}

// producer remembers a producer's newest batches, including pending ones, because a retry can
// arrive before the original commits.
type producer struct {
	window []stored // ascending by sequence and by offset; never empty
	epoch  Epoch    // zero unless it is a Kafka producer
}

func (p *producer) newest() *stored { return &p.window[len(p.window)-1] }

// producers is a shard's producer table. Only appended batches create entries: one without a record
// would make its retry look like a duplicate.
type producers struct {
	env
	byID   map[uint64]*producer
	max    int
	closed []CloseProducer // not yet forgotten, oldest first
	// passed holds the highest sequence that has ended as a duplicate or a conflict since the producer's
	// newest batch, by producer id; see [producers.pass].
	passed map[uint64]uint64

	kafka     int                 // number of entries that have an epoch
	families  map[uint64]uint64   // id of each family's newest epoch
	announced batch.KafkaProducer // the latest one; it applies to the next new entry with its id
	evictAt   int64               // shard time (us) before which evict does nothing
}

func newProducers(e env) producers {
	return producers{env: e, byID: map[uint64]*producer{}, families: map[uint64]uint64{}, max: e.cfg.MaxProducers}
}

func (t *producers) len() int { return len(t.byID) }

// native returns the number of producers that have no epoch.
func (t *producers) native() int { return len(t.byID) - t.kafka }

// check returns the original if the batch is a retry, an error if it is refused, or neither if it
// may be appended.
func (t *producers) check(publish *Publish, now int64) (*stored, *code.Error) {
	id, seq, previous := publish.Batch.ProducerID(), publish.Batch.ProducerSequence(), publish.Previous
	if err := t.checkEpoch(publish); err != nil {
		return nil, err
	}
	p := t.byID[id]
	if p == nil {
		if previous != 0 && !t.followsPassed(publish) {
			return nil, code.New(code.ProducerUnknown, "producer %x is unknown to the shard, but continues from sequence %d", id, previous)
		}
		return nil, t.admit(publish.Epoch, now)
	}
	last := p.newest().sequence
	if seq > last && (previous == last || t.followsPassed(publish)) {
		return nil, nil
	}
	window := p.window
	if publish.RetryWindow > 0 {
		window = window[max(len(window)-publish.RetryWindow, 0):]
	}
	if was := findSequence(window, seq); was != nil {
		return was, nil
	}
	err := code.New(code.OutOfOrder, "producer sequence %d claims to follow %d, but the last stored sequence is %d", seq, previous, last).
		With(code.DetailLastSequence, last)
	if seq < window[0].sequence {
		// A sequence missing inside the window was not stored (R5). An older one may have been.
		return nil, err.WithClass(code.ClassUnknown)
	}
	return nil, err
}

// findSequence returns the batch of a window that has a producer sequence, or nil.
func findSequence(window []stored, sequence uint64) *stored {
	i, ok := slices.BinarySearchFunc(window, sequence, func(s stored, want uint64) int { return cmpUint(s.sequence, want) })
	if !ok {
		return nil
	}
	return &window[i]
}

// admit refuses a new producer if its kind has reached its limit. The kinds have separate limits, so
// that neither can lock the other out.
func (t *producers) admit(e Epoch, now int64) *code.Error {
	if t.native() >= t.max || t.kafka >= t.max {
		t.evict(now) // long before the limit of Kafka producers, to keep checkpoints small
	}
	count, limit := t.native(), t.max
	if e.Family != 0 {
		count, limit = t.kafka, t.max*kafkaProducerFactor
	}
	if count < limit {
		return nil
	}
	return code.New(code.ProducersFull,
		"the shard has reached its limit of %d producers active within %s: reuse or close publishers", limit, ProducerIdle).
		With(code.DetailLimit, uint64(limit))
}

func cmpUint(a, b uint64) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}

// end returns the offset after a producer's newest batch, or 0.
func (t *producers) end(id uint64) uint64 {
	p := t.byID[id]
	if p == nil {
		return 0
	}
	return p.newest().base + uint64(p.newest().count)
}

// store remembers an appended batch. Only committed batches leave a full window, so that a rollback
// cannot empty it.
func (t *producers) store(id uint64, s stored, ceiling uint64) {
	delete(t.passed, id)
	p := t.byID[id]
	if p == nil {
		p = t.add(id)
	}
	// A Kafka producer keeps committed batches in addition to its pending ones, which could fill so
	// short a window.
	for p.epoch.Family != 0 && len(p.window) >= kafkaWindow && p.window[kafkaWindow-1].base < ceiling {
		p.window = p.window[1:]
	}
	for len(p.window) >= ProducerWindow && p.window[0].base < ceiling {
		p.window = p.window[1:]
	}
	p.window = append(p.window, s)
}

// add creates the entry of a producer, with an empty window that the caller must fill.
func (t *producers) add(id uint64) *producer {
	p := &producer{}
	t.byID[id] = p
	if t.announced.ID == id {
		p.epoch = Epoch{t.announced.Family, t.announced.Epoch}
		t.announced = batch.KafkaProducer{}
		t.kafka++
		t.noteEpoch(id, p.epoch)
	}
	return p
}

// remove forgets a producer, if it is known.
func (t *producers) remove(id uint64) {
	delete(t.passed, id)
	p := t.byID[id]
	if p == nil {
		return
	}
	delete(t.byID, id)
	if p.epoch.Family != 0 {
		t.kafka--
	}
	if t.families[p.epoch.Family] == id {
		delete(t.families, p.epoch.Family)
	}
}

// cut forgets the batches from offset on.
func (t *producers) cut(offset uint64) {
	t.passed = nil // a passed batch may depend on one of them, and is then sent again
	for id, p := range t.byID {
		for len(p.window) > 0 && p.newest().base >= offset {
			p.window = p.window[:len(p.window)-1]
		}
		if len(p.window) == 0 {
			t.remove(id)
		}
	}
	for id, p := range t.byID { // a removed epoch may have replaced one that remains
		t.noteEpoch(id, p.epoch)
	}
}

// evict forgets producers that have been idle for longer than any client retries. Evicting an active
// producer would let its retry be stored twice. It scans the table at most once per second.
func (t *producers) evict(now int64) {
	if now < t.evictAt {
		return
	}
	oldest := now
	for id, p := range t.byID {
		if now-p.newest().appendTime > ProducerIdle.Microseconds() {
			t.remove(id)
			continue
		}
		oldest = min(oldest, p.newest().appendTime)
	}
	t.evictAt = max(oldest+ProducerIdle.Microseconds(), now+time.Second.Microseconds())
}

// CloseProducer reports that a producer will send nothing more, not even a retry, so that the shard
// need not remember it for [ProducerIdle]. It has no response.
type CloseProducer struct {
	ID uint64

	end uint64 // offset after the producer's newest batch when it closed
}

func (CloseProducer) shardEvent() {}

// retire queues a producer to be forgotten. Producers are forgotten in bulk, so that closing
// rarely costs a write. A restart loses the queue, which leaves at most an eighth of the table to
// idle expiry.
func (t *producers) retire(now int64, ev CloseProducer, eff *Effects) {
	if ev.end = t.end(ev.ID); t.log.lost != nil || ev.end == 0 {
		return
	}
	if t.closed = append(t.closed, ev); len(t.closed) > t.max/8 {
		t.forgetClosed(now, (len(t.closed)+1)/2, eff)
	}
}

// forgetClosed removes the n producers that closed first, and logs that so a replay does the same.
// If the write fails they stay removed, which is harmless because they never retry.
func (t *producers) forgetClosed(now int64, n int, eff *Effects) {
	var removed []batch.Entry
	for _, p := range t.closed[:n] {
		if t.end(p.ID) == p.end { // otherwise the ID is in use again
			t.remove(p.ID)
			removed = append(removed, batch.Producer{ID: p.ID})
		}
	}
	t.closed = slices.Delete(t.closed, 0, n)
	if len(removed) > 0 {
		t.log.beginControl(now, entrySize*int64(len(removed)), eff)
		t.log.control(now, eff, removed...)
	}
}

// ProducerLast returns the sequence and offset of a producer's last committed batch. It ignores
// pending batches, which the producer would skip even if they were rolled back.
func (c *Core) ProducerLast(id uint64) (sequence, offset uint64, known bool) {
	if s, ok := c.slots.committed(id, c.log.mark); ok {
		return s.LastSequence, 0, s.LastSequence > 0
	}
	p := c.producers.byID[id]
	if p == nil {
		return 0, 0, false
	}
	for _, s := range slices.Backward(p.window) {
		if s.base < c.log.ceiling {
			return s.sequence, s.base, true
		}
	}
	return 0, 0, false
}

// entries returns the table as control entries, sorted by ID.
func (t *producers) entries() []batch.Entry {
	ids := slices.AppendSeq(make([]uint64, 0, len(t.byID)), maps.Keys(t.byID))
	slices.Sort(ids)
	out := make([]batch.Entry, 0, len(ids))
	for _, id := range ids {
		if epoch := t.byID[id].epoch; epoch.Family != 0 {
			out = append(out, epoch.entry(id))
		}
		w := t.byID[id].window
		w = w[max(0, len(w)-ProducerWindow):]
		e := batch.Producer{ID: id, LastSequence: w[len(w)-1].sequence, Generation: w[len(w)-1].generation, LastAppend: w[len(w)-1].appendTime}
		for _, s := range w {
			e.Window = append(e.Window, s.row())
		}
		out = append(out, e)
		if fates, ok := e.Fates(); ok {
			out = append(out, fates)
		}
	}
	return out
}

// load applies a producer entry. An empty window removes the producer.
func (t *producers) load(e batch.Producer) {
	t.remove(e.ID)
	if len(e.Window) == 0 {
		t.announced = batch.KafkaProducer{}
		return
	}
	p := t.add(e.ID)
	for _, s := range e.Window {
		p.window = append(p.window, storedIn(s))
	}
}

// loadFates applies the entry that follows that of a producer with losers.
func (t *producers) loadFates(e batch.ProducerFates) {
	p := t.byID[e.ID]
	if p == nil { // a repair has removed its entry
		return
	}
	for _, row := range e.Rows {
		if s := findSequence(p.window, row.Sequence); s != nil {
			s.fates = row.Fates
		}
	}
}

// A duplicate or a conflict ends a batch without storing it, and so does an independent batch without a winner. Its
// producer's later batches are usually in flight already, and name it as their predecessor. The leader therefore lets
// them pass:
//
//  1. The leader remembers the producer's highest sequence that ended in that way, if the publish is
//     [Publish.Passable]. That batch has named a predecessor that is stored or has ended, so the same holds
//     for all sequences up to it.
//  2. The leader accepts any of those sequences as a predecessor.
//  3. Once a later batch is stored, the producer's table refuses the earlier sequences as out of order.
//  4. A producer's first stored batch passes none. The batches before it name no stored predecessor, so their
//     late attempts would be accepted once the producer is evicted. The client must fence them first.
//
// A transient refusal is sent again under its sequence, so its successors must fail. So must those of a
// named producer, whose next process may give a sequence to another record.
//
// Nothing of this is logged, and forgetting it is always safe: it costs the producer one resend.

// maxPassed bounds the producers whose latest batch has ended without being stored.
const maxPassed = 1024

// pass is step 1.
func (t *producers) pass(p *Publish) {
	id := p.Batch.ProducerID()
	if !p.Passable || id == 0 || p.External {
		return
	}
	if t.passed == nil || len(t.passed) >= maxPassed {
		t.passed = map[uint64]uint64{}
	}
	t.passed[id] = max(t.passed[id], p.Batch.ProducerSequence())
}

// followsPassed is step 2.
func (t *producers) followsPassed(p *Publish) bool {
	if t.cfg.replicated() && t.cfg.Rule < AckQuorum {
		return false // a failover could undo step 3, and a late copy of the passed batch could then be stored
	}
	passed, ok := t.passed[p.Batch.ProducerID()]
	return ok && p.Previous <= passed
}

// checkFirst is step 4. It examines a batch that would otherwise be appended.
func (t *producers) checkFirst(p *Publish) *code.Error {
	id := p.Batch.ProducerID()
	if _, passed := t.passed[id]; !passed || p.isKept() || t.byID[id] != nil || p.Previous == 0 {
		return nil
	}
	return code.New(code.ProducerUnknown, "producer %x has stored nothing in the shard, but continues from sequence %d", id, p.Previous)
}
