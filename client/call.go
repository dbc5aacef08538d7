// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// DefaultKeepReply is how long the outcome of a call is kept without [KeepReply].
const DefaultKeepReply = time.Minute

// MaxReply is the largest reply, in bytes.
const MaxReply = batch.MaxReply

// KeepReply makes a record a call, whose outcome is kept for d after the call ends: from 1 second to 30
// days. With [Queue.Push], it lets [Queue.Reply] get the outcome later. The log's own age and size limits,
// and a trim, also delete replies.
func KeepReply(d time.Duration) RecordOption {
	return recordOption(func(o *recordOptions) {
		if d < batch.MinKeepReply || d > batch.MaxKeepReply {
			o.problem = code.New(code.BadRequest, "call: keep the reply for %v: want 1s to 30 days", d)
			return
		}
		o.call.KeepMs = uint32((d + time.Millisecond - 1) / time.Millisecond)
	})
}

// ReplyFrom makes a record a call, and names the group that replies. It is required if several groups
// would receive the record. The others still do, and their replies are discarded. Temporary groups
// count only if no permanent one would receive the record.
func ReplyFrom(group string) RecordOption {
	return recordOption(func(o *recordOptions) {
		if err := checkGroup("the call's queue", group); err != nil {
			o.problem = err
			return
		}
		o.call.Group = group
		o.makeCall()
	})
}

// ReplyWithin makes a record a call whose caller leaves d after its publish has begun, which includes any time
// that it waits in the client. The group that replies does not start it later, and its consumers see the rest
// of d as the message's TTL. If another group selects the record too, it is stored without a TTL.
// Of this option and [TTL], the last one applies.
func ReplyWithin(d time.Duration) RecordOption {
	return recordOption(func(o *recordOptions) {
		if d <= 0 {
			o.problem = code.New(code.BadRequest, "call: reply within %v: want a positive time", d)
			return
		}
		o.givenTTL, o.call.Deadlines = &d, true
		o.makeCall()
	})
}

func (o *recordOptions) isCall() bool { return o.call.KeepMs != 0 }

func (o *recordOptions) makeCall() {
	o.call.KeepMs = cmp.Or(o.call.KeepMs, uint32(DefaultKeepReply/time.Millisecond))
}

// Reply is the result of a call that a worker has acked.
type Reply struct {
	ID     MessageID
	Ticket Ticket
	// Value is nil if the worker acked the message without a reply, as one that uses [Consumer.Handle]
	// does. That differs from an empty reply.
	Value []byte
}

// CallState says why a call has no reply.
type CallState string

// The states. All but CallPending are final.
const (
	CallPending   CallState = "pending"   // the wait ended first; [Queue.Reply] can resume it
	CallErrored   CallState = "error"     // the worker replied with an [ErrorReply]
	CallRejected  CallState = "rejected"  // the message became a dead letter
	CallFailed    CallState = "failed"    // it became a dead letter after its last attempt
	CallExpired   CallState = "expired"   // its TTL or its caller's deadline has passed
	CallCancelled CallState = "cancelled" // it was cancelled, or its group was moved or deleted
	CallLost      CallState = "lost"      // a limit, a trim or a failure has deleted it, or its queue is gone
)

var callStates = [...]CallState{
	batch.CallPending: CallPending, batch.CallRejected: CallRejected, batch.CallFailed: CallFailed,
	batch.CallExpired: CallExpired, batch.CallCancelled: CallCancelled, batch.CallLost: CallLost, batch.CallErrored: CallErrored,
}

// CallError reports that a call was stored and has no reply. It wraps an [*Error]: that of the wait with
// [CallPending], [ErrTimeout] with [CallExpired], and otherwise [ErrConflict]. With [CallErrored], it also
// wraps the [*ErrorReply].
type CallError struct {
	ID     MessageID
	Ticket Ticket // for [Queue.Reply]
	State  CallState
	// Reason may be empty. With [CallErrored], it is the error's message. With [CallPending], [CallFailed] and
	// [CallExpired], it is the error of the last attempt that is known to have failed.
	Reason    string
	ErrorType string // [ErrorReply.Type], with CallErrored

	err *Error
}

func (e *CallError) Error() string {
	if e.err.Code == code.Conflict { // its remedy concerns conditional writes
		return e.err.Code.Error() + ": " + e.err.Message
	}
	return e.err.Error()
}

// Unwrap returns the [*Error].
func (e *CallError) Unwrap() error { return e.err }

