// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"context"
	"strings"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// maxAsked limits the total weight of a lane's unanswered requests. At the limit the lane is
	// not read. A request weighs requestWeight plus one per message, since each can fail
	// separately, and one per bytesPerWeight of its replies.
	maxAsked       = 160 << 10
	requestWeight  = 256
	bytesPerWeight = 64
)

func weight(messages int) int64 { return min(int64(messages)+requestWeight, maxAsked) }

// take waits until a request fits within maxAsked. It returns false if ctx ends first.
func (l *Lane) take(ctx context.Context, messages int) bool {
	if l.requests.Acquire(ctx, weight(messages)) != nil {
		return false
	}
	l.mu.Lock()
	l.asking++
	l.mu.Unlock()
	return true
}

// respond queues a response. Its weight is released when Serve picks it up.
func (l *Lane) respond(corr uint64, messages int, f wire.Frame) {
	l.mu.Lock()
	l.asking--
	if !l.closed {
		l.replies = wire.AppendFrame(l.replies, corr, f)
		l.replyWeight += weight(messages)
	}
	l.mu.Unlock()
	wait.Signal(l.wake)
}

// Refuse responds to a request with an error.
func (l *Lane) Refuse(ctx context.Context, corr uint64, why error) {
	if l.take(ctx, 0) {
		l.respond(corr, 0, wire.NewError(code.From(why)))
	}
}

// shardOf returns the shard that the lane joined, or its successor if that has closed.
func (l *Lane) shardOf(id uint32) (Shard, *code.Error) {
	m := l.byShard[id]
	if m == nil {
		return nil, code.New(code.BadRequest, "the consumer has not joined shard %d on this lane", id)
	}
	l.mu.Lock()
	ended := m.ended
	l.mu.Unlock()
	if ended {
		return l.cfg.Resolve(id)
	}
	return m.shard, nil
}

// shardOfGroup is like shardOf for a frame that names a group, which need not be the lane's.
func (l *Lane) shardOfGroup(n uint32, groupID uint64) (Shard, *code.Error) {
	if l.cfg.Keys != nil && groupID != l.groupID {
		return nil, code.New(code.PermissionDenied, "a token that is limited to keys can settle only the messages of group %q here", l.group)
	}
	return l.shardOf(n)
}

// Settle forwards a settlement, whose response is sent once it commits. It blocks while too many
// requests are unanswered.
func (l *Lane) Settle(ctx context.Context, corr uint64, f *wire.Settle) {
	var n, replies, replyBytes int
	for i := range f.Runs {
		n += int(f.Runs[i].Count)
		if f.Runs[i].Op.Replies() {
			replies++
			replyBytes += len(f.Runs[i].Reply)
		}
	}
	n += replyBytes / bytesPerWeight
	if !l.take(ctx, n) {
		return
	}
	noSpace, overQuota := l.chargeReplies(ctx, replies, replyBytes)
	if overQuota != nil {
		l.respond(corr, n, wire.NewError(overQuota))
		return
	}
	l.mu.Lock()
	l.cfg.Stats.settled(&l.samples, f.Shard, f.Runs)
	l.mu.Unlock()
	s, refused := l.shardOfGroup(f.Shard, f.GroupID)
	if refused == nil {
		x := &settling{lane: l, corr: corr, messages: n}
		x.of = group.Settlement{Group: f.GroupID, Resets: f.Resets, Generation: f.Generation, Tokens: l.tokens(f.Runs), To: x, NoSpace: noSpace}
		if refused = s.Post(&shard.Settle{List: []*group.Settlement{&x.of}}, x); refused == nil {
			return
		}
	}
	l.respond(corr, n, wire.NewError(refused))
}

// chargeReplies applies the log's inbound quotas, and waits if they ask for a short delay.
func (l *Lane) chargeReplies(ctx context.Context, replies, bytes int) (noSpace bool, _ *code.Error) {
	if replies == 0 {
		return false, nil
	}
	delay, refused := l.cfg.Quota.Publish(replies, bytes, func() bool { return false })
	if refused != nil && refused.Code == code.StorageFull { // the acks must still free space
		return true, nil
	}
	if delay > 0 {
		wait.Sleep(ctx, delay)
	}
	return false, refused
}

var opOf = [...]group.Op{
	wire.SettleAck: group.Ack, wire.SettleNack: group.Nack, wire.SettleReject: group.Reject, wire.SettleRelease: group.Release,
	wire.SettlePostpone: group.Postpone, wire.SettleReply: group.Ack, wire.SettleErrorReply: group.ErrorReply,
}

