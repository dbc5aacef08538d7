// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file runs the import workload. Two importers copy one source, whose offsets have gaps, into one stream.
// The source predicts every record, so readers and groups are checked without a history.

// drawImportPlan draws the brokers and faults of the mixed workload, except those that may lose records.
func drawImportPlan(rng *rand.Rand, cluster bool) plan {
	p := draw(rng, Options{Cluster: cluster})
	l := logPlan{
		ID: batch.LogID{1}, Name: "import0", Shards: 1, MinAck: control.AckQuorum, ImportSource: "cluster/topic",
		SegmentBytes: oneOf[int64](rng, 4<<10, 8<<10, 1<<20),
	}
	l.SetDefaults()
	l.shard.Log = l.Name
	if cluster {
		l.Replicas = oneOf(rng, p.copies...)
	}
	p.logs = []logPlan{l}
	p.drawTiering(rng)
	p.loseNothing()
	return p
}

// loseNothing removes the faults that may lose records, and those that only the mixed workload ends.
func (p *plan) loseNothing() {
	p.outlasting = false
	p.faults = slices.DeleteFunc(p.faults, func(f fault) bool {
		return slices.Contains(misleadingKinds, f.kind) || f.kind == majorityLost || f.kind == longOutage
	})
}

// topic is the source of an import.
type topic struct {
	runs []batch.OffsetRange // the offsets that have records, in order
	end  uint64
}

// drawSource draws more gaps than a shard lists. Most are short, like those of transaction markers.
func drawSource(rng *rand.Rand) *topic {
	s := &topic{}
	gap := func() uint64 { return oneOf[uint64](rng, 0, 1, 1, 1, 1, 1, 2, 2, 3, 3, 70, 1<<33) }
	for range 90 {
		from := s.end + gap()
		s.end = from + 1 + rng.Uint64N(3)
		s.runs = append(s.runs, batch.OffsetRange{From: from, To: s.end})
	}
	s.end += gap()
	return s
}

// runFrom returns the records that begin at or after an offset, up to the next gap. If there are none, both
// bounds are the source's end.
func (s *topic) runFrom(offset uint64) batch.OffsetRange {
	i := sort.Search(len(s.runs), func(i int) bool { return offset < s.runs[i].To })
	if i == len(s.runs) {
		return batch.OffsetRange{From: s.end, To: s.end}
	}
	return batch.OffsetRange{From: max(offset, s.runs[i].From), To: s.runs[i].To}
}

// records returns the offsets of the records from an offset on.
func (s *topic) records(from uint64) (offsets []uint64) {
	for run := s.runFrom(from); run.From < run.To; run = s.runFrom(run.From + 1) {
		offsets = append(offsets, run.From)
	}
	return offsets
}

// drawGap returns each offset of one gap, and the one after it. Of a long gap it has only those near the ends.
func (s *topic) drawGap(rng *rand.Rand) []uint64 {
	var from uint64
	if i := rng.IntN(len(s.runs) + 1); i > 0 {
		from = s.runs[i-1].To
	}
	to := s.runFrom(from).From
	offsets := []uint64{from, min(from+1, to), from + (to-from)/2, to - min(to-from, 1), to}
	slices.Sort(offsets)
	return slices.Compact(offsets)
}

func sourceRecord(offset uint64) batch.Record {
	return batch.Record{Key: fmt.Append(nil, offset%3), Value: fmt.Appendf(nil, "%0100d", offset), Timestamp: 1}
}

func sourceBatch(run batch.OffsetRange) batch.Batch {
	builder := batch.NewBuilder(batch.Limits{})
	for offset := run.From; offset < run.To; offset++ {
		_ = builder.Add(sourceRecord(offset)) // a run is far below the limits
	}
	b, _ := builder.Build(0, 0, batch.None) // nil for an empty run
	return b
}

// playImport runs the import workload.
func (w *world) playImport() {
	l, src := w.ledgers[0], drawSource(w.rng)
	workers := []*sourceWorker{newSourceWorker(l, src, "all", nil), newSourceWorker(l, src, "some", []byte("0"))}
	for n := range 2 {
		w.actors = append(w.actors, &importer{w: w, plan: l.plan, source: src, name: fmt.Sprint("importer ", n)}, workers[n])
		w.actors = append(w.actors, &sourceReader{w: w, plan: l.plan, source: src, ledger: l, name: fmt.Sprint("reader ", n)})
	}
	for _, a := range w.actors {
		a.start()
	}
	w.pulse()
	for _, f := range w.plan.faults {
		w.after(f.at, "fault", func() { w.inject(f.kind, w.victim()) })
	}
	w.runUntil(w.plan.length)
	w.heal()
	if !w.settle(quiet) || !w.auditImport(src) || !w.auditReplicas() || !w.auditArchives() {
		return
	}
	w.logf("the last power cut")
	w.blackout()
	if w.settle(quiet/2) && w.auditImport(src) {
		w.auditReplicas()
	}
}

