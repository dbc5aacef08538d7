// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"iter"
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Compaction by size may keep garbage forever. An erasure removes all of it, for a [Compact] request or for
// [Cleanup.MaxLag]:
//
//  1. The caller reads the committed log for [Effects.Survey], and reports the last batch with garbage in
//     [Surveyed]. If there is none, nothing is written.
//  2. If that batch is in the newest segment, the core ends the segment.
//  3. Ordinary compactions run, oldest segment first, until the files begin after that batch.
//
// Each of these waits for its admission; see [Spare].
//
// An erasure decides only when a segment is compacted. What is relocated, and when the start may move, is decided
// as for any compaction. So a wrong survey can leave garbage, but cannot lose a record.
//
// Nothing of this is logged. A new leader surveys again.

// surveyAgain is the delay after a survey that has failed.
const surveyAgain = time.Second

// Garbage is what a survey has found.
type Garbage struct {
	// End is the sequence after the last batch with garbage, and at least that of the log's start.
	End uint64
	// RelocatedBytes is the most disk space that the copies of one segment take, among those that begin before End.
	RelocatedBytes int64
	// Unindexed counts the live records of those segments that were never relocated, and so will take memory.
	// UnindexedKeyBytes is the size of their keys.
	Unindexed, UnindexedKeyBytes int64
	// Records and Tombstones count the live ones in the whole log.
	Records, Tombstones uint64
}

// Surveyed completes an [Effects.Survey]. Err is set if the log could not be read.
type Surveyed struct {
	Range ReclaimHead
	Found Garbage
	Err   error
}

func (Surveyed) shardEvent() {}

// erasure is the state of a shard's erasures.
type erasure struct {
	requests []compactRequest // oldest first
	lag      lagErasure
	surveyAt int64 // earliest start of the next survey (us)
}

// lagErasure is the progress of the erasures for [Cleanup.MaxLag], under the same settings.
type lagErasure struct {
	found    Garbage     // result of the latest survey
	surveyed uint64      // offset after the records that it has read
	cleanAt  int64       // all garbage from before this time (us) is below found.End
	obstacle *code.Error // why the erasure does not fit, or nil
}

// erase takes the next step of the erasures.
func (c *compactor) erase(now int64, tick Tick, eff *Effects) {
	c.reviewRequests(now, tick)
	if c.busy() {
		return
	}
	c.reviewLag(tick)
	if c.erasureEnd(tick.StaleLimits) > tick.Segments[len(tick.Segments)-1].BaseSequence {
		c.sealForErasure(now, tick, eff)
	}
	if now < c.erasure.surveyAt {
		return
	}
	requested := c.reviewUnsurveyed()
	if !requested && !c.lagSurveyDue(now, tick) {
		return
	}
	if tick.Spare.reserve(Need{}) {
		c.beginRequests()
		c.startSurvey(now, requested, eff)
	}
}

// reviewLag suspends the erasure for [Cleanup.MaxLag] while it does not fit.
func (c *compactor) reviewLag(tick Tick) {
	lag := &c.erasure.lag
	waited := lag.obstacle != nil
	lag.obstacle = nil
	if tick.Segments[0].BaseSequence >= lag.found.End {
		return
	}
	lag.obstacle = c.checkResources(&lag.found, tick)
	// The newest segment has grown during the wait, so only another survey can tell what it needs.
	if waited && lag.obstacle == nil && lag.surveyed != c.log.nextOffset {
		*lag = lagErasure{}
	}
}

// erasures yields the surveys of the erasures that may compact now.
func (c *compactor) erasures(staleLimits bool) iter.Seq[*Garbage] {
	return func(yield func(*Garbage) bool) {
		// With stale limits, the lag may have been raised or removed.
		if lag := &c.erasure.lag; !staleLimits && lag.obstacle == nil && !yield(&lag.found) {
			return
		}
		for i := range c.erasure.requests {
			if r := &c.erasure.requests[i]; r.phase == compacting && !yield(&r.found) {
				return
			}
		}
	}
}

// erasureEnd returns the sequence before which no segment may begin, once the erasures have ended.
func (c *compactor) erasureEnd(staleLimits bool) (end uint64) {
	for found := range c.erasures(staleLimits) {
		end = max(end, found.End)
	}
	return end
}

// erasesOldest reports whether an erasure needs the oldest segment to be compacted.
func (c *compactor) erasesOldest(segments []Segment) bool {
	return segments[0].BaseSequence < c.erasureEnd(c.staleLimits)
}

// sealForErasure ends the newest segment, which is never compacted.
func (c *compactor) sealForErasure(now int64, tick Tick, eff *Effects) {
	rolling := slices.ContainsFunc(c.log.pending, func(e entry) bool { return e.batch.IsCheckpointStart() })
	switch {
	case rolling: // the tick's list may lack that segment
	case c.log.keepsSegment():
	case c.reserveForErasure(tick): // a checkpoint takes space too
		c.log.open(now, eff)
		c.log.checkpoint(now, eff)
	}
}

