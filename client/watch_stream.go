// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"

	"margay.dev/client/internal/fold"
	"margay.dev/client/internal/frames"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// keepWatchBuffer is the largest read buffer that is reused.
const keepWatchBuffer = 4 << 20

// send writes pending requests until the lane ends.
func (l *watchLeg) send(ctx context.Context, lane *session.Lane) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var buf []byte
	for {
		var at time.Time
		if buf, at = l.next(buf[:0]); len(buf) > 0 {
			if lane.Write(buf) != nil {
				return
			}
			continue
		}
		resetTimer(timer, at)
		select {
		case <-l.kick:
		case <-timer.C:
		case <-ctx.Done():
			return
		}
	}
}

func (l *watchLeg) read(lane *session.Lane) (useful bool, _ error) {
	var buf []byte
	for {
		h, err := lane.ReadSupported()
		if err != nil {
			return useful, err
		}
		switch h.Type {
		case wire.TypeDeliver, wire.TypeDeliverSlice:
		case wire.TypeWatchEntries:
			if h.Size > frames.MaxEntries {
				return useful, code.New(code.Protocol, "frame %s: body of %d bytes is too large", h.Type, h.Size)
			}
		default:
			if h.Size > frames.MaxSmall {
				return useful, code.New(code.Protocol, "frame %s: body of %d bytes is too large", h.Type, h.Size)
			}
		}
		if buf, err = lane.AppendBody(buf[:0]); err != nil {
			return useful, err
		}
		if err := l.take(h, buf); err != nil {
			return useful, err
		}
		useful = true
		if cap(buf) > keepWatchBuffer {
			buf = nil
		}
	}
}

// take processes one frame. It does not retain body.
func (l *watchLeg) take(h wire.Header, body []byte) error {
	l.reading <- struct{}{}
	defer func() { <-l.reading }()
	defer func() {
		for _, call := range l.deferred {
			call()
		}
		l.deferred = nil
	}()
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.wake()
	switch h.Type {
	case wire.TypeDeliver:
		var f wire.Deliver
		if err := f.Parse(body); err != nil {
			return err
		}
		return l.takeBatches(f.Shard, f.Batch)
	case wire.TypeDeliverSlice:
		var f wire.DeliverSlice
		if err := f.Parse(body); err != nil {
			return err
		}
		return l.takeSlices(f.Shard, f.Slices)
	case wire.TypeWatched:
		var f wire.Watched
		if err := wire.ParseFrame(h, &f, body); err != nil {
			return err
		}
		l.takeWatched(&f)
	case wire.TypeWatchEntries:
		var f wire.WatchEntries
		if err := f.Parse(body); err != nil {
			return err
		}
		l.takeEntries(&f)
	case wire.TypeWatchDone:
		var f wire.WatchDone
		if err := f.Parse(body); err != nil {
			return err
		}
		l.step(f.ID, func(w *Watch, ordinal int) fold.Outcome { return w.fold.Done(ordinal) })
	default:
		return l.takeNote(h, body)
	}
	return nil
}

// takeNote handles frames about the lane or the end of a watch. The caller holds mu.
func (l *watchLeg) takeNote(h wire.Header, body []byte) error {
	switch h.Type {
	case wire.TypeGap:
		var f wire.Gap
		if err := f.Parse(body); err != nil {
			return err
		}
		l.takeGap(&f)
	case wire.TypeProgress:
		var f wire.Progress
		if err := f.Parse(body); err != nil {
			return err
		}
		if f.Next > l.at[f.Shard].Offset {
			l.at[f.Shard] = fold.Start{Offset: f.Next, Generation: f.Generation}
		}
	case wire.TypeWatchEnd:
		var f wire.WatchEnd
		if err := f.Parse(body); err != nil {
			return err
		}
		l.takeEnd(&f)
	case wire.TypeError:
		err := l.target.Failed(frames.Error(body))
		if h.Corr == 0 {
			return err
		}
		if l.leader.yields(err) {
			return errYielded()
		}
		l.ended(h.Corr, err)
	default:
		return frames.Unexpected(h, "watch")
	}
	return nil
}

// step applies f to the watch with the given id, if it is still registered. The caller holds mu.
func (l *watchLane) step(id uint64, f func(w *Watch, ordinal int) fold.Outcome) {
	ref, ok := l.ids[id]
	if !ok {
		return
	}
	ref.w.mu.Lock()
	o := f(ref.w, ref.ordinal)
	ref.w.mu.Unlock()
	l.touch(ref.w)
	l.applyOutcome(ref.w, ref.ordinal, o)
}