// auditImport reads the whole log, and then from each offset of some gaps.
func (w *world) auditImport(src *topic) bool {
	l := w.ledgers[0]
	if l.tip != src.end {
		w.violate("%s ends at offset %d, and its source at %d", l.plan.Name, l.tip, src.end)
	}
	r := &sourceReader{w: w, plan: l.plan, source: src, ledger: l, name: "audit", starts: []uint64{0, src.end}}
	for range 3 {
		r.starts = append(r.starts, src.drawGap(w.rng)...)
	}
	r.start()
	return w.await("the audit", r.done)
}

// importer copies the source from wherever the shard ends. It also tries ordinary publishes.
type importer struct {
	caller
	source *topic
	name   string

	end    uint64                  // the highest that the shard has reported
	floor  uint64                  // end when the requests in flight were sent
	corr   uint64                  // correlation id of the latest request
	sent   map[uint64]*wire.Import // the requests in flight; nil for an ordinary publish
	sentAt time.Duration
}

func (x *importer) String() string { return x.name }

func (x *importer) start() { x.w.after(x.w.pace(40*time.Millisecond), x.name, x.step) }

func (x *importer) done() bool { return x.end == x.source.end }

// step sends a few requests without waiting, once the previous ones have ended.
func (x *importer) step() {
	if x.done() {
		return
	}
	x.start()
	if x.busy && x.w.now-x.sentAt > 2*time.Second {
		x.conn.leave()
		x.broken(x.conn)
	}
	if !x.ready(x) {
		return
	}
	x.busy, x.sentAt, x.sent = true, x.w.now, map[uint64]*wire.Import{}
	x.floor = x.end
	x.w.failNextWrite(20)
	if x.w.chance(8) {
		x.send(&wire.Publish{Log: x.plan.ID, Batch: sourceBatch(batch.OffsetRange{To: 1})}, nil)
	}
	end := x.end
	for range 1 + x.w.rng.IntN(3) {
		run := x.source.runFrom(end)
		if run.From > end && x.w.chance(6) { // as if the source ended with this gap for now
			run.From = end + 1 + x.w.rng.Uint64N(run.From-end)
			run.To = run.From
		}
		f := &wire.Import{Log: x.plan.ID, End: end, First: run.From, Batch: sourceBatch(run)}
		x.send(f, f)
		end = run.To
	}
}

func (x *importer) send(f wire.Frame, asImport *wire.Import) {
	x.corr++
	x.sent[x.corr] = asImport
	frame, c := wire.AppendFrame(nil, x.corr, f), x.conn
	c.toBroker(len(frame), func() { c.publish(frame, 0) })
}

func (x *importer) receive(c *conn, frame []byte) {
	if c != x.conn {
		return
	}
	h, body := split(frame)
	request := x.sent[h.Corr]
	delete(x.sent, h.Corr)
	x.busy = len(x.sent) > 0
	var stored wire.Published
	var failure wire.Error
	switch {
	case h.Type == wire.TypeError && failure.Parse(body) == nil:
		x.refused(&failure)
	case wire.ParseFrame(h, &stored, body) != nil:
		x.w.violate("%s cannot read a frame %s", x, h.Type)
	case request == nil:
		x.w.violate("%s: an ordinary publish was stored at offset %d during the import", x, stored.BaseOffset)
	case stored.BaseOffset != request.First:
		x.w.violate("%s: the records of offset %d were stored at %d", x, request.First, stored.BaseOffset)
	default:
		x.w.acked += int(stored.Count)
		x.confirm(stored.BaseOffset + uint64(stored.Count))
		if request.First > request.End {
			x.w.replication["skips"]++
		}
	}
}

func (x *importer) refused(f *wire.Error) {
	latest, _ := f.Details.Get(code.DetailLatest)
	switch {
	case f.Code == code.Conflict:
		x.w.replication["other ends"]++
		x.confirm(latest)
	case f.Class == code.ClassFatal:
		x.w.violate("%s is refused permanently: %s", x, f.Message)
	}
}

// confirm takes an end that the shard has reported. It must be committed, and so can never be lost.
func (x *importer) confirm(end uint64) {
	if end < x.floor {
		x.w.violate("S2 %s: the shard ends at offset %d, but had confirmed %d", x, end, x.floor)
	}
	x.end = max(x.end, end)
}

