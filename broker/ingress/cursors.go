// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"errors"
	"sync"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/broker/stream"
	"margay.dev/internal/audit"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// maxCommitFrame bounds the body of a Commit, which has about twelve bytes per shard.
const maxCommitFrame = 1 << 20

// durable returns the cursor configuration for a subscription on this lane.
func (l *lane) durable() stream.Durable {
	return stream.Durable{
		Holders: &l.conn.srv.holders,
		End:     func(why *code.Error) { l.conn.cancelSubscription(l.lane, why) },
	}
}

// commit forwards a cursor commit to the subscription, which sends the response.
func (l *lane) commit(ctx context.Context, sub *stream.Subscription, h wire.Header) error {
	if h.Size > maxCommitFrame {
		sub.Refuse(ctx, h.Corr, code.New(code.TooLarge, "cursor commit request of %d bytes is too large", h.Size).With(code.DetailLimit, maxCommitFrame))
		return l.lane.Skip(h.Size)
	}
	body := make([]byte, h.Size)
	if err := l.lane.ReadBody(body); err != nil {
		return err
	}
	var f wire.Commit
	if err := wire.ParseFrame(h, &f, body); err != nil {
		sub.Refuse(ctx, h.Corr, code.From(badFrame(err)))
		return nil
	}
	sub.Commit(ctx, h.Corr, &f)
	return nil
}

// ownsCursor reports whether a subscriber or manager of a log may see and use a cursor. A named
// caller who may read only some keys has just the cursor of that name. Otherwise one device could
// make any other reader skip records.
func ownsCursor(claims *token.Claims, log, cursor string) bool {
	return claims.Name == "" || claims.Name == cursor || claims.AllowsKey(token.Subscribe, log, nil) || claims.Allows(token.Manage, log)
}

func foreignCursor(claims *token.Claims) error {
	return code.New(code.PermissionDenied, "the token is limited to some keys, so its durable subscription must be named %q", claims.Name)
}

// mayDeleteCursor reports whether a subscriber or manager of a log may delete a cursor. Any other cursor
// than that of the subscriber's own name may be another application's.
func mayDeleteCursor(claims *token.Claims, log, cursor string) bool {
	return claims.Name == cursor || claims.Allows(token.Manage, log)
}

// mayUseCursors requires the subscribe or manage grant, and returns the log.
func (l *lane) mayUseCursors(id batch.LogID) (*router.Log, error) {
	rl, found := l.conn.srv.cfg.Table.Load().ByID(router.LogID(id))
	return rl, l.allowOrManage(rl, found, token.Subscribe)
}

// cursorShards resolves one shard of a log, or all of them. It fails unless this broker serves each
// one, since a partial result would pass for the whole.
func (l *lane) cursorShards(rl *router.Log, one bool, n uint32) ([]*host.Shard, error) {
	m, id := l.conn.srv.cfg.Table.Load(), batch.LogID(rl.ID)
	count := 1
	if !one {
		n, count = 0, len(rl.Shards)
	}
	shards := make([]*host.Shard, count)
	for i := range shards {
		var refused *code.Error
		if shards[i], refused = l.led(m, id, n+uint32(i)); refused != nil {
			return nil, refused
		}
	}
	return shards, nil
}

func (l *lane) cursorList(ctx context.Context, f *wire.CursorList) (wire.Frame, error) {
	rl, err := l.mayUseCursors(f.Log)
	if err != nil {
		return nil, err
	}
	shards, err := l.cursorShards(rl, f.HasShard, f.Shard)
	if err != nil {
		return nil, err
	}
	out := &wire.Cursors{}
	for _, s := range shards {
		var list []shard.Cursor
		if err := checkRead(s, s.Ask(ctx, func(c *shard.Core) { list = c.Cursors() })); err != nil {
			return nil, err
		}
		for i := range list {
			if !ownsCursor(l.conn.claims.Load(), rl.Name, list[i].Name) {
				continue
			}
			out.Cursors = append(out.Cursors, wire.CursorInfo{
				Name: list[i].Name, Shard: s.Ref.Shard, Offset: list[i].Offset, Generation: list[i].Generation,
				Updated: list[i].Updated, Held: l.conn.srv.holders.Held(f.Log, list[i].Name, s.Ref.Shard),
			})
		}
	}
	if out.Size() > wire.MaxFrame {
		return nil, code.New(code.TooLarge, "the log's %d cursors do not fit in one response", len(out.Cursors))
	}
	return frameOrNil(out, l.checkSize(out))
}

