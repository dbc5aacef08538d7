// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// maxCommits limits a subscription's pending commits. At the limit, its lane is not read.
const maxCommits = 64

// Durable holds the additional dependencies of a subscription with a cursor.
type Durable struct {
	Holders *Holders
	// End ends the subscription with an error for the subscriber. It must not block.
	End func(*code.Error)
}

// durable is a subscription's cursor state.
type durable struct {
	name    string
	hold    *Hold
	touchAt time.Time
}

// notes queues commit responses for Serve to send, because a lane has one writer.
type notes struct {
	permits chan struct{} // holds a value for each pending commit

	mu     sync.Mutex
	frames []byte
	ready  int // number of queued responses
}

// openDurable opens the subscription's cursor in every shard, taking it over from any holder.
func (s *Subscription) openDurable(ctx context.Context, req *wire.Subscribe, parts []Part, now time.Time, d Durable) (*wire.Subscribed, error) {
	hold, err := d.Holders.open(ctx, req.Log, req.Durable, d.End)
	if err != nil {
		return nil, err
	}
	defer hold.pass()
	s.durable = &durable{name: req.Durable, hold: hold, touchAt: time.Now().Add(shard.CursorTouch)}
	hold.holder = req.Holder
	if err := hold.check(parts); err != nil {
		return nil, err
	}
	ok := &wire.Subscribed{Durable: true}
	for _, p := range parts {
		started, err := s.startDurable(ctx, p, now)
		if err = checkStart(p, err); err != nil {
			return nil, err
		}
		if hold.holder.Epoch == 0 {
			hold.holder = wire.Holder{Shard: started.Shard, Generation: started.Generation, Epoch: started.Epoch}
		}
		hold.take(p.Start.Shard)
		ok.Shards = append(ok.Shards, started)
	}
	return ok, nil
}

// startDurable positions a part at its cursor. If there is none, it creates one at the requested
// start.
func (s *Subscription) startDurable(ctx context.Context, p Part, now time.Time) (wire.Started, error) {
	x := &part{id: p.Start.Shard, shard: p.Shard}
	if err := s.checkCut(ctx, x, p.Start); err != nil {
		return wire.Started{}, err
	}
	at, err := s.openCursor(ctx, x, shard.OpenCursor{})
	if errors.Is(err, code.NotFound) {
		if err = s.place(ctx, x, p.Start, now); err != nil {
			return wire.Started{}, err
		}
		at, err = s.openCursor(ctx, x, shard.OpenCursor{Create: true, Start: x.next})
	}
	if err != nil {
		return wire.Started{}, err
	}
	v := p.Shard.View()
	if at.Resumed {
		x.next, x.after, x.replay = at.Offset, 0, replay{}
		if err := s.seek(x); err != nil {
			return wire.Started{}, err
		}
	}
	x.epoch, x.until = at.Epoch, v.Ceiling
	s.add(x)
	return wire.Started{
		Shard: x.id, Generation: v.Generation, Offset: x.next, Latest: v.Ceiling, Resumed: at.Resumed, Epoch: at.Epoch,
	}, nil
}

// place positions x where a new cursor would start. It does not join the live feed: another
// subscriber may create the cursor first, and the queued batches would then have to be discarded.
func (s *Subscription) place(ctx context.Context, x *part, st wire.Start, now time.Time) error {
	if st.Kind != wire.StartLatest {
		return s.startHistory(ctx, x, st, now)
	}
	pos := x.shard.Hub().Position()
	x.seq, x.next = pos.Sequence, pos.Offset
	return nil
}

// checkCut detects that records a resuming subscriber has read were since truncated. The subscriber
// can be past the truncation point even though its cursor is not.
func (s *Subscription) checkCut(ctx context.Context, x *part, st wire.Start) error {
	if st.Kind != wire.StartOffset {
		return nil
	}
	var refused *code.Error
	check := func(c *shard.Core) {
		// An application may pass the same plain offset at every start. It applies only until the cursor reaches it.
		if st.Generation == 0 && c.CursorReached(s.durable.name, st.At) {
			return
		}
		refused = cmp.Or(c.CheckRestored(st.At, st.Generation), c.CheckResume(st.At, st.Generation))
	}
	if err := x.shard.Ask(ctx, check); err != nil {
		return err
	}
	if refused != nil && refused.Code == code.Cut {
		return refused.With(code.DetailShard, uint64(x.id))
	}
	return nil
}

