// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

const (
	sweepEvery = 24 * time.Hour
	// recheckEvery replaces sweepEvery while objects are missing, so that the warning ends soon after they
	// are back.
	recheckEvery = 15 * time.Second
)

// Shard uploads and sweeps for the leader of one shard, in one generation. The exported fields must not
// change after the first call. It does nothing unless the shard is tiered.
//
// The shard's loop calls [Shard.Step], which starts one task at a time. An upload takes these steps:
//
//  1. The task stores the oldest sealed segment without a row, and posts [shard.Upload]. If the previous
//     leader has left an object of it, the task stores that one again.
//  2. The core responds once the row has committed. That ends the task.
//
// A file leaves the disks in these steps:
//
//  1. The core finds it beyond the local limits, and the loop calls [Shard.RequestCheck].
//  2. A task checks its object. If that is faulty, another task uploads the segment again, and the check
//     is repeated.
//  3. The loop passes the result of [Shard.TakeChecked] to the core, which moves the local start.
//
// A sweep is due at the beginning, when the log's start passes an object, when markers can be
// removed, when an object is found faulty, and daily.
//
// Invariants:
//
//   - Only a sweep or an operator deletes an object. A failed upload deletes nothing, because its row may
//     still commit.
//   - No upload is in flight during a sweep, so the sweep's rows are complete.
//   - A sweep deletes no object of a row that [Shard.Hold] has promised to keep.
type Shard struct {
	Writer *Writer
	ID     batch.LogID
	Name   string // the log's full name
	Log    *shardlog.Log
	View   *atomic.Pointer[shard.View]
	Inbox  shardloop.Inbox
	Tasks  *shardloop.Tasks
	Wake   func() // makes the loop call Step
	Logger *slog.Logger

	parts     Parts
	inherited inherited
	suspect   atomic.Pointer[tier.Name] // see [Shard.Suspect]
	followers atomic.Uint64             // see [Shard.SetFollowersFlushed]

	// The loop owns these.
	ctx    context.Context //nolint:containedctx // context of all tasks; nil until the shard is tiered
	cancel context.CancelFunc
	rows   []batch.TierRow // at the latest step
	sealed bool            // a segment may await its upload

	mu        sync.Mutex
	busy      bool // a task is in flight
	jitter    *rand.PCG
	upload    retry
	check     checks
	heal      heals
	sweep     retry
	sweepAt   time.Time       // when the next periodic sweep is due
	sweepFrom uint64          // the start that makes a sweep due earlier
	marked    bool            // the store may have markers; see [markerSuffix]
	swept     sweepPlan       // the last one that was carried out
	sweepSoon bool            // see [Shard.SweepSoon]
	passed    []batch.TierRow // see [sweepFacts.passed]; sweeps share the array, so no element may change
	holds     map[*uint64]bool
}

// Look makes the next steps look for a sealed segment. Only the loop may call it.
func (s *Shard) Look() { s.sealed = true }

// Step starts the task that is due, if any. Only the loop may call it, after it has published a view
// whose start a majority has flushed, along with the leader's opening.
func (s *Shard) Step() {
	v := s.View.Load()
	if !v.Tiered() || s.Log.Load() == nil || s.Tasks.Closing() {
		return
	}
	if s.ctx == nil {
		s.ctx, s.cancel = context.WithCancel(context.Background())
		s.sealed = true
		// The seed is fixed, so that a simulation is repeatable.
		s.jitter = rand.NewPCG(binary.LittleEndian.Uint64(s.ID[:]), uint64(s.Log.Shard))
	}
	now := s.Log.Clock()
	s.notePassed(v.Manifest)
	if start, due := s.beginSweep(now, v); due {
		facts := s.factsOf(v, s.Log.Load().ForCore(), start)
		s.Tasks.Start(func() { s.runSweep(facts) })
		return
	}
	// Checks come before uploads, because only they free disk space.
	if row, due := s.beginCheck(now); due {
		s.Tasks.Start(func() { s.runCheck(row) })
		return
	}
	if rows := s.beginHeal(now, v); len(rows) > 0 {
		s.Tasks.Start(func() { s.runHeal(rows, v.Generation) })
		return
	}
	if name, due := s.beginUpload(now, v); due {
		s.Tasks.Start(func() { s.runUpload(v, name) })
	}
}