// cursorDelete deletes a cursor from the requested shards and responds after the commit. It reports
// NotFound only if none had the cursor.
func (l *lane) cursorDelete(_ context.Context, corr uint64, f *wire.CursorDelete) error {
	rl, err := l.mayUseCursors(f.Log)
	if err == nil && !mayDeleteCursor(l.conn.claims.Load(), rl.Name, f.Name) {
		err = code.New(code.PermissionDenied, "deleting a cursor needs the grant manage, unless it is named like the caller's key")
	}
	if err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	shards, err := l.cursorShards(rl, f.HasShard, f.Shard)
	if err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	d := &deletion{lane: l, corr: corr, of: *f, finish: l.recordCursorDelete(f), left: len(shards)}
	for _, s := range shards {
		to := host.Func(func(a shard.Answer) { d.shardDone(a.Err, a.Ack.Duplicate) })
		if refused := s.Post(&shard.DeleteCursor{Name: f.Name, Request: f.ID, To: to}, to); refused != nil {
			d.shardDone(refused, false)
		}
	}
	return nil
}

// deletion collects the shards' results for one CursorDelete.
type deletion struct {
	lane   *lane
	corr   uint64
	of     wire.CursorDelete
	finish audit.Finish

	mu      sync.Mutex
	left    int
	deleted bool        // by this request or an earlier copy of it
	fresh   bool        // by this request; after a repeat, the name may have a new holder
	err     *code.Error // any other error takes precedence over NotFound
}

func (d *deletion) shardDone(err *code.Error, repeat bool) {
	d.mu.Lock()
	switch {
	case err == nil:
		d.deleted = true
		d.fresh = d.fresh || !repeat
	case d.err == nil || errors.Is(d.err, code.NotFound):
		d.err = err
	}
	d.left--
	last, deleted, fresh, failed := d.left == 0, d.deleted, d.fresh, d.err
	d.mu.Unlock()
	if !last {
		return
	}
	if fresh {
		d.lane.conn.srv.holders.End(d.of.Log, d.of.Name, code.New(code.Deleted, "the durable subscription %q was deleted", d.of.Name))
	}
	if failed == nil || (deleted && errors.Is(failed, code.NotFound)) {
		d.finish(nil)
		d.lane.send(d.corr, &wire.Done{})
		return
	}
	if deleted { // some shards still have the cursor
		d.finish(code.OutcomeUnknown)
	} else {
		d.finish(failed)
	}
	d.lane.sendError(d.corr, failed)
}

// send sends a response from a shard's loop.
func (l *lane) send(corr uint64, f wire.Frame) { l.sendBytes(wire.AppendFrame(nil, corr, f)) }

func (l *lane) sendError(corr uint64, why *code.Error) { l.sendBytes(l.frameError(corr, why)) }

// sendBytes sends a response. It resets the lane if the client has stopped reading.
func (l *lane) sendBytes(frame []byte) {
	if err := l.lane.Send(frame); err != nil {
		l.lane.Reset(code.Overloaded)
	}
}

// CursorHeld reports whether a subscription has the cursor open in a shard.
func (s *Server) CursorHeld(ref host.Ref, cursor string) bool {
	return s.holders.Held(ref.Log, cursor, ref.Shard)
}
