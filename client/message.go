// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"margay.dev/client/internal/prefetch"
	"margay.dev/client/internal/settle"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// MessageID identifies a message within its queue. If the queue loses messages in a forced promotion or a
// return to a snapshot, new ones get their ids. Use [Message.DedupID] to deduplicate.
type MessageID struct {
	Shard  uint32
	Offset uint64
}

// String formats the id as SHARD/OFFSET.
func (id MessageID) String() string {
	return strconv.FormatUint(uint64(id.Shard), 10) + "/" + strconv.FormatUint(id.Offset, 10)
}

// ParseMessageID reads SHARD/OFFSET, or OFFSET alone for shard 0.
func ParseMessageID(s string) (MessageID, error) {
	shard, offset, both := strings.Cut(s, "/")
	if !both {
		shard, offset = "0", s
	}
	n, err := strconv.ParseUint(shard, 10, 32)
	o, err2 := strconv.ParseUint(offset, 10, 64)
	if err != nil || err2 != nil {
		return MessageID{}, code.New(code.BadRequest, "message id %.60q: want SHARD/OFFSET", s)
	}
	return MessageID{uint32(n), o}, nil
}

// Message is a delivered message. No other consumer of the group receives it until it is settled
// (acked, nacked, rejected, released or postponed) or its claim ends. The first settlement counts.
// Repeating it returns the same result, and a different one fails with [ErrNoLongerOwner].
//
// A settlement is durable once confirmed. If the connection is lost first, the client resends it. A
// claim ends with its connection, so that may be too late; but after a restart or failover an ack
// still counts unless the message has been redelivered. A late settlement fails with
// ErrNoLongerOwner, of class [Unknown] if an earlier attempt may have succeeded.
//
// A test builds a Message with [margay.dev/client/clienttest.NewMessage].
type Message struct {
	Record
	// Attempt is the number of this delivery, starting at 1. Released and postponed deliveries do
	// not count.
	Attempt int

	g          *Consumer
	afterFork  bool // a lost message may have had the same offset
	settlement Settlement
	claim      prefetch.Claim // guarded by Consumer.mu
}

// fill completes a message whose claim is set.
func (m *Message) fill(r *prefetch.Record) {
	claims, _ := m.claim.Token()
	m.Record = Record{
		Key: r.Key, Value: r.Value, Timestamp: time.UnixMicro(r.Timestamp), Delay: r.Delay, TTL: r.TTL, Priority: r.Priority,
		Shard: claims.Shard, Offset: r.Offset, Generation: r.Generation, AppendTime: time.UnixMicro(r.AppendTime),
	}
	if r.Headers != nil {
		m.Headers = append([]Header(nil), r.Headers...) // the buffer reuses the slice
	}
	m.Attempt, m.afterFork, m.settlement.m = r.Attempt, r.AfterFork, m
	m.restore()
}

// ID returns the message's shard and offset.
func (m *Message) ID() MessageID { return MessageID{m.Shard, m.Offset} }

// Suspect reports whether the message may be crashing its consumers. The consumer then has no other
// message in progress, and receives none until this one is settled.
func (m *Message) Suspect() bool {
	m.g.mu.Lock()
	defer m.g.mu.Unlock()
	return m.claim.Suspect()
}

// DedupID returns an id that is the same for every delivery of the message to this group. Use it as
// the [Record.DedupID] of a resulting record, so that reprocessing within the dedup window stores
// no duplicate. For several records with one key, or with none, add a distinct suffix to each.
//
// Unlike [Message.ID], it is new for a message that reuses the offset of a lost one. Its length varies, up
// to 85 bytes.
func (m *Message) DedupID() string {
	m.g.mu.Lock()
	claims, _ := m.claim.Token()
	m.g.mu.Unlock()
	// Applications have stored these ids, so neither form may change.
	id := fmt.Sprintf("q%016x.%d.%d", claims.Group, m.Shard, m.Offset)
	if !m.afterFork {
		return id
	}
	// Two copies of a log choose their generations independently. The time separates them if they choose the same.
	return fmt.Sprintf("%s.g%x.t%x", id, m.Generation, uint64(m.AppendTime.UnixMicro()))
}

// Deadline returns when the claim expires unless it is extended. At the broker it expires slightly
// earlier.
func (m *Message) Deadline() time.Time {
	m.g.mu.Lock()
	defer m.g.mu.Unlock()
	return m.claim.Deadline()
}

// Expires returns when the message's TTL or its call's deadline ends, by this machine's clock. An application
// that queues messages should release one instead of starting it later. The result is zero if neither applies
// to this delivery.
func (m *Message) Expires() time.Time {
	m.g.mu.Lock()
	defer m.g.mu.Unlock()
	return m.claim.Expires(time.Now())
}

