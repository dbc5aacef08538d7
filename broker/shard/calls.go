// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"maps"
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const (
	// awaitReview is the interval at which waiting callers get a response, so that those who have left are
	// forgotten. A caller waits for one or two intervals.
	awaitReview = 10 * time.Second
	maxAwaiting = 1 << 18
)

// AwaitCall asks for the outcome of a call. The response sets [Answer.Outcome], once that is committed.
type AwaitCall struct {
	Offset     uint64
	Generation uint64 // generation of the call's acknowledgement, or 0 if unknown
	Owner      uint64 // see [group.CallSettings.Owner]
	AnyOwner   bool   // the caller may read all outcomes
	Wait       bool   // respond to a pending call only after a while
	To         any
}

func (*AwaitCall) shardEvent() {}

// callers holds the requests that wait for pending calls.
type callers struct {
	byOffset map[uint64][]caller
	count    int
	reviewAt int64 // us, or 0 if there are none
}

type caller struct {
	to       any
	reviewed bool // it has waited through a review
}

// planCalls returns the calls of a publish, or why it is refused.
func (q *groupDriver) planCalls(now int64, p *Publish) ([]batch.Call, *code.Error) {
	if p.Call == nil {
		return nil, nil
	}
	if err := q.check(); err != nil {
		return nil, err
	}
	if q.cfg.KeepNewest { // its compaction keeps no replies
		return nil, code.New(code.BadRequest, "call refused: the log is a cache: use a queue or a stream")
	}
	return q.groups.PlanCalls(p.Batch, p.Call, q.log.nextOffset, q.log.at(now))
}

// removeDeadlines removes a caller's deadline from each record of an accepted publish that another group selects,
// so that it binds only the group that replies. The other records keep theirs, which costs no memory
// and outlasts their leader; see [group.Groups.KeepDeadlines].
func (q *groupDriver) removeDeadlines(p *Publish, rows []batch.Call) *code.Error {
	if p.Call == nil || !p.Call.Deadlines || q.groups.Len() < 2 || !p.Batch.Scheduled() {
		return nil
	}
	removed := false
	made, err := p.Batch.WithTTLs(func(_ uint64, m *batch.Meta) time.Duration {
		row := rows[0]
		rows = rows[1:]
		if m.TTL == 0 || !q.groups.OthersSelect(row, m.Key) {
			return m.TTL
		}
		removed = true
		return 0
	})
	if err != nil {
		return code.New(code.CorruptBatch, "%w", err)
	}
	if removed {
		p.Batch, p.Derived = made, true
	}
	return nil
}

// trimOutcomes deletes the outcomes of the calls below an offset, and reports whether there were any. It then
// starts a segment, whose checkpoint records the deletion.
func (q *groupDriver) trimOutcomes(now int64, offset uint64, eff *Effects) (segment uint64, trimmed bool) {
	if !q.groups.HasOutcomeBelow(offset) {
		return 0, false
	}
	q.log.open(now, eff)
	segment = q.log.length
	q.groups.At(segment, q.log.at(now))
	q.groups.ForgetOutcomesBelow(offset)
	q.log.checkpoint(now, eff)
	eff.Flush = true // as for a new start
	return segment, true
}

// announceCalls precedes the append of a batch of calls. Nothing may be appended between the two.
func (q *groupDriver) announceCalls(now int64, b batch.Batch, rows []batch.Call, eff *Effects) {
	if len(rows) > 0 {
		q.log.control(now, eff, batch.Calls{Checksum: b.ProducedChecksum(), Rows: rows})
	}
}

// replayCalls applies the calls that the previous batch has announced, if they are those of b. A crash or
// a failed write may have kept the announcement without its records, whose offsets others then take.
func (q *groupDriver) replayCalls(b batch.Batch) {
	e := q.announced
	q.announced = batch.Calls{}
	if len(e.Rows) > 0 && b.HasOffsets() && b.BaseOffset() == e.Rows[0].Offset && b.ProducedChecksum() == e.Checksum {
		q.groups.Replay(e, false)
		q.groups.KeepDeadlines(b, e.Rows)
	}
}