// sourceReader subscribes at one offset after the other, and compares the records up to the end with the source.
type sourceReader struct {
	caller
	source *topic
	ledger *ledger
	name   string
	starts []uint64 // the offsets that remain; refilled until the faults stop

	next, until uint64 // bounds of the current subscription
	heardAt     time.Duration
}

func (r *sourceReader) String() string { return r.name }

func (r *sourceReader) start() { r.w.after(r.w.between(0, 100*time.Millisecond), r.name, r.step) }

func (r *sourceReader) done() bool { return len(r.starts) == 0 }

func (r *sourceReader) step() {
	if r.done() && r.w.calm {
		return
	}
	r.start()
	if r.done() {
		r.starts = slices.DeleteFunc(r.source.drawGap(r.w.rng), func(offset uint64) bool { return offset > r.ledger.tip })
		return
	}
	if r.busy && r.w.now-r.heardAt > 2*time.Second {
		r.hangUp()
	}
	if !r.ready(r) {
		return
	}
	r.busy, r.heardAt, r.next = true, r.w.now, r.starts[0]
	request := &wire.Subscribe{Log: r.plan.ID, UntilMark: true, Shards: []wire.Start{{Kind: wire.StartOffset, At: r.next}}}
	frame, c := wire.AppendFrame(nil, 1, request), r.conn
	c.toBroker(len(frame), func() { c.subscribe(frame) })
}

func (r *sourceReader) hangUp() {
	r.conn.leave()
	r.broken(r.conn)
}

func (r *sourceReader) receive(c *conn, frame []byte) {
	if c != r.conn {
		return
	}
	r.heardAt = r.w.now
	if err := r.apply(split(frame)); err != nil {
		r.w.violate("R2 %s, from offset %d: %v", r, r.starts[0], err)
	}
}

func (r *sourceReader) apply(h wire.Header, body []byte) error {
	switch h.Type {
	case wire.TypeSubscribed:
		var f wire.Subscribed
		if err := f.Parse(body); err != nil {
			return err
		}
		r.until = f.Shards[0].Latest
		return nil
	case wire.TypeDeliver:
		var f wire.Deliver
		if err := f.Parse(body); err != nil {
			return err
		}
		return r.take(f.Batch)
	case wire.TypeProgress:
		var f wire.Progress
		if err := f.Parse(body); err != nil {
			return err
		}
		return r.passTo(f.Next)
	case wire.TypeEnd:
		return r.ended(body)
	case wire.TypeError:
		var f wire.Error
		if err := f.Parse(body); err != nil || (f.Class == code.ClassFatal && f.Code != code.Quarantined) {
			return fmt.Errorf("refused with %s", describe(h, body))
		}
		r.hangUp()
		return nil
	default:
		return fmt.Errorf("got %s", describe(h, body))
	}
}

func (r *sourceReader) ended(body []byte) error {
	var f wire.End
	if err := f.Parse(body); err != nil {
		return err
	}
	r.hangUp()
	if f.Code != 0 { // the next step tries again
		return nil //nolint:nilerr // the code is a result of the simulation
	}
	if err := r.passTo(r.until); err != nil {
		return err
	}
	r.w.replication["reads from a gap"]++
	r.starts = r.starts[1:]
	return nil
}

// passTo moves the position over offsets that must have no records.
func (r *sourceReader) passTo(offset uint64) error {
	if missed := r.source.runFrom(r.next).From; missed < offset {
		return fmt.Errorf("moved to offset %d without the record %d", offset, missed)
	}
	r.next = max(r.next, offset)
	return nil
}

func (r *sourceReader) take(stored []byte) error {
	for len(stored) > 0 {
		b, err := batch.CheckStored(stored)
		if err != nil {
			return err
		}
		if !b.HasOffsets() {
			return fmt.Errorf("got batch %d, which is not for clients", b.Sequence())
		}
		stored = stored[len(b):]
		var got batch.Record
		for records := b.Records(); ; {
			more, err := records.Next(&got)
			if err != nil {
				return err
			}
			if !more {
				break
			}
			if err := r.takeRecord(records.Offset(), &got); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *sourceReader) takeRecord(offset uint64, got *batch.Record) error {
	if offset < r.starts[0] { // its batch begins before the start
		return nil
	}
	want := r.source.runFrom(r.next)
	if want.From == want.To || offset != want.From || !bytes.Equal(got.Value, sourceRecord(offset).Value) {
		return fmt.Errorf("got %q at offset %d, want the record %d", bytes.TrimLeft(got.Value, "0"), offset, want.From)
	}
	r.next = offset + 1
	return nil
}