// Ack marks the message as processed, so that it is not redelivered, and returns when that is
// durable. If ctx ends first, the error has class [Unknown] and the ack continues.
func (m *Message) Ack(ctx context.Context) error { return m.AckAsync().Wait(ctx) }

// AckAsync is like [Message.Ack] but never blocks. Pending acks are batched.
func (m *Message) AckAsync() *Settlement { return m.settle(wire.SettleAck, 0, "") }

// Nack reports a failed attempt. The broker redelivers the message after the given delay, with
// Attempt incremented. If the delay is zero, the group's backoff applies. If no attempts remain,
// the message becomes a dead letter.
func (m *Message) Nack(ctx context.Context, after time.Duration) error {
	return m.NackAsync(after, "").Wait(ctx)
}

// NackAsync is like [Message.Nack] but never blocks. The first 256 bytes of reason are kept for the
// dead letter.
func (m *Message) NackAsync(after time.Duration, reason string) *Settlement {
	if after < 0 || after > batch.MaxSchedule {
		return m.refuse(code.New(code.BadRequest, "nack %s: delay %v is out of range: want 0 to %v", m.ID(), after, batch.MaxSchedule))
	}
	us := uint64((after + time.Microsecond - 1) / time.Microsecond)
	return m.settle(wire.SettleNack, us, reason)
}

// Reject makes the message a dead letter without further attempts. The first 256 bytes of reason
// are kept.
func (m *Message) Reject(ctx context.Context, reason string) error {
	return m.RejectAsync(reason).Wait(ctx)
}

// RejectAsync is like [Message.Reject] but never blocks.
func (m *Message) RejectAsync(reason string) *Settlement {
	return m.settle(wire.SettleReject, 0, reason)
}

// Release returns the message unprocessed. It is redelivered at once, and no attempt is counted.
func (m *Message) Release(ctx context.Context) error {
	return m.settle(wire.SettleRelease, 0, "").Wait(ctx)
}

// Settled reports whether a settlement has been requested for this message, confirmed or not.
func (m *Message) Settled() bool {
	m.g.mu.Lock()
	defer m.g.mu.Unlock()
	return m.claim.Op != 0
}

func (m *Message) settle(op wire.SettleOp, after uint64, reason string) *Settlement {
	return m.settleWith(settle.Token{Op: op, After: after, Reason: prefetch.KeptReason(reason)})
}

// refuse returns the result of a settlement that was not accepted.
func (m *Message) refuse(err *Error) *Settlement { return &Settlement{err: err.InLog(m.g.q.name)} }

// settleWith completes t with the message's claim, and queues it.
func (m *Message) settleWith(t settle.Token) *Settlement {
	g, op := m.g, t.Op
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case m.claim.Op == op, m.claim.Op.Replies() && op == wire.SettleAck:
		return &m.settlement
	case m.claim.Op == opPublished && op == wire.SettleAck:
		return &Settlement{} // it is done
	case m.claim.Op != 0:
		return m.refuse(code.New(code.NoLongerOwner, "settle message %s: the message is already settled", m.ID()))
	case g.err != nil:
		return m.refuse(code.New(g.err.Code, "settle message %s: the consumer has ended: %s", m.ID(), g.err.Message))
	case g.detached != nil:
		m.claim.Op, g.detached.settlement = op, t
		return &m.settlement
	}
	g.buffer.Settle(&m.claim, t)
	g.returned()
	return &m.settlement
}

// returned wakes those that wait until no message is in progress. The caller holds mu.
func (g *Consumer) returned() {
	if g.buffer.Out() > 0 {
		return
	}
	wait.Signal(g.rest)
	if g.merge {
		wait.Signal(g.kick)
	}
}

// Settlement is the pending result of AckAsync, NackAsync, RejectAsync or PostponeAsync. Call
// [Settlement.Wait] for the outcome.
type Settlement struct {
	m   *Message // nil if no frame carries the settlement
	err *Error   // why the settlement was not accepted, or nil
}

// Wait returns nil once the settlement is durable. If ctx ends first, the error has class
// [Unknown]. The settlement continues, and Wait may be called again.
func (s *Settlement) Wait(ctx context.Context) error {
	if s.m == nil {
		return orNil(s.err)
	}
	f, _ := s.m.claim.Settlement()
	select {
	case <-f.Done:
		return s.result()
	default:
	}
	select {
	case <-f.Done:
		return s.result()
	case <-ctx.Done():
		err := ended(ctx, Unknown, "settle message %s: the settlement is still in flight%s", s.m.ID(), f.Delay())
		return s.m.g.explain(err, s.m.Shard)
	}
}

func (s *Settlement) result() error {
	f, index := s.m.claim.Settlement()
	err := f.Result(index)
	if err == nil {
		return nil
	}
	e := *err
	e.Message = "settle message " + s.m.ID().String() + ": " + e.Message
	return e.InLog(s.m.g.q.name)
}