// Call pushes a message and waits for its worker's reply until ctx ends. It needs only the grant to
// publish. Workers reply with [Consumer.HandleCalls] or [Message.Reply].
//
// If the record has no TTL, the deadline of ctx sets [ReplyWithin], so that no worker starts after the caller
// has left. If no group would receive the message, the error is [ErrNotFound]. If several would, see
// [ReplyFrom]. Once the message is stored, a failure is a [*CallError]. The outcome is also kept for
// [Queue.Reply], and for a repeat with the same dedup id; see [KeepReply]. Afterwards both get ErrNotFound.
//
// A message may run twice, but only the first reply is stored. Any number of calls share one lane per
// broker to wait on.
func (q *Queue) Call(ctx context.Context, rec Record, opts ...RecordOption) (Reply, error) {
	rec = rec.With(opts...)
	rec.options.makeCall()
	if deadline, ok := ctx.Deadline(); ok && rec.TTL == 0 && rec.options.givenTTL == nil {
		rec.TTL = max(time.Until(deadline), time.Microsecond)
		rec.options.call.Deadlines = true
		if rec.Delay > 0 && rec.TTL <= rec.Delay {
			return Reply{}, code.New(code.BadRequest, "call %s: the deadline ends before the delay %v", q.name, rec.Delay)
		}
	}
	rec.options.startDeadline()
	var log batch.LogID
	ack, err := writeByName(ctx, q.pub, &rec.options, func() (Ack, error) {
		r, err := q.resolve(ctx)
		if err != nil {
			return Ack{}, err
		}
		log = r.info.Log
		rec.options.log = &log // or the wait could reach another message, in a log that has replaced this one
		return q.publish(ctx, rec)
	})
	if err != nil {
		return Reply{}, err
	}
	reply, refused := q.awaitCall(ctx, log, ack.Ticket(), true)
	failure, plain := refused.(*Error) //nolint:errorlint // a CallError wraps one too
	switch {
	case !plain:
		return reply, refused
	case !noOutcome(failure):
		return reply, unfinished(q.name, reply.Ticket, failure, "")
	case ack.Duplicate && rec.DedupID != "":
		return reply, code.New(code.NotFound, "call %s: not stored, because message %s has the same dedup id, and no outcome of "+
			"that one is kept for this credential", q.name, reply.ID).With(code.DetailIndex, 0)
	}
	return reply, failure.WithClass(Unknown) // it has ended while the caller was cut off
}

// noOutcome reports whether a wait has failed because the shard keeps no outcome for the caller.
func noOutcome(err *Error) bool {
	return err.Code == code.NotFound && err.Details.Set.Has(code.DetailIndex)
}

// publish is [Publisher.Publish], and repeats a call that a stream's added shard may have refused only because
// it has yet to get its groups.
func (q *Queue) publish(ctx context.Context, rec Record) (Ack, error) {
	const attempts, pause = 5, 200 * time.Millisecond
	for attempt := 1; ; attempt++ {
		ack, err := q.pub.Publish(ctx, rec)
		if err == nil || attempt == attempts || !q.mayAwaitGroups(&rec, AsError(err)) {
			return ack, err
		}
		// A caller may lack the grant for this. A running worker then does it.
		if q.extendGroups(ctx, "") == nil {
			return q.pub.Publish(ctx, rec)
		}
		if !wait.Sleep(ctx, pause) {
			return ack, err
		}
	}
}

func (q *Queue) mayAwaitGroups(rec *Record, err *Error) bool {
	r := q.pub.route.Load()
	noGroup := rec.options.isCall() && err.Code == code.NotFound && err.Details.Set.Has(code.DetailIndex)
	return noGroup && r != nil && r.info.FirstShards != 0 && extendsGroups(r.info)
}

// Reply waits until ctx ends for the outcome of a call, and returns it like [Queue.Call]. The ticket is
// [Ack.Ticket] of a push with [KeepReply] or [ReplyFrom], or that of a [CallError].
//
// A credential with the grant to publish gets the outcomes of its own calls, and one that may consume
// the whole queue gets all. The error is [ErrNotFound] for any other message, and once the outcome is no
// longer kept.
func (q *Queue) Reply(ctx context.Context, t Ticket) (Reply, error) { return q.reply(ctx, t, true) }

// PollReply is like [Queue.Reply], but does not wait. If the call has not ended, the error is a
// [*CallError] with [CallPending].
func (q *Queue) PollReply(ctx context.Context, t Ticket) (Reply, error) {
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	return q.reply(ctx, t, false)
}

// reply gets an outcome from the log that the queue's name refers to.
func (q *Queue) reply(ctx context.Context, t Ticket, waits bool) (Reply, error) {
	none := Reply{ID: t.id, Ticket: t}
	return byName(ctx, q.pub, func() (Reply, error) {
		r, err := q.resolve(ctx)
		if err != nil {
			return none, err
		}
		if !t.anyCall && t.logTag != tagOf(r.info.Log) {
			q.pub.drop(r) // the ticket may be newer than the route, which byName then finds
			return none, code.New(code.NotFound, "ticket %s names no call of %s: its queue is another one, or was deleted", t, q.name).
				With(code.DetailIndex, 0)
		}
		reply, refused := q.awaitCall(ctx, r.info.Log, t, waits)
		if e := AsError(refused); e != nil && !e.Details.Set.Has(code.DetailIndex) {
			q.gone(r, e)
		}
		return reply, refused
	})
}

