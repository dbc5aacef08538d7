// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// step gives the core an event and checks the effects. It then fires any timer that is already due.
func (w *World) step(ev shard.Event, may permits) error {
	if err := w.once(ev, may); err != nil {
		return err
	}
	return w.until(w.now)
}

// once steps the core and checks the effects. Appended batches are not yet written.
func (w *World) once(ev shard.Event, may permits) error {
	before := len(w.eff.Append)
	w.core.Step(w.now, ev, &w.eff)
	appended := w.eff.Append[before:]
	err := w.effects(may, appended)
	w.eff.Reset()
	return err
}

// effects checks a step's effects in order: appends, deliveries, then responses.
func (w *World) effects(may permits, appended []batch.Batch) error {
	appends := may.some()
	for _, b := range appended {
		if err := w.permitted(&may, b); err != nil {
			return err
		}
		if err := w.ledger.add(b); err != nil {
			return err
		}
	}
	w.unwritten = append(w.unwritten, appended...)
	if err := may.missing(); err != nil {
		return err
	}
	w.noteLength(appends)
	for _, h := range w.eff.Hands {
		if err := w.receive(h); err != nil {
			return err
		}
	}
	if !may.cut { // after a rollback the core has already taken a further step
		if err := w.checkCredit(); err != nil {
			return err
		}
	}
	w.scans = append(w.scans, w.eff.Scans...)
	for _, a := range w.eff.Answers {
		if err := w.checkResponse(a, may.cut); err != nil {
			return err
		}
	}
	for _, c := range w.eff.Committed {
		if c.Batch.Sequence() >= uint64(w.flushed) {
			return fmt.Errorf("batch %d is shown as committed, and %d are flushed (S4)", c.Batch.Sequence(), w.flushed)
		}
	}
	return nil
}

// noteLength records the log's length as the dependency of this step's request, and as the end of
// the claims that the step ended.
func (w *World) noteLength(appends bool) {
	length := uint64(len(w.file) + len(w.unwritten))
	for i := range w.requests {
		if x := &w.requests[i]; x.fresh {
			x.fresh = false
			if appends {
				x.dependsOn = length
			}
		}
	}
	for i := range w.deliveries {
		if h := &w.deliveries[i]; h.endedAt == justNow {
			h.endedAt = length
		}
	}
}

func (w *World) publish() error {
	b, err := w.next(nil)
	if err != nil {
		return err
	}
	w.sent++
	return w.step(&shard.Publish{Batch: b, To: w.addRequest(request{what: doPublish})}, permits{records: true})
}

// next builds the batch of the next message.
func (w *World) next(settles *batch.Settlement) (batch.Batch, error) {
	m := w.setup.Messages[w.sent%len(w.setup.Messages)]
	bl := batch.NewBuilder(batch.Limits{})
	if settles != nil {
		if err := bl.SetSettlement(*settles); err != nil {
			return nil, err
		}
	}
	r := batch.Record{
		Value: []byte{'m', byte('0' + w.sent)}, Timestamp: 1, Priority: m.Priority,
		Delay: time.Duration(m.Delay) * time.Microsecond, TTL: time.Duration(m.TTL) * time.Microsecond,
	}
	if m.Key != "" {
		r.Key = []byte(m.Key)
	}
	if err := bl.Add(r); err != nil {
		return nil, err
	}
	return bl.Build(0, 0, batch.None)
}

func (w *World) write() error {
	w.file = append(w.file, w.unwritten...)
	w.unwritten = nil
	return w.step(shard.Written{Length: uint64(len(w.file))}, permits{})
}

func (w *World) flush() error {
	w.flushed = len(w.file)
	return w.step(shard.Flushed{Length: uint64(w.flushed)}, permits{})
}