// Done returns a channel that is closed when the result is available.
func (s *Settlement) Done() <-chan struct{} {
	if s.m == nil {
		done := make(chan struct{})
		close(done)
		return done
	}
	f, _ := s.m.claim.Settlement()
	return f.Done
}

// Fence is a fencing token that orders a group's deliveries within a shard. A redelivery has a
// greater fence. An external store can remember the greatest fence for a message and reject late
// writes with a smaller one. Store it under [Message.DedupID].
type Fence struct {
	Resets     uint32 // the number of times the group was reset
	Generation uint64 // the shard's leader epoch
	HandOut    uint64 // the delivery number, counted from 1 within the above
}

// Compare returns -1, 0 or 1 if f is before, equal to or after other. It compares Generation
// first, because a restore can undo a reset, and then Resets and HandOut.
func (f Fence) Compare(other Fence) int {
	return cmp.Or(cmp.Compare(f.Generation, other.Generation), cmp.Compare(f.Resets, other.Resets), cmp.Compare(f.HandOut, other.HandOut))
}

// Fence returns the fencing token of this delivery.
func (m *Message) Fence() Fence {
	m.g.mu.Lock() // a redelivery can replace the claim
	defer m.g.mu.Unlock()
	claims, deliveryID := m.claim.Token()
	return Fence{Resets: claims.Resets, Generation: claims.Generation, HandOut: deliveryID}
}

// Extend makes the claim last until d from now, at most 12 hours. If d is zero, the group's ack
// wait applies. [ErrNoLongerOwner] means that the claim has already ended: stop, because another
// consumer may have the message.
func (m *Message) Extend(ctx context.Context, d time.Duration) error {
	if d < 0 || d > batch.MaxAckWait {
		return code.New(code.BadRequest, "extend the claim of %s by %v: want 0 to %v", m.ID(), d, batch.MaxAckWait).InLog(m.g.q.name)
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	result := make(chan *Error, 1)
	x := m.extend(d, false, func(err *Error) { result <- err })
	select {
	case err := <-result:
		return orNil(err.InLog(m.g.q.name))
	case <-ctx.Done():
		if x != nil {
			m.g.mu.Lock()
			x.Withdraw()
			m.g.mu.Unlock()
		}
		return m.g.explain(ended(ctx, Unknown, "extend the claim of %s", m.ID()), m.Shard)
	}
}

// extend returns nil if it refuses the request itself. done receives the result with Consumer.mu held, and must not
// block.
func (m *Message) extend(d time.Duration, auto bool, done func(*Error)) *prefetch.Extension {
	g := m.g
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case m.claim.Op != 0:
		done(code.New(code.NoLongerOwner, "extend the claim of %s: the message is already settled", m.ID()))
	case g.err != nil:
		done(g.err)
	case g.detached != nil:
		done(nil)
	default:
		return g.buffer.Extend(&m.claim, d, auto, time.Now(), done)
	}
	return nil
}

// refusedPostponeWait is how long Handle holds a message whose delay is out of range.
const refusedPostponeWait = time.Second

// Postpone has the message redelivered after the given delay without counting an attempt. Use it if
// the message cannot be processed yet. Its TTL keeps running. With [GroupConfig.OrderByKey], later
// messages of its key wait for it.
func (m *Message) Postpone(ctx context.Context, after time.Duration) error {
	return m.PostponeAsync(after).Wait(ctx)
}

// PostponeAsync is like [Message.Postpone] but never blocks.
func (m *Message) PostponeAsync(after time.Duration) *Settlement {
	if after < 0 || after > batch.MaxSchedule {
		return m.refuse(code.New(code.BadRequest, "postpone %s: delay %v is out of range: want 0 to %v", m.ID(), after, batch.MaxSchedule))
	}
	return m.settle(wire.SettlePostpone, uint64((after+time.Microsecond-1)/time.Microsecond), "")
}

// PostponeError is the error that [PostponeMessage] returns.
type PostponeError struct{ After time.Duration }

func (p *PostponeError) Error() string { return fmt.Sprintf("postponed for %v", p.After) }

// PostponeMessage returns an error with which a [Handler] has [Message.Postpone] called. A negative
// delay counts as zero. If the delay is too long, Handle logs the error, holds the message for a
// second, and releases it. No attempt is counted then either.
func PostponeMessage(after time.Duration) error { return &PostponeError{max(after, 0)} }

// postpone settles the message if its handler asked for a postponement.
func (h *handler) postpone(ctx context.Context, m *Message, f *failure) {
	if f == nil || f.op != wire.SettlePostpone || m.Settled() {
		return
	}
	refused := m.PostponeAsync(f.after).err
	if refused == nil || refused.Code != code.BadRequest {
		return
	}
	h.log(slog.LevelError, "releasing a message instead of postponing it", m, "error", refused)
	wait.Sleep(ctx, refusedPostponeWait) // a release is redelivered at once
	m.settle(wire.SettleRelease, 0, "")
}