// awaitCall returns a call's outcome. Its error is a [*CallError] if the shard has had the call or ctx has
// ended the wait, and otherwise an [*Error].
func (q *Queue) awaitCall(ctx context.Context, log batch.LogID, t Ticket, waits bool) (Reply, error) {
	ask := &wire.AwaitCall{Log: log, Shard: t.id.Shard, Offset: t.id.Offset, Generation: t.generation, Wait: waits}
	none := Reply{ID: t.id, Ticket: t}
	var last lastError
	if waits {
		defer last.pollBeforeDeadline(ctx, q.c, *ask)()
	}
	for waited := false; ; waited = true {
		var got wire.CallOutcome
		err := q.c.awaits.callAndNote(ctx, ask, &got, func(*Error) { waited = ask.Wait })
		switch {
		case err != nil && ask.Wait && ctx.Err() != nil:
			if err.Code == code.Timeout || err.Code == code.Cancelled { // else it says why the broker was out of reach
				err = ended(ctx, Unknown, "the wait has ended")
			}
			return none, unfinished(q.name, t, err, last.get())
		case waited && logGone(err) && !err.Details.Set.Has(code.DetailIndex):
			// The wait must not continue in a new log of the name, where the id is another message's.
			return none, failedCall(q.name, t, CallLost, "its queue was deleted")
		case err != nil:
			failure := *err
			failure.Message = "call " + t.String() + " of " + q.name + ": " + err.Message
			return none, &failure
		case got.State == batch.CallReplied:
			return Reply{ID: t.id, Ticket: t, Value: append([]byte{}, got.Value...)}, nil
		case got.State == batch.CallErrored:
			return none, erroredCall(q.name, t, &ErrorReply{Type: got.ErrorType, Message: string(got.Value)})
		case got.State == batch.CallAcked:
			return none, nil
		case got.State != batch.CallPending || !ask.Wait:
			return none, failedCall(q.name, t, callStates[got.State], string(got.Value))
		}
		last.note(&got)
	}
}

// unfinished returns the error of a stored call whose outcome the caller has not learned.
func unfinished(queue string, t Ticket, cause *Error, reason string) *CallError {
	err := code.New(cause.Code, "call %s of %s has no reply yet, and may still run: %w%s", t, queue, cause, afterFailure(reason))
	return &CallError{ID: t.id, Ticket: t, State: CallPending, Reason: reason, err: err.WithClass(Unknown)}
}

func failedCall(queue string, t Ticket, state CallState, reason string) *CallError {
	c, class := code.Conflict, Fatal
	what := "was " + string(state)
	switch state {
	case CallPending:
		c, class, what = code.Timeout, Unknown, "has no reply yet"
	case CallExpired:
		c, what = code.Timeout, "expired"
	case CallFailed:
		what = "failed in its last attempt"
	case CallErrored, CallRejected, CallCancelled, CallLost:
	}
	switch {
	case state == CallPending || state == CallExpired:
		what += afterFailure(reason)
	case reason != "":
		what += ": " + reason
	}
	return &CallError{ID: t.id, Ticket: t, State: state, Reason: reason, err: code.New(c, "call %s of %s %s", t, queue, what).WithClass(class)}
}

// Ticket names one call, for [Queue.Reply]. A message's id cannot: another call may take it after a restore,
// a promotion or the loss of the message, and in a queue that is created again.
//
// To store a ticket, use [Ticket.String] and [ParseTicket], or JSON. The zero value names no call.
type Ticket struct {
	id         MessageID
	generation uint64 // generation of the call's acknowledgement
	logTag     uint32
	anyCall    bool // only the id counts
}

// Ticket returns the ticket of a call's push. That of any other record names no call.
func (a Ack) Ticket() Ticket {
	return Ticket{id: MessageID{Shard: a.Shard, Offset: a.Offset}, generation: a.Generation, logTag: a.LogTag}
}

// tagOf abbreviates a log's random id. It is never zero, which marks a record that is no call.
func tagOf(log batch.LogID) uint32 { return max(binary.BigEndian.Uint32(log[:]), 1) }

// ID returns the id of the call's message.
func (t Ticket) ID() MessageID { return t.id }

// String returns the message's id, "@" and further text, such as 0/17@3-9f2c41ab.
func (t Ticket) String() string {
	if t.anyCall {
		return t.id.String() + "@any"
	}
	return fmt.Sprintf("%s@%d-%08x", t.id, t.generation, t.logTag)
}