// Pause returns how long the loop may go without a call of [Shard.Step], if nothing else happens.
func (s *Shard) Pause(now time.Time) time.Duration {
	d := time.Hour
	if s.ctx == nil {
		return d
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy { // its end wakes the loop
		return d
	}
	for _, r := range [...]*retry{&s.upload, &s.check.retry, &s.heal.retry} {
		if r.err != nil {
			d = min(d, r.at.Sub(now))
		}
	}
	if s.sweep.err != nil {
		return min(d, s.sweep.at.Sub(now))
	}
	return min(d, s.sweepAt.Sub(now))
}

// Stop ends the task in flight. The loop calls it before it waits for the shard's tasks.
func (s *Shard) Stop() {
	if s.cancel != nil {
		s.cancel()
	}
}

// beginUpload returns the segment to upload now, if there is one, and then counts its task as in flight.
func (s *Shard) beginUpload(now time.Time, v *shard.View) (name tier.Name, due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy || !s.sealed || !s.upload.due(now) {
		return name, false
	}
	files := s.Log.Load().ForCore()
	i, ready := v.NextUpload(files)
	if !ready {
		// Keep looking only while the newest checkpoint has yet to commit.
		s.sealed = len(files) > 1 && files[len(files)-1].BaseSequence >= v.Mark
		s.upload = retry{} // retention has deleted the segment that failed, if any
		return name, false
	}
	s.busy = true
	s.sweepFrom = min(s.sweepFrom, files[i].NextSequence) // even a failed upload may leave an object
	return tier.Name{Log: s.ID, Shard: s.Log.Shard, From: files[i].BaseSequence, To: files[i].NextSequence, Generation: v.Generation}, true
}

func (s *Shard) runUpload(v *shard.View, name tier.Name) {
	row, err := s.uploadOrRepeat(v, name)
	if errors.Is(err, storage.ErrDropped) { // the log's start has passed it
		s.end(&s.upload, nil)
		return
	}
	if err != nil {
		s.end(&s.upload, fmt.Errorf("upload the segment at sequence %d: %w", name.From, s.Log.Check(err)))
		return
	}
	done := s.endOnResponse(&s.upload, fmt.Sprintf("record the upload of the segment at sequence %d", name.From), nil)
	s.post(&shard.Upload{Row: row, To: done}, done)
}

func (s *Shard) sourceOf(name tier.Name) *source {
	return &source{log: s.Log.Load().Log, name: name, job: s.Log.Job(historypool.Upkeep)}
}

// needsMarker reports whether an object that is stored now must get a marker, and notes that for the sweep.
func (s *Shard) needsMarker() bool {
	mark := !s.Writer.vouched()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.marked = s.marked || mark
	return mark
}

// endOnResponse returns a waiter that ends the task in flight with the core's error, or else with earlier.
func (s *Shard) endOnResponse(r *retry, action string, earlier error) shardloop.Func {
	return func(a shard.Answer) {
		if a.Err != nil {
			s.end(r, fmt.Errorf("%s: %w", action, a.Err))
			return
		}
		s.end(r, earlier)
	}
}

// post is unlike Tasks.Post in that it reports the refusal of a leader that has no lease.
func (s *Shard) post(e shard.Event, done shardloop.Func) {
	if refused := s.Inbox.Post(e, done); refused != nil {
		done(shard.Answer{Err: refused})
	}
}

// beginSweep returns the start to sweep to now, if a sweep is due, and then counts its task as in flight.
func (s *Shard) beginSweep(now time.Time, v *shard.View) (start uint64, due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy || !s.sweep.due(now) {
		return 0, false
	}
	start = s.heldStart(v)
	passed, periodic := start >= s.sweepFrom, !now.Before(s.sweepAt)
	s.busy = s.sweep.err != nil || passed || periodic || s.sweepSoon || (s.marked && s.Writer.vouched())
	s.sweepSoon = false
	return start, s.busy
}

// heldStart returns the log's start, or a lower one that a backup still needs. The caller holds mu.
func (s *Shard) heldStart(v *shard.View) uint64 {
	start := v.Start.Sequence
	for held := range s.holds {
		start = min(start, *held)
	}
	return start
}

// SweepSoon makes a sweep due, because the store's contents may have changed. Any goroutine may call it.
func (s *Shard) SweepSoon() {
	s.mu.Lock()
	s.sweepSoon = true
	s.mu.Unlock()
	s.Wake()
}

// notePassed remembers the rows that have left the manifest. The lineage may have forgotten their uploaders.
func (s *Shard) notePassed(m *shard.Manifest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, row := range s.rows {
		if row.ToSequence > m.Start.Sequence {
			break
		}
		s.passed = append(s.passed, row)
	}
	s.rows = m.Rows
}

func (s *Shard) factsOf(v *shard.View, files []shard.Segment, start uint64) sweepFacts {
	f := sweepFacts{
		log: s.ID, shard: s.Log.Shard, generation: v.Generation, start: start, vouched: s.Writer.vouched(),
		files: files, lineage: v.Lineage(),
	}
	if v.Tiered() {
		f.rows = v.Manifest.Rows
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f.passed = s.passed
	return f
}

func (s *Shard) runSweep(f sweepFacts) {
	w := s.Writer
	err := w.sweeps.run(s.ctx, func() error {
		objects, err := w.list(s.ctx, tier.ShardPrefix(f.log, f.shard))
		if err != nil {
			return err
		}
		s.parts.noteListed(objects)
		plan := planSweep(f, objects)
		if err := w.deleteAll(s.ctx, plan.remove); err != nil {
			return err
		}
		if s.holdNoLostRecord(s.ctx, withNames(objects, plan.strays)) {
			plan.recordless, plan.strays = plan.strays, nil
		}
		s.noteSwept(plan, f.start)
		return nil
	})
	if err != nil {
		err = fmt.Errorf("sweep the store: %w", err)
	}
	s.end(&s.sweep, err)
}

func (s *Shard) noteSwept(plan sweepPlan, start uint64) {
	now := s.Log.Clock()
	s.mu.Lock()
	for len(s.passed) > 0 && s.passed[0].ToSequence <= start {
		s.passed = s.passed[1:]
	}
	s.heal.add(plan.heal...)
	every := sweepEvery
	if len(plan.missing) > 0 || len(s.heal.faulty) > 0 {
		every = recheckEvery
	}
	was := s.swept
	s.swept = sweepPlan{missing: plan.missing, strays: plan.strays, duplicates: plan.duplicates, recordless: plan.recordless}
	s.sweepAt, s.sweepFrom, s.marked = now.Add(every), plan.again, plan.marked
	s.mu.Unlock()
	if len(plan.missing) > len(was.missing) {
		s.Logger.Error(missingText(s.Writer.store, plan))
	}
	if len(plan.strays) > len(was.strays) {
		s.Logger.Warn(straysText(s.Writer.store, plan.strays))
	}
}

// end records the result of the task in flight, and wakes the loop. It logs only the first of a series of
// failures.
func (s *Shard) end(r *retry, err error) {
	if s.Tasks.Closing() {
		return
	}
	now := s.Log.Clock()
	s.mu.Lock()
	failed := r.err != nil
	r.record(now, err, s.jitter)
	s.busy = false
	s.mu.Unlock()
	if err != nil {
		s.Writer.failures.Inc()
	}
	if err != nil && !failed {
		s.Logger.Warn("tiering failed; keeping the segments on disk and retrying", "error", err)
	}
	s.Wake()
}

// Hold keeps the objects of all rows in any view that is loaded after the call, until release is called or
// the leader changes. Any goroutine may call it.
func (s *Shard) Hold() (release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A sweep that began earlier used this start or a lower one, and every later row ends after it.
	start := new(s.View.Load().Start.Sequence)
	if s.holds == nil {
		s.holds = map[*uint64]bool{}
	}
	s.holds[start] = true
	return func() {
		s.mu.Lock()
		delete(s.holds, start)
		s.mu.Unlock()
		s.Wake()
	}
}