// writeFails rolls back the unwritten batches.
func (w *World) writeFails() error {
	w.unwritten = nil
	if err := w.reread(); err != nil {
		return err
	}
	for i := range w.deliveries { // void the deliveries that depended on those batches
		h := &w.deliveries[i]
		if h.resets != w.ledger.resets || h.moved >= uint64(len(w.file)) || w.ledger.messages[h.offset].logged.fate != outstanding {
			h.live, h.returns = false, false
		}
	}
	w.core.Step(w.now, shard.WriteFailed{Err: code.New(code.StorageFull, "full")}, &w.eff)
	var next shard.Effects
	w.core.Step(w.now, &shard.Inspect{Look: w.restored}, &next)
	if err := w.effects(permits{cut: true}, w.eff.Append); err != nil {
		return err
	}
	w.eff = next
	if err := w.effects(permits{ends: w.timedOut()}, w.eff.Append); err != nil {
		return err
	}
	w.eff.Reset()
	return w.until(w.now)
}

// restored finds the claims that are live again because the entry that ended them was rolled back.
// The core restores only those whose consumer is still joined and has credit, and whose message it
// has not redelivered. Of several claims on one message, it restores the latest that it can.
func (w *World) restored(v *group.View) {
	for i := range w.deliveries {
		h := &w.deliveries[i]
		if h.live || h.endedAt <= uint64(len(w.file)) {
			continue
		}
		s, _ := v.StateOf(groupName, h.offset)
		same := s.State == group.StateInFlight && s.Deadline == h.deadline && s.Consumer == w.consumers[h.to].name
		h.live = h.returns && same && claimID(v, h.offset) == h.deliveryID && w.holder(h.offset) == nil
		h.endedAt = 0
	}
}

// reread rebuilds the ledger from the written batches.
func (w *World) reread() (err error) {
	w.ledger, err = ledgerOf(w.file)
	return err
}

// crash replaces the core with one of the next generation, which replays only the newest segment of
// the surviving log.
func (w *World) crash(keeps bool) error {
	if !keeps {
		w.file = slices.Clip(w.file[:w.flushed])
	}
	w.flushed, w.unwritten, w.scans, w.requests = len(w.file), nil, nil, nil
	if err := w.reread(); err != nil {
		return err
	}
	w.noteCrash()
	for _, c := range w.consumers {
		c.member, c.credit = nil, &credit{most: w.setup.Credit}
	}
	for i := range w.deliveries {
		h := &w.deliveries[i]
		h.live, h.entry, h.returns, h.endedAt = false, false, false, 0
	}
	w.highest = 0
	w.cfg.Generation++
	w.core = shard.New(w.cfg)
	from := 0
	for i, b := range w.file {
		if b.IsCheckpointStart() {
			from = i
		}
	}
	for _, b := range w.file[from:] {
		if err := w.core.Replay(b); err != nil {
			return fmt.Errorf("replay the written log: %w", err)
		}
	}
	if n := len(w.file); n > 0 {
		w.core.Recovered(uint64(n), w.file[n-1].NextOffset(), false)
	}
	return w.step(shard.Time{}, permits{ends: w.timedOut()})
}

// roll starts a new segment.
func (w *World) roll() error {
	var segments []shard.Segment
	for _, b := range w.file {
		if b.IsCheckpointStart() {
			segments = append(segments, shard.Segment{BaseSequence: b.Sequence(), BaseOffset: b.BaseOffset()})
		}
		last := &segments[len(segments)-1]
		last.Bytes += int64(b.Size())
		last.LastAppendTime = b.AppendTime()
	}
	return w.step(shard.Tick{Segments: segments}, permits{})
}

// scan completes the oldest requested read of the log, with all committed batches.
func (w *World) scan() error {
	s := w.scans[0]
	w.scans = slices.Clone(w.scans[1:])
	x := group.Scanned{Scan: s, Next: s.From}
	for _, b := range w.file[:w.flushed] {
		if b.HasOffsets() && b.NextOffset() > s.From {
			x.Batches = append(x.Batches, b)
			x.Next = b.NextOffset()
		}
	}
	return w.step(&shard.GroupsScanned{Scanned: x}, permits{})
}

// addRequest records a request and returns its id. It takes the lowest free id, so that ids do not
// distinguish otherwise equal states.
func (w *World) addRequest(a request) int {
	a.fresh = true
	a.id = 1
	for slices.ContainsFunc(w.requests, func(x request) bool { return x.id == a.id }) {
		a.id++
	}
	w.requests = append(w.requests, a)
	return a.id
}