// openCursor opens the cursor in one shard and waits until that is committed.
func (s *Subscription) openCursor(ctx context.Context, x *part, ev shard.OpenCursor) (*shard.Cursor, error) {
	a, err := x.shard.Do(ctx, func(to any) shard.Event {
		ev.Name, ev.To = s.durable.name, to
		return &ev
	})
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil:
		e := *code.From(err) // copied, because the error may be shared
		return nil, e.With(code.DetailShard, uint64(x.id))
	}
	return a.Cursor, nil
}

// Commit moves the subscription's cursor. Serve sends the response once every shard has committed
// the move. Commit blocks while too many commits are pending, which stalls reads from the lane.
func (s *Subscription) Commit(ctx context.Context, corr uint64, f *wire.Commit) {
	if s.durable == nil {
		s.Refuse(ctx, corr, code.New(code.BadRequest, "the subscription has no cursor to commit"))
		return
	}
	if !s.notes.take(ctx) {
		return
	}
	c := &commit{s: s, corr: corr, left: len(f.Shards)}
	for _, at := range f.Shards {
		p := s.byID[at.Shard]
		if p == nil {
			c.shardDone(code.New(code.BadRequest, "the subscription does not read shard %d", at.Shard))
			continue
		}
		s.submit(p, at.Offset, c.shardDone)
	}
}

// Refuse responds to a commit with an error.
func (s *Subscription) Refuse(ctx context.Context, corr uint64, why *code.Error) {
	if s.notes.take(ctx) {
		s.note(wire.AppendFrame(nil, corr, wire.NewError(why)))
	}
}

func (n *notes) take(ctx context.Context) bool {
	select {
	case n.permits <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// submit sends one commit to its shard.
func (s *Subscription) submit(p *part, offset uint64, done func(*code.Error)) {
	to := host.Func(func(a shard.Answer) { done(a.Err) })
	list := []shard.CursorCommit{{Name: s.durable.name, Epoch: p.epoch, Offset: offset, To: to}}
	if refused := p.shard.Post(&shard.CommitCursors{List: list}, to); refused != nil {
		done(refused)
	}
}

// commit is a commit in flight across several shards.
type commit struct {
	s    *Subscription
	corr uint64

	mu   sync.Mutex
	left int
	err  *code.Error
}

// shardDone records a shard's result and responds after the last. If any shard fails, the commit
// fails.
func (c *commit) shardDone(err *code.Error) {
	c.mu.Lock()
	if err != nil && c.err == nil {
		c.err = err
	}
	c.left--
	last, failed := c.left == 0, c.err
	c.mu.Unlock()
	switch {
	case !last:
	case failed != nil:
		c.s.note(wire.AppendFrame(nil, c.corr, wire.NewError(failed)))
	default:
		c.s.note(wire.AppendFrame(nil, c.corr, &wire.Committed{}))
	}
}

// note queues a response for Serve, which frees its permit on taking it.
func (s *Subscription) note(frame []byte) {
	s.notes.mu.Lock()
	s.notes.frames = append(s.notes.frames, frame...)
	s.notes.ready++
	s.notes.mu.Unlock()
	s.queue.Wake()
}

// takeNotes sends the queued responses ahead of further deliveries, since the subscriber may be
// waiting for them.
func (s *Subscription) takeNotes() {
	s.notes.mu.Lock()
	frames, ready := s.notes.frames, s.notes.ready
	s.notes.frames, s.notes.ready = nil, 0
	s.notes.mu.Unlock()
	s.out = append(s.out, frames...)
	for range ready {
		<-s.notes.permits
	}
}

// Settle keeps responding to commits after a durable subscription has ended, until the subscriber
// is done. The subscriber may still commit the records it has received.
func (s *Subscription) Settle(ctx context.Context) {
	for {
		s.takeNotes()
		if s.flush() != nil {
			return
		}
		select {
		case <-s.queue.Ready():
		case <-ctx.Done():
			s.reportLateTakeover(context.Cause(ctx))
			return
		}
	}
}

// reportLateTakeover sends a second End if the cause is a takeover, because the subscriber may still hold
// unread records. Clients without credit expect only one End.
func (s *Subscription) reportLateTakeover(cause error) {
	if s.credit.limited && errors.Is(cause, code.TakenOver) {
		_ = s.send(wire.AppendFrame(nil, 0, s.end(cause))) // fails only if the lane is broken
	}
}

// touch refreshes an idle cursor once a day, to record that it still has a holder.
func (s *Subscription) touch(now time.Time) {
	d := s.durable
	if d == nil || now.Before(d.touchAt) {
		return
	}
	d.touchAt = now.Add(shard.CursorTouch)
	for _, p := range s.parts {
		s.submit(p, 0, func(*code.Error) {}) // on failure, the next day's touch retries
	}
}