func (l *watchLeg) takeWatched(f *wire.Watched) {
	l.wait.Reset()
	if f.From < l.at[f.Shard].Offset { // the log was truncated
		delete(l.at, f.Shard)
	}
	l.clocks.set(f.Shard, f.Now)
	l.step(f.ID, func(w *Watch, ordinal int) fold.Outcome {
		w.trouble = nil
		if _, lost := w.lost[ordinal]; lost {
			delete(w.lost, ordinal)
			l.reportConnected(w) // does nothing while the leg is not up
		}
		if w.fold.SnapshotAtRisk(ordinal, f.LastLoss, w.list != nil) {
			return fold.MustReset
		}
		return w.fold.Watched(ordinal, f.From, f.Generation, f.How)
	})
	if l.up {
		return
	}
	l.up = true
	for w := range l.watches {
		if l.serves(w) {
			l.reportConnected(w)
		}
	}
}

// reportConnected queues an OnStatus call if all shards serve the watch. The caller holds mu.
func (l *watchLane) reportConnected(w *Watch) {
	if w.cfg.onStatus != nil && l.connected(w) {
		l.deferred = append(l.deferred, func() { w.report(Status{Connected: true}) })
	}
}

func (l *watchLane) takeEntries(f *wire.WatchEntries) {
	for i := range f.Entries {
		e := &f.Entries[i]
		l.step(f.ID, func(w *Watch, ordinal int) fold.Outcome {
			c := newChange(e.Key, e.Value, e.Headers)
			c.Kind, c.Offset, c.Generation, c.AppendTime, c.Expires = fold.Kind(e.Kind), e.Offset, e.Generation, e.AppendTime, e.Expires
			o := w.fold.History(ordinal, c)
			l.crowd(w)
			return o
		})
		l.relieve()
	}
}

func (l *watchLane) takeGap(f *wire.Gap) {
	for w := range l.watches {
		ordinal, ok := w.ordinal(f.Shard)
		if !ok {
			continue
		}
		w.mu.Lock()
		o := w.fold.Gap(ordinal, f.To)
		w.mu.Unlock()
		if o != fold.GoOn {
			l.touch(w)
			l.applyOutcome(w, ordinal, o)
		}
	}
	if f.To > l.at[f.Shard].Offset {
		l.at[f.Shard] = fold.Start{Offset: f.To, Generation: l.at[f.Shard].Generation}
	}
}

func (l *watchLeg) takeEnd(f *wire.WatchEnd) {
	err := code.New(code.Unavailable, "the broker ended the watch of shard %d", f.Shard)
	if f.Code != 0 {
		err = code.New(f.Code, "watch of shard %d: %s", f.Shard, f.Message)
	}
	if f.ID != 0 {
		l.ended(f.ID, err)
		return
	}
	for id, ref := range l.ids {
		if ref.w.shards[ref.ordinal] == f.Shard {
			l.ended(id, err)
		}
	}
}

// takeBatches processes the batches of a delivery. The caller holds mu.
func (l *watchLane) takeBatches(shard uint32, rest []byte) error {
	for len(rest) > 0 {
		b, err := batch.CheckStored(rest)
		if err != nil {
			return code.New(code.CorruptBatch, "decode changes of shard %d from offset %d: %w", shard, l.at[shard].Offset, err)
		}
		rest = rest[len(b):]
		if !b.HasOffsets() {
			continue
		}
		l.records.Reset(b)
		src := source{appendTime: b.AppendTime(), expired: b.IsExpired(), end: fold.Start{Offset: b.NextOffset(), Generation: b.Generation()}}
		if err := l.takeRecords(shard, &l.records, &src); err != nil {
			return err
		}
	}
	return nil
}

func (l *watchLane) takeSlices(shard uint32, rest []byte) error {
	for len(rest) > 0 {
		s, err := batch.CheckSlice(rest)
		if err != nil {
			return code.New(code.CorruptBatch, "decode changes of shard %d from offset %d: %w", shard, l.at[shard].Offset, err)
		}
		rest = rest[len(s):]
		l.sliced.Reset(s)
		src := source{appendTime: s.AppendTime(), expired: s.IsExpired(), end: fold.Start{Offset: s.NextOffset(), Generation: s.Generation()}}
		if err := l.takeRecords(shard, &l.sliced, &src); err != nil {
			return err
		}
	}
	return nil
}

// source holds the fields common to a batch's changes. end is the position after the batch.
type source struct {
	appendTime int64
	expired    bool
	end        fold.Start
}