// lagSurveyDue reports whether a cache may have garbage that must go soon.
//
// Garbage comes only with a record that takes an offset, and follows it in no segment. So it is no older than
// the first segment with such a record, nor than the last time at which the log was known to be clean.
func (c *compactor) lagSurveyDue(now int64, tick Tick) bool {
	if c.cfg.Cleanup.MaxLag == 0 || tick.StaleLimits || !c.keys.ready() {
		return false
	}
	lag, at := &c.erasure.lag, c.log.at(now)
	first, written := c.firstWrite(tick.Segments)
	if !written || lag.surveyed == c.log.nextOffset {
		lag.cleanAt = at
		return false
	}
	return at-max(first, lag.cleanAt) >= c.cfg.Cleanup.surveyPeriod(c.cfg.Shard).Microseconds()
}

// firstWrite returns when the first segment began (us) that has records other than relocated ones.
func (c *compactor) firstWrite(segments []Segment) (at int64, found bool) {
	for i, s := range segments {
		next := c.log.ceiling
		if i+1 < len(segments) {
			next = segments[i+1].BaseOffset
		}
		if next > s.BaseOffset {
			return s.FirstAppendTime, true
		}
	}
	return 0, false
}

// startSurvey has the caller read the committed log. No compaction runs meanwhile, so that its segments stay.
func (c *compactor) startSurvey(now int64, requested bool, eff *Effects) {
	c.compacting = true
	at := c.log.at(now)
	eff.Survey = &ReclaimHead{
		From: c.log.start, To: LogStart{c.log.mark, c.log.ceiling}, AsOf: at, Requested: requested, settings: c.cfg.compactionSettings(),
		survey: true,
	}
	if c.cfg.KeepNewest {
		c.planTombstones(at, eff.Survey)
	}
}

// finishSurvey keeps the result of a survey.
func (c *compactor) finishSurvey(now int64, ev Surveyed) {
	c.compacting = false
	// A trim may have left the start inside a segment, whose earlier batches no survey can read.
	ev.Found.End = max(ev.Found.End, ev.Range.From.Sequence)
	if ev.Err != nil {
		c.erasure.surveyAt = now + surveyAgain.Microseconds()
	}
	switch {
	case ev.Range.Requested:
		c.requestsSurveyed(ev)
	case ev.Err == nil && ev.Range.settings == c.cfg.compactionSettings():
		c.erasure.lag = lagErasure{found: ev.Found, surveyed: ev.Range.To.Offset, cleanAt: ev.Range.AsOf}
	}
}

// compactForErasure starts compacting a queue's oldest segment, whatever that frees.
func (c *compactor) compactForErasure(now int64, tick Tick, eff *Effects) {
	segments := tick.Segments
	if now < c.compactAt || !c.mayCompactOldest(segments) || !c.queue.places.knowsAllCopies() || !c.reserveForErasure(tick) {
		return
	}
	c.compacting, c.continuesIfFull = true, true
	eff.Reclaim = c.oldestSegment(segments)
	eff.Reclaim.Requested, eff.Reclaim.Unhurried = true, true
	eff.Reclaim.lastAppend = segments[0].LastAppendTime
}

// keepAge stores the age of the segment whose messages a request has relocated. The age limit goes by segments, so
// a queue that is compacted daily would otherwise keep its dead letters forever.
//
// A queue's passes have no other use. Each states that the messages below its offset were appended by its time.
func (seq *sequencer) keepAge(head *ReclaimHead) {
	passes := slices.DeleteFunc(slices.Clone(seq.passes), func(p batch.Pass) bool { return p.Offset <= seq.horizon.offset })
	if n := len(passes); n == 0 || passes[n-1].Offset < head.To.Offset {
		passes = append(passes, batch.Pass{Offset: head.To.Offset, Time: head.lastAppend})
	}
	if len(passes) > batch.MaxPasses {
		// The next pass covers the messages of a forgotten one, which only keeps them longer.
		closest := 0
		for i := range len(passes) - 1 {
			if passes[i+1].Time-passes[i].Time < passes[closest+1].Time-passes[closest].Time {
				closest = i
			}
		}
		passes = slices.Delete(passes, closest, closest+1)
	}
	seq.passes = passes
}

// deleteAgedCopies applies a queue's age limit to the messages that [sequencer.keepAge] has covered.
func (c *compactor) deleteAgedCopies(now int64, eff *Effects) {
	if !c.cfg.KeepUnsettled || c.cfg.MaxAge <= 0 {
		return
	}
	start, h := c.log.pendingStart(), c.log.pendingHorizon()
	var aged uint64
	for _, p := range c.log.passes {
		if now-p.Time > c.cfg.MaxAge.Microseconds() {
			aged = min(p.Offset, start.Offset) // a rollback may have undone the pass's move of the start
		}
	}
	if aged > h.offset {
		c.moveStartAndHorizon(now, start, ByRetention, h.raise(aged, start), eff)
	}
}