func (l *Lane) tokens(runs []wire.SettleRun) []group.Token {
	out := make([]group.Token, len(runs))
	for i := range runs {
		r := &runs[i]
		l.cfg.Stats.Requested(r.Op).Add(uint64(r.Count))
		out[i] = group.Token{
			Op: opOf[r.Op], HandOut: r.HandOut, Offset: r.Offset, Count: r.Count, After: int64(r.AfterUs), Reason: truncateReason(r.Reason),
			Replies: r.Op == wire.SettleReply, Reply: r.Reply,
		}
	}
	return out
}

// settling is the host.Waiter of a Settle in flight.
type settling struct {
	lane     *Lane
	corr     uint64
	of       group.Settlement
	messages int
}

// Answered is called by the shard's loop.
func (x *settling) Answered(a shard.Answer) {
	l := x.lane
	if a.Err != nil {
		l.respond(x.corr, x.messages, wire.NewError(a.Err))
		return
	}
	f := &wire.Settled{}
	for _, t := range a.Failed {
		f.Failed = append(f.Failed, wire.SettleFailed{Run: uint32(t.Index), Index: uint32(t.Sub), Code: t.Code})
	}
	l.cfg.Stats.Refused.Add(uint64(len(a.Failed)))
	l.respond(x.corr, x.messages, f)
}

// Extend forwards a request to extend claims. Its response does not wait for a commit.
func (l *Lane) Extend(ctx context.Context, corr uint64, f *wire.Extend) {
	n := len(f.Tokens)
	if !l.take(ctx, n) {
		return
	}
	to := host.Func(func(a shard.Answer) {
		if a.Err != nil {
			l.respond(corr, n, wire.NewError(a.Err))
			return
		}
		out := &wire.Extended{}
		for _, t := range a.Failed {
			out.Failed = append(out.Failed, wire.ExtendFailed{Index: uint32(t.Index), Code: t.Code})
		}
		l.respond(corr, n, out)
	})
	x := group.Extension{Group: f.GroupID, Resets: f.Resets, Generation: f.Generation, For: int64(f.ForUs), Tokens: make([]group.Token, n)}
	for i, t := range f.Tokens {
		x.Tokens[i] = group.Token{HandOut: t.HandOut, Offset: t.Offset}
	}
	s, refused := l.shardOfGroup(f.Shard, f.GroupID)
	if refused == nil {
		refused = s.Post(&shard.ExtendClaims{Extension: x, To: to}, to)
	}
	if refused != nil {
		l.respond(corr, n, wire.NewError(refused))
	}
}

// Flow updates the consumer's limits, and the deliveries that it has received.
func (l *Lane) Flow(f *wire.Flow) {
	l.mu.Lock()
	for _, b := range f.Begun {
		if m := l.byShard[b.Shard&^wire.Receipt]; m != nil && b.Shard&wire.Receipt != 0 {
			m.receipt(b.HandOut)
		}
	}
	l.mu.Unlock()
	if f.HasStartWindow { // before the credit, whose deliveries it applies to
		l.startWindow.Store(int64(f.StartWindow))
	}
	startable := l.concurrency
	if f.HasCapacity {
		startable = int(f.Capacity)
	}
	l.pool.limit(int(f.MaxInFlight), startable, f.ByteLimit)
}

// Leave releases all claims. [Lane.Serve] returns once that is done and every request has a
// response.
func (l *Lane) Leave() {
	l.mu.Lock()
	if !l.leaving {
		l.leaving = true
		for _, m := range l.members {
			if m.in && !m.left {
				m.staying = true
				l.staying++
			}
			m.over = true
		}
	}
	l.mu.Unlock()
	wait.Signal(l.wake)
}

// leaveAll posts an orderly leave to each shard and reports whether it must be called again.
func (l *Lane) leaveAll() (again bool) {
	for _, m := range l.members {
		told := m.leave(true, func() {
			l.mu.Lock()
			m.gone()
			l.mu.Unlock()
			wait.Signal(l.wake)
		})
		again = again || !told
	}
	return again
}

// truncateReason shortens s to batch.MaxGroupReason bytes without splitting a character.
func truncateReason(s string) string {
	if len(s) <= batch.MaxGroupReason {
		return s
	}
	n := batch.MaxGroupReason
	for n > 0 && s[n]&0xc0 == 0x80 {
		n--
	}
	return strings.Clone(s[:n]) // do not retain the full string
}