// ParseTicket reads the result of [Ticket.String]. For inspecting a queue, it also reads SHARD/OFFSET@any,
// which names whichever call now has that id.
func ParseTicket(s string) (Ticket, error) {
	message, rest, _ := strings.Cut(s, "@")
	generation, tag, _ := strings.Cut(rest, "-")
	// A part that does not parse fails the comparison below. So does another spelling, which a gateway's
	// client would not recognize in a list of outcomes.
	t := Ticket{anyCall: rest == "any"}
	t.id, _ = ParseMessageID(message)
	t.generation, _ = strconv.ParseUint(generation, 10, 64)
	logTag, _ := strconv.ParseUint(tag, 16, 32)
	t.logTag = uint32(logTag)
	if t.String() != s {
		return Ticket{}, code.New(code.BadRequest, "ticket %.80q: want the ticket of a call's push, such as 0/17@3-9f2c41ab, "+
			"or SHARD/OFFSET@any for whichever call now has that id", s)
	}
	return t, nil
}

// MarshalText is [Ticket.String].
func (t Ticket) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText is [ParseTicket].
func (t *Ticket) UnmarshalText(text []byte) (err error) {
	*t, err = ParseTicket(string(text))
	return err
}

// A caller's deadline travels as its record's TTL, which a shard counts from the append. The clocks
// of the client and the broker may differ, so the client subtracts the time that the record has
// waited. It computes that time again for each attempt.

// startDeadline notes when the publish of a record began, if its TTL is a caller's deadline and no earlier step
// has done so. It must not be applied to the application's own record, which may be published again.
func (o *recordOptions) startDeadline() {
	if o.call.Deadlines && o.began.IsZero() {
		o.began = time.Now()
	}
}

// noteDeadline must be called for each record that is added to a flight. The records of a flight either all
// have deadlines, or none has.
func (f *flight) noteDeadline(rec *Record, now time.Time) {
	switch o := &rec.options; {
	case !o.call.Deadlines:
	case o.began.IsZero(): // it has not waited for a lookup or for the buffer
		f.began = append(f.began, now)
	default:
		f.began = append(f.began, o.began)
	}
}

// withStartedDeadlines returns the records, or a copy of them if any has a deadline to start.
func withStartedDeadlines(recs []Record) []Record {
	if !slices.ContainsFunc(recs, func(r Record) bool { return r.options.call.Deadlines }) {
		return recs
	}
	recs = slices.Clone(recs)
	for i := range recs {
		recs[i].options.startDeadline()
	}
	return recs
}

// batchToSend returns the encoded batch, in which each deadline is what remains of it at present.
//
// A call whose deadline has passed is still sent, and expires at once. An earlier attempt may be stored, and
// other groups may want the record.
func (f *flight) batchToSend() (batch.Batch, error) {
	began := f.began
	if len(began) == 0 {
		return f.encoded, nil
	}
	now := time.Now()
	return f.encoded.WithTTLs(func(_ uint64, m *batch.Meta) time.Duration {
		waited := now.Sub(began[0])
		began = began[1:]
		if m.TTL == 0 {
			return 0
		}
		return max(m.TTL-waited, m.Delay+time.Microsecond) // a TTL must exceed the delay
	})
}

// maxPollLead is the longest time before a caller's deadline at which it asks for its call's last error.
const maxPollLead = 500 * time.Millisecond

// lastError is the error of a pending call's last failed attempt, as far as its caller knows. A call expires
// just after its caller's deadline, so the outcome would report that error too late.
type lastError struct{ text atomic.Pointer[string] }

func (e *lastError) note(got *wire.CallOutcome) {
	if got.State == batch.CallPending && len(got.Value) > 0 {
		e.text.Store(new(string(got.Value)))
	}
}

func (e *lastError) get() string {
	if text := e.text.Load(); text != nil {
		return *text
	}
	return ""
}

// pollBeforeDeadline asks for the error shortly before the deadline of ctx, unless stop is called first. The
// request ends with ctx.
func (e *lastError) pollBeforeDeadline(ctx context.Context, c *Client, ask wire.AwaitCall) (stop func() bool) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return func() bool { return false }
	}
	left := time.Until(deadline)
	return time.AfterFunc(left-min(left/8, maxPollLead), func() {
		poll := ask
		poll.Wait = false
		var got wire.CallOutcome
		if c.awaits.call(ctx, &poll, &got) == nil {
			e.note(&got)
		}
	}).Stop
}

// afterFailure returns the end of an error's text that reports a call's last error, if it has one.
func afterFailure(reason string) string {
	if reason == "" {
		return ""
	}
	return "; its last attempt failed: " + reason
}