func (q *groupDriver) awaitCall(now int64, ev *AwaitCall, eff *Effects) {
	a := Answer{To: ev.To}
	a.Outcome, a.Err = q.outcomeFor(ev)
	switch w := &q.callers; {
	case a.Err != nil || a.Outcome.State != batch.CallPending || !ev.Wait:
		q.replies.respondAfterPending(a, eff)
	case w.count >= maxAwaiting:
		a.Err = code.New(code.Overloaded, "the shard has reached its limit of %d waiting callers", maxAwaiting).Retry(time.Second)
		eff.Answers = append(eff.Answers, a)
	default:
		if w.count == 0 {
			w.byOffset = map[uint64][]caller{}
			w.reviewAt = now + awaitReview.Microseconds()
		}
		w.byOffset[ev.Offset] = append(w.byOffset[ev.Offset], caller{to: ev.To})
		w.count++
	}
}

func (q *groupDriver) outcomeFor(ev *AwaitCall) (*batch.Outcome, *code.Error) {
	if err := q.check(); err != nil {
		return nil, err
	}
	if ev.Generation > q.cfg.Generation { // a successor has stored the call, so the one at its offset here may be another
		return nil, code.New(code.Unavailable, "the call is of generation %d, but this leader is of generation %d", ev.Generation, q.cfg.Generation)
	}
	if ev.Offset >= q.log.cutOf(ev.Generation) {
		return &batch.Outcome{State: batch.CallLost, Reason: "the shard lost the message in a failure"}, nil
	}
	o, known := q.groups.Outcome(ev.Offset)
	if !known || (o.Owner != ev.Owner && !ev.AnyOwner) { // one error, so that a caller cannot detect the calls of others
		return nil, code.New(code.NotFound, "no outcome is kept: the message is no call of this credential, or the time to keep its reply has passed, "+
			"or a trim or a limit of the log has deleted it").
			With(code.DetailIndex, 0) // it concerns the message, not the log
	}
	if o.State.HasReply() && o.Sequence < q.log.start.Sequence { // its relocation was rolled back after the start had moved
		return nil, code.New(code.NotFound, "the reply was deleted by a trim or a limit of the log").With(code.DetailIndex, 0)
	}
	return &o, nil
}

// respondToCallers responds to those whose calls have ended, and to those who have waited long enough.
func (q *groupDriver) respondToCallers(now int64, eff *Effects) {
	w := &q.callers
	ended := q.groups.TakeEndedCalls()
	if w.count == 0 {
		return
	}
	for _, offset := range ended {
		q.respondTo(offset, func(caller) bool { return true }, eff)
	}
	if now >= w.reviewAt {
		w.reviewAt = now + awaitReview.Microseconds()
		for _, offset := range slices.Sorted(maps.Keys(w.byOffset)) {
			q.respondTo(offset, func(c caller) bool { return c.reviewed }, eff)
		}
	}
	if w.count == 0 {
		*w = callers{}
	}
}

// respondTo responds to the callers of a message that are due, and marks the others as reviewed.
func (q *groupDriver) respondTo(offset uint64, due func(caller) bool, eff *Effects) {
	w := &q.callers
	list := w.byOffset[offset]
	if len(list) == 0 {
		return
	}
	outcome, err := q.outcomeFor(&AwaitCall{Offset: offset, AnyOwner: true})
	rest := list[:0]
	for _, c := range list {
		if !due(c) {
			rest = append(rest, caller{to: c.to, reviewed: true})
			continue
		}
		w.count--
		q.replies.respondAfterPending(Answer{To: c.to, Outcome: outcome, Err: err}, eff)
	}
	w.byOffset[offset] = rest
	if len(rest) == 0 {
		delete(w.byOffset, offset)
	}
}

// dismissCallers ends all waits, because the core has stopped or a rollback may have freed a call's offset.
// The callers ask again, and their owners are then checked again.
func (q *groupDriver) dismissCallers(cause *code.Error, eff *Effects) {
	w := &q.callers
	why := code.New(code.Unavailable, "wait for a call: %s", cause.Message)
	for _, offset := range slices.Sorted(maps.Keys(w.byOffset)) {
		for _, c := range w.byOffset[offset] {
			eff.Answers = append(eff.Answers, Answer{To: c.to, Err: why})
		}
	}
	*w = callers{}
}

// CarriedReply is a reply in the segment that is being compacted.
type CarriedReply struct {
	batch.Reply
	Sequence uint64 // sequence of its batch
}

// relocateReplies appends the replies that are still kept.
func (q *groupDriver) relocateReplies(now int64, replies []CarriedReply, eff *Effects) {
	if len(replies) == 0 {
		return
	}
	var size int64
	for _, r := range replies {
		size += int64(len(r.Value))
	}
	q.log.beginControl(now, size, eff)
	q.step(now, eff, func() {
		for _, r := range replies {
			q.groups.RelocateReply(r.Reply, r.Sequence)
		}
	})
}
