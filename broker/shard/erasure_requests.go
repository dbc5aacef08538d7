// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/wire/code"
)

const (
	// maxCompactRequests bounds the requests that a shard remembers. The repeat of a forgotten one begins again.
	maxCompactRequests = 256
	// compactFailures is the number of failed surveys and compactions that end a request.
	compactFailures = 3
)

// Compact begins an erasure of all the garbage that the shard has now, unless its ID is known. The response
// sets [Answer.Compaction] at once. Only a [Tick] advances the erasure.
type Compact struct {
	ID uint64
	To any
}

func (*Compact) shardEvent() {}

// Compaction is the progress of a [Compact].
type Compaction struct {
	Ended bool
	// Reason is what a running compaction waits for, if anything. Once it has ended, it is what keeps some of the
	// garbage, or empty if none is left.
	Reason string
	// The other fields are set once it has ended. A copy is as clean as the leader's if its files begin at or after
	// Start, and it has reached Length and Generation.
	Start, Length, Generation uint64

	Records, Tombstones, DeadLetters, Replies, DedupIDs, Schedules, Lasts uint64 // what stays
}

type requestPhase uint8

const (
	awaitingSurvey requestPhase = iota
	surveying
	compacting
	awaitingFollower // see [Spare.Absent]
	ended
)

// compactRequest is the state of one [Compact].
type compactRequest struct {
	id       uint64
	length   uint64 // the log's length at its arrival
	at       int64  // time of its arrival (us)
	phase    requestPhase
	found    Garbage
	failures int
	progress Compaction
	err      *code.Error // why it has ended, if it has failed
}

func (r *compactRequest) fail(err *code.Error) {
	r.phase = ended
	r.err = err.WithClass(code.ClassFatal) // a client's retry would begin again, and hide the cause
}

func (r *compactRequest) countFailure(cause error) {
	r.failures++
	if r.failures >= compactFailures {
		e := code.From(cause)
		r.fail(code.New(e.Code, "compact: %s", e.Message))
	}
}

// compact serves a [Compact].
func (c *Core) compact(now int64, ev *Compact, eff *Effects) {
	a := Answer{To: ev.To}
	a.Compaction, a.Err = c.compactor.request(now, ev.ID)
	if p := a.Compaction; p != nil && p.Ended {
		p.DeadLetters = c.queue.groups.DeadLetterCount()
		c.queue.groups.Replies(func(_, _ uint64) { p.Replies++ })
		p.DedupIDs = uint64(c.dedups.rows.length)
		p.Schedules = uint64(len(c.schedules.byID))
		p.Lasts = uint64(c.lasts.len())
	}
	eff.Answers = append(eff.Answers, a)
}

func (c *compactor) request(now int64, id uint64) (*Compaction, *code.Error) {
	switch {
	case !c.cfg.KeepNewest && !c.cfg.KeepUnsettled, c.log.tiered():
		return nil, code.New(code.BadRequest, "compact: the log is a stream, whose records stay until its retention or a trim deletes them")
	case c.log.refusal() != nil:
		return nil, c.log.refusal()
	case c.log.length == 0: // it has no files, and so gets no Tick
		return &Compaction{Ended: true}, nil
	}
	e := &c.erasure
	i := slices.IndexFunc(e.requests, func(r compactRequest) bool { return r.id == id })
	if i < 0 {
		if len(e.requests) == maxCompactRequests {
			e.requests = slices.Delete(e.requests, 0, 1)
		}
		e.requests = append(e.requests, compactRequest{id: id, length: c.log.length, at: c.log.at(now)})
		return &Compaction{}, nil
	}
	r := e.requests[i]
	if r.err != nil {
		e.requests = slices.Delete(e.requests, i, i+1) // a repeat tries again
		return nil, r.err
	}
	return &r.progress, nil
}

// reviewUnsurveyed notes what each request's survey waits for, and reports whether one of them waits for nothing.
func (c *compactor) reviewUnsurveyed() (ready bool) {
	for i := range c.erasure.requests {
		r := &c.erasure.requests[i]
		if r.phase != awaitingSurvey {
			continue
		}
		r.length = min(r.length, c.log.length) // a rollback may have shortened the log
		r.progress.Reason = c.surveyObstacle(r)
		switch {
		case r.progress.Reason == "":
			ready = true
		case c.log.full: // expiry may wait for space
			r.fail(errCompactOnFullDisk())
		}
	}
	return ready
}

// beginRequests assigns a survey that starts now to the requests that it serves.
func (c *compactor) beginRequests() {
	for i := range c.erasure.requests {
		if r := &c.erasure.requests[i]; r.phase == awaitingSurvey && r.progress.Reason == "" {
			r.phase = surveying
		}
	}
}