// takeRecords gives each record to the watches whose filter its key matches. They share one change.
// The caller holds mu.
func (l *watchLane) takeRecords(shard uint32, records interface {
	Next(rec *batch.Record) (bool, error)
	Offset() uint64
}, src *source,
) error {
	l.clocks.correct(shard, src.appendTime)
	before := l.at[shard].Generation
	if before == 0 {
		before = src.end.Generation
	}
	var rec batch.Record
	for {
		ok, err := records.Next(&rec)
		if err != nil {
			return code.New(code.CorruptBatch, "decode changes of shard %d from offset %d: %w", shard, l.at[shard].Offset, err)
		}
		if !ok {
			break
		}
		if rec.Key == nil {
			continue
		}
		var c *fold.Change
		l.index.Each(rec.Key, func(w *Watch) {
			ordinal, of := w.ordinal(shard)
			// The broker sends each live change once for all watches, so it cannot hide a key from some.
			if !of || batch.Hides(w.cfg.filter.Value, rec.Key) {
				return
			}
			if c == nil {
				c = src.change(&rec, records.Offset(), before)
			}
			w.mu.Lock()
			o := w.fold.Live(ordinal, c)
			l.crowd(w)
			w.mu.Unlock()
			l.touch(w)
			l.applyOutcome(w, ordinal, o)
		})
		l.relieve()
		before = src.end.Generation
	}
	l.at[shard] = src.end
	return nil
}

func (src *source) change(rec *batch.Record, offset, before uint64) *fold.Change {
	c := newChange(rec.Key, rec.Value, batch.AppendHeaders(nil, rec.Headers))
	c.Offset, c.Generation, c.Before, c.AppendTime = offset, src.end.Generation, before, src.appendTime
	switch {
	case rec.Value != nil:
		c.Kind = fold.Put
		if rec.TTL > 0 {
			c.Expires = src.appendTime + rec.TTL.Microseconds()
		}
	case src.expired:
		c.Kind = fold.Expired
	default:
		c.Kind = fold.Deleted
	}
	return c
}

// newChange copies a change out of its frame.
func newChange(key, value, headers []byte) *fold.Change {
	c := &fold.Change{Key: string(key)}
	own := make([]byte, 0, len(value)+len(headers))
	if own = append(own, value...); value != nil {
		c.Value = own[:len(value):len(value)]
	}
	if len(headers) > 0 {
		own = append(own, headers...)
		c.Headers = own[len(value):]
	}
	return c
}

const (
	// easeWithin is the longest pause if no reader makes progress, and easeAtMost the longest in
	// any case. A minority of watches may pause the lane for 1/easeShare of the time.
	easeWithin = 20 * time.Millisecond
	easeAtMost = 200 * time.Millisecond
	easeShare  = 10
)

// crowd marks a watch whose buffer is nearly full, so that the lane pauses for its reader. A burst
// can overflow even a fast reader, and catching up hundreds of watches from the log costs far more
// than a pause. A stalled reader causes only one pause. The caller holds l.mu and w.mu.
func (l *watchLane) crowd(w *Watch) {
	if w.crowded || w.slow || w.closed || !w.fold.Crowded() {
		return
	}
	w.crowded = true
	l.waited.Add(1)
	l.crowded = append(l.crowded, w)
}

// ease ends the pause for a watch that has drained enough or was closed. The caller holds mu.
func (w *Watch) ease(gone bool) {
	if w.crowded {
		w.lane.eases.Add(1)
	}
	if (!w.crowded && !w.slow) || (!gone && !w.fold.Eased()) {
		return
	}
	w.slow = false
	if w.crowded {
		w.crowded = false
		if w.lane.waited.Add(-1) == 0 {
			wait.Signal(w.lane.eased)
		}
	}
}

// patience returns how long to pause for the crowded watches. The caller holds mu.
func (l *watchLane) patience(now time.Time) time.Duration {
	l.credit = min(l.credit+now.Sub(l.creditAt)/easeShare, easeAtMost)
	l.creditAt = now
	if 2*int(l.waited.Load()) > len(l.watches) {
		return easeAtMost
	}
	return l.credit
}

// relieve pauses while the readers of crowded watches make progress. The caller holds mu, which is
// released during the pause.
func (l *watchLane) relieve() {
	if len(l.crowded) == 0 {
		return
	}
	l.wake()
	begun := time.Now()
	patience := l.patience(begun)
	l.mu.Unlock()
	select {
	case <-l.eased: // left from an earlier pause
	default:
	}
	end := begun.Add(patience)
	timer := time.NewTimer(min(easeWithin, patience))
	for last := l.eases.Load(); l.waited.Load() > 0 && l.ctx.Err() == nil; {
		select {
		case <-l.eased:
			continue
		case <-l.ctx.Done():
			continue
		case <-timer.C:
		}
		now, left := l.eases.Load(), time.Until(end)
		if now == last || left <= 0 {
			break
		}
		last = now
		timer.Reset(min(easeWithin, left))
	}
	timer.Stop()
	l.mu.Lock()
	if patience < easeAtMost {
		l.credit -= min(time.Since(begun), l.credit)
	}
	for i, w := range l.crowded {
		w.mu.Lock()
		if w.crowded {
			w.crowded, w.slow = false, true
			l.waited.Add(-1)
		}
		w.mu.Unlock()
		l.crowded[i] = nil
	}
	l.crowded = l.crowded[:0]
}
