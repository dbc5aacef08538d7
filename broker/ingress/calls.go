// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/storage"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
	"margay.dev/wire/wait"
)

// maxAwaited limits a connection's requests for the outcomes of calls.
const maxAwaited = 1 << 16

// parsePublish parses a Publish or a Call. If it is a Publish, the settings stay zero. It avoids
// [wire.ParseFrame], whose interface would cost an allocation for each publish.
func parsePublish(h wire.Header, body []byte, f *wire.Call) error {
	if h.Type == wire.TypeCall {
		return f.ParseFlags(h.Flags, body)
	}
	return f.Publish.ParseFlags(h.Flags, body)
}

// ownerOf returns the number under which a credential's calls are stored. It is the same for all its tokens.
func ownerOf(claims *token.Claims) uint64 {
	sum := sha256.Sum256([]byte(claims.Tenant + "\x00" + claims.Subject))
	return binary.LittleEndian.Uint64(sum[:])
}

// callSettings returns the settings of a batch of calls.
func (l *lane) callSettings(f *wire.Call) (*group.CallSettings, error) {
	if f.Publish.Family != 0 || f.Publish.Connection != 0 || len(f.Publish.Derives) > 0 {
		return nil, code.New(code.BadRequest, "a call cannot be an increment, a touch or a Kafka producer's record")
	}
	return &group.CallSettings{Owner: ownerOf(l.publishes.claims), Keep: int64(f.KeepMs) * 1000, Group: f.Group, Deadlines: f.Deadlines}, nil
}

// awaitCall asks a shard for a call's outcome. The lane's [outcomeFeed] sends the response.
func (l *lane) awaitCall(ctx context.Context, corr uint64, f *wire.AwaitCall) error {
	x := &awaited{corr: corr, event: shard.AwaitCall{Offset: f.Offset, Generation: f.Generation, Wait: f.Wait}}
	if err := l.mayAwait(f, x); err != nil {
		return l.lane.Write(l.frameError(corr, err)) // thousands may be refused at once, so it must block
	}
	if l.outcomes == nil {
		feed := &outcomeFeed{lane: l, wake: make(chan struct{}, 1)}
		l.outcomes = feed
		l.conn.lanes.Go(func() { feed.run(ctx) })
	}
	x.feed, x.event.To = l.outcomes, x
	if l.conn.awaited.Add(1) > maxAwaited {
		l.conn.awaited.Add(-1)
		// Without DetailLimit, so that clients keep retrying.
		refused := code.New(code.TooMany, "the connection has reached its limit of %d awaited calls", maxAwaited).Retry(time.Second)
		return l.lane.Write(l.frameError(corr, refused))
	}
	if refused := x.shard.Post(&x.event, x); refused != nil {
		x.Answered(shard.Answer{Err: refused})
	}
	return nil
}

// mayAwait authorizes a request, and fills in its shard and whose calls it may see. A publisher sees its
// own. A consumer of the whole log sees all, as it does their messages.
func (l *lane) mayAwait(f *wire.AwaitCall, x *awaited) error {
	m, claims := l.conn.srv.cfg.Table.Load(), l.conn.claims.Load()
	rl, found := m.ByID(router.LogID(f.Log))
	x.event.Owner = ownerOf(claims)
	x.event.AnyOwner = found && claims.Allows(token.Consume, rl.Name)
	if !x.event.AnyOwner {
		if err := l.mayPublish(m, f.Log); err != nil {
			return err
		}
	}
	s, refused := l.led(m, f.Log, f.Shard)
	if refused != nil {
		return refused
	}
	x.shard = s
	return nil
}

// awaited is one request for an outcome.
type awaited struct {
	feed   *outcomeFeed
	corr   uint64
	shard  *host.Shard
	event  shard.AwaitCall
	answer shard.Answer
}

// Answered queues the response. The shard's loop calls it.
func (x *awaited) Answered(a shard.Answer) {
	f := x.feed
	x.answer = a
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ended {
		f.lane.conn.awaited.Add(-1)
		return
	}
	f.ready = append(f.ready, x)
	wait.Signal(f.wake)
}

// outcomeFeed writes a lane's outcomes. It reads each reply from the log only when the client can take it,
// so a slow client costs no memory for them.
type outcomeFeed struct {
	lane *lane
	wake chan struct{}

	mu    sync.Mutex
	ready []*awaited
	ended bool

	// Owned by run: the replies of the batch that was read last, by offset.
	replies  map[uint64]batch.Reply
	shard    *host.Shard
	sequence uint64
}

// run writes responses until the lane ends.
func (f *outcomeFeed) run(ctx context.Context) {
	for working := true; working; {
		select {
		case <-f.wake:
		case <-f.lane.lane.Done():
			working = false
		case <-ctx.Done():
			working = false
		}
		f.mu.Lock()
		ready := f.ready
		f.ready, f.ended = nil, !working
		f.mu.Unlock()
		if working && f.write(ready) != nil {
			f.lane.lane.Reset(code.Overloaded)
		}
		f.lane.conn.awaited.Add(-int32(len(ready)))
	}
}

// write sends responses, and joins small ones.
func (f *outcomeFeed) write(ready []*awaited) error {
	const joined = 64 << 10
	defer func() { f.replies, f.shard = nil, nil }()
	var out []byte
	for i, x := range ready {
		meter := meteredAtAnySize[*wire.CallOutcome]
		if x.canRepeat() {
			meter = metered
		}
		response, err := meter(f.lane, x.shard, func() (*wire.CallOutcome, error) { return f.outcome(x) })
		if err != nil {
			out = append(out, f.lane.frameError(x.corr, err)...)
		} else {
			out = wire.AppendFrame(out, x.corr, response)
		}
		if len(out) < joined && i+1 < len(ready) {
			continue
		}
		if err := f.lane.lane.Write(out); err != nil {
			return err
		}
		out = out[:0]
	}
	return nil
}

func (f *outcomeFeed) outcome(x *awaited) (*wire.CallOutcome, error) {
	o := x.answer.Outcome
	switch {
	case x.answer.Err != nil:
		return nil, x.answer.Err
	case !o.State.HasReply():
		return &wire.CallOutcome{State: o.State, Value: []byte(o.Reason)}, nil
	}
	if err := f.read(x.shard, o.Sequence); err != nil {
		return nil, err
	}
	reply, found := f.replies[o.Offset]
	if !found {
		return nil, code.New(code.Internal, "batch %d does not hold the reply to message %d", o.Sequence, o.Offset)
	}
	return &wire.CallOutcome{State: o.State, Value: reply.Value, ErrorType: reply.ErrorType}, nil
}

// read loads the replies of a batch.
func (f *outcomeFeed) read(s *host.Shard, sequence uint64) error {
	if f.shard == s && f.sequence == sequence {
		return nil
	}
	b, err := s.Batch(nil, sequence)
	if err = checkRead(s, err); err != nil {
		return replyReadError(err)
	}
	entries, err := b.Entries()
	if err != nil {
		return host.ReadError(err)
	}
	f.shard, f.sequence, f.replies = s, sequence, map[uint64]batch.Reply{}
	for _, e := range entries {
		if r, ok := e.(batch.Reply); ok {
			f.replies[r.Offset] = r
		}
	}
	return nil
}

func replyReadError(err error) error {
	if errors.Is(err, storage.ErrDropped) { // the shard knows whether compaction has relocated it
		return code.New(code.Unavailable, "the reply's segment has just been deleted").Retry(retryOpening)
	}
	return host.ReadError(err)
}