// surveyObstacle returns why a survey could miss garbage that existed when a request arrived, or "".
func (c *compactor) surveyObstacle(r *compactRequest) string {
	switch {
	case c.log.mark < r.length:
		return "earlier writes have yet to commit"
	case c.cfg.KeepUnsettled && !c.queue.places.ready:
		return "the shard is indexing its relocated messages"
	case c.cfg.KeepUnsettled && c.queue.groups.Routing(): // until then, a settled message counts as one that no group selects
		return "messages have yet to be compared with the groups' filters"
	case c.cfg.KeepUnsettled:
		return ""
	case !c.keys.ready():
		return "the shard is building its key index"
	}
	if due := c.keys.index.NextDue(); due != 0 && due <= r.at { // a value is live until its tombstone commits
		return "expired keys have yet to get their tombstones"
	}
	return ""
}

func (c *compactor) requestsSurveyed(ev Surveyed) {
	for i := range c.erasure.requests {
		r := &c.erasure.requests[i]
		switch {
		case r.phase != surveying:
		case ev.Err != nil:
			r.phase = awaitingSurvey
			r.countFailure(ev.Err)
		default:
			r.phase, r.found = compacting, ev.Found
		}
	}
}

// compactionFailed counts a failed compaction against the requests that wait for it.
func (c *compactor) compactionFailed(cause error) {
	for i := range c.erasure.requests {
		if r := &c.erasure.requests[i]; r.phase == compacting {
			r.countFailure(cause)
		}
	}
}

// reviewRequests ends the requests whose garbage has gone, or cannot go.
func (c *compactor) reviewRequests(now int64, tick Tick) {
	oldest := tick.Segments[0]
	for i := range c.erasure.requests {
		r := &c.erasure.requests[i]
		if r.phase == awaitingFollower && (tick.Spare == nil || tick.Spare.Absent == "") {
			// The newest segment has grown during the wait, so only another survey can tell what it needs.
			r.phase, r.progress.Reason = awaitingSurvey, ""
		}
		if r.phase != compacting {
			continue
		}
		// The files decide, and not the log's start: a deletion may fail, or wait for a backup.
		if oldest.BaseSequence >= r.found.End {
			c.endRequest(r, oldest, "")
			continue
		}
		if holder := c.holder(now, tick.Segments); holder != "" {
			c.endRequest(r, oldest, holder)
			continue
		}
		switch err := c.checkResources(&r.found, tick); {
		case err == nil:
			r.progress.Reason = c.compactionObstacle(tick)
		case err.Code == code.Unavailable: // the follower may only be restarting
			r.phase, r.progress.Reason = awaitingFollower, err.Message
		default:
			r.fail(err)
		}
	}
}

func (c *compactor) endRequest(r *compactRequest, oldest Segment, holder string) {
	r.phase = ended
	r.progress = Compaction{
		Ended: true, Reason: holder, Start: oldest.BaseSequence, Length: c.log.mark, Generation: c.log.gens.at(c.log.mark),
		Records: r.found.Records, Tombstones: r.found.Tombstones,
	}
}

// holder returns what forbids the compaction of the oldest segment for longer than a request should wait, or "".
func (c *compactor) holder(now int64, segments []Segment) string {
	if len(segments) < 2 { // it is sealed first, so that its lag begins to count
		return ""
	}
	age := time.Duration(c.log.at(now)-segments[0].LastAppendTime) * time.Microsecond
	switch lag := c.cfg.Cleanup.MinLag; {
	case lag > 0 && age < lag:
		return fmt.Sprintf("compaction_lag keeps the oldest segment for another %v", (lag - age + time.Second).Truncate(time.Second))
	case c.slots.holdsBelow(segments[1].BaseSequence):
		return "an unfinished Kafka transaction keeps the oldest segment"
	}
	return ""
}

// compactionObstacle returns what a request's compaction waits for, or "". The turns of other shards are no obstacle,
// because a client abandons a request whose obstacle lasts.
func (c *compactor) compactionObstacle(tick Tick) string {
	switch {
	case len(tick.Segments) > 1 && tick.Segments[1].BaseSequence <= c.log.start.Sequence:
		return "a compacted segment has yet to be deleted; a backup may be reading it"
	case tick.StaleLimits && c.cfg.Cleanup.MinLag > 0:
		return "the broker's catalog may be stale"
	case c.log.keepsSegment():
		return "no other clock confirms the broker's"
	}
	return ""
}
