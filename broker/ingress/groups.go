// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/internal/delivery/queue"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/broker/shard"
	"margay.dev/broker/stream"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// mayGroup resolves the shard of a group request. It requires the consume or manage grant.
func (l *lane) mayGroup(id batch.LogID, n uint32) (*host.Shard, error) {
	m := l.conn.srv.cfg.Table.Load()
	rl, found := m.ByID(router.LogID(id))
	if err := l.allowOrManage(rl, found, token.Consume); err != nil {
		return nil, err
	}
	if err := checkGroupStorage(infoOf(rl)); err != nil {
		return nil, err
	}
	s, refused := l.led(m, id, n)
	if refused != nil {
		return nil, refused
	}
	return s, nil
}

// groupCommand passes a command to its shard. Any log reads that it needs run on another goroutine.
func (l *lane) groupCommand(ctx context.Context, corr uint64, f *wire.GroupCommand) error {
	s, patterns, err := l.mayGroupOfKeys(f.Log, f.Shard)
	if err == nil && patterns != nil && f.Op != wire.GroupCreate {
		err = code.New(code.PermissionDenied, "the token grants only keys that match %q, so it can create and consume a group, but not change one", patterns)
	}
	if err == nil {
		err = checkCommand(f)
	}
	if err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	mustExist := patterns != nil && !l.ownsGroupName(f.Group)
	needsKeys := f.Op == wire.GroupCancel && s.View().Routing // if the view is stale, the shard asks for a retry
	if f.Position.Kind != wire.PositionTime && f.Op != wire.GroupReschedule && !needsKeys && !mustExist {
		l.command(corr, s, f, l.commandOf(f, patterns))
		return nil
	}
	return l.async(corr, func() {
		if mustExist {
			if err := l.requireExistingGroup(ctx, f, patterns); err != nil {
				l.sendError(corr, code.From(err))
				return
			}
		}
		x, err := withReadPermit(ctx, l, func() (*shard.GroupCommand, error) {
			x := l.commandOf(f, patterns)
			return x, l.readFor(ctx, s, f, x)
		})
		if ctx.Err() != nil {
			return
		}
		if err = checkRead(s, err); err != nil {
			l.sendError(corr, code.From(err))
			return
		}
		l.command(corr, s, f, x)
	})
}

// checkCommand rejects a command with missing or superfluous fields.
func checkCommand(f *wire.GroupCommand) error {
	switch {
	case f.ID == [16]byte{}:
		return code.New(code.BadRequest, "a group command requires a random, nonzero request id")
	case f.Op == wire.GroupSeek && f.Position.Kind == wire.PositionNone:
		return code.New(code.BadRequest, "seek requires a position")
	case f.Position.Kind != wire.PositionNone && f.Op != wire.GroupSeek && f.Op != wire.GroupCreate:
		return code.New(code.BadRequest, "this group command does not accept a position")
	case f.Keep != 0 && f.Op != wire.GroupUpdate:
		return code.New(code.BadRequest, "only an update can keep some of a group's settings")
	case (f.Op == wire.GroupCancel || f.Op == wire.GroupReschedule) && len(f.Offsets) == 0:
		return code.New(code.BadRequest, "the command requires at least one message id")
	case f.Op == wire.GroupReschedule && f.AtUs <= 0:
		return code.New(code.BadRequest, "reschedule requires a due time")
	}
	return nil
}

// commandOf converts a frame to a shard event. patterns are the keys to which the grant is limited, or nil.
func (l *lane) commandOf(f *wire.GroupCommand, patterns []string) *shard.GroupCommand {
	x := &shard.GroupCommand{}
	x.Command = group.Command{
		ID: f.ID, Op: group.CommandOp(f.Op), Name: f.Group, Group: f.GroupID, Offsets: f.Offsets, Rate: f.Rate, At: f.AtUs,
		Keys: patterns,
	}
	if copies := f.Op == wire.GroupCreate && f.GroupID != 0; !copies {
		x.MinRunning = l.shardCount(f.Log)
	}
	if f.HasSettings {
		x.Settings, x.Keep = &f.Settings, f.Keep
	}
	for f.Op == wire.GroupCreate && x.Group == 0 {
		var b [8]byte
		_, _ = rand.Read(b[:]) // never fails
		x.Group = binary.LittleEndian.Uint64(b[:])
	}
	switch f.Position.Kind {
	case wire.PositionLatest:
		x.Cursor = group.CursorEnd
	case wire.PositionOffset:
		x.Cursor = min(f.Position.Offset, group.CursorEnd-1) // CursorEnd is reserved
	case wire.PositionNone, wire.PositionEarliest, wire.PositionTime: // zero, or set by readFor
	}
	return x
}

// shardCount returns a log's number of shards, including announced ones, or 0 if the log has been deleted.
func (l *lane) shardCount(id batch.LogID) uint32 {
	if info := logOf(l.conn.srv.cfg.Table.Load(), id); info != nil {
		return uint32(max(info.Shards, info.NextShards))
	}
	return 0
}

// readFor performs the log reads that a command needs.
func (l *lane) readFor(ctx context.Context, s *host.Shard, f *wire.GroupCommand, x *shard.GroupCommand) (err error) {
	if f.Position.Kind == wire.PositionTime && f.Op == wire.GroupSeek {
		if err := control.CheckPast(time.UnixMicro(f.Position.Time), l.conn.srv.cfg.Wall()); err != nil {
			return err
		}
	}
	if f.Position.Kind == wire.PositionTime {
		if err := stream.CheckTime(uint64(f.Position.Time), l.conn.srv.cfg.Wall()); err != nil {
			return err
		}
		if x.Cursor, err = cursorAtTime(ctx, s, f.Position.Time); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, readMessagesWithin)
	defer cancel()
	if f.Op == wire.GroupCancel {
		x.MessageKeys, err = queue.UnroutedKeys(ctx, s, f.Group, f.Offsets)
		return err
	}
	if f.Op == wire.GroupReschedule {
		if x.Messages, err = queue.Messages(ctx, s, f.Offsets); err != nil {
			return err
		}
		if len(x.Messages) == 0 {
			return code.New(code.NotFound, "the log has none of these messages")
		}
	}
	return nil
}

// cursorAtTime returns the offset from which a group gets the records that were appended at t (us) or later.
func cursorAtTime(ctx context.Context, s *host.Shard, t int64) (uint64, error) {
	offset, err := s.FindTime(t)
	if err != nil {
		return 0, host.ReadError(err)
	}
	v := s.View()
	if offset <= v.Start.Offset && s.Compacted() { // FindTime does not know the relocated records
		return s.FindRelocatedTime(ctx, t, v.Start.Offset)
	}
	return min(offset, v.Ceiling), nil // never skip uncommitted records
}

// readMessagesWithin limits the time spent reading a command's messages.
const readMessagesWithin = 10 * time.Second

// command posts a command to the core, and responds once it is committed.
func (l *lane) command(corr uint64, s *host.Shard, f *wire.GroupCommand, x *shard.GroupCommand) {
	cfg := &l.conn.srv.cfg
	if l.conn.srv.sharesIDs() {
		var refused *code.Error
		if x.Shards, refused = ShardsBeforeCommand(f, logOf(cfg.Table.Load(), f.Log), cfg.Peers != nil); refused != nil {
			l.sendError(corr, refused)
			return
		}
	}
	finish := l.recordGroupCommand(f) // on the lane's goroutine, so that a later command cannot overtake this one
	to := host.Func(func(a shard.Answer) {
		finish(groupResult(f.Op, &a))
		if a.Err != nil {
			l.sendError(corr, a.Err)
			return
		}
		shards, err := ShardsAfterCommand(f, a.Done, logOf(cfg.Table.Load(), f.Log), cfg.Peers != nil)
		if err != nil {
			l.sendError(corr, err)
			return
		}
		l.send(corr, &wire.GroupDone{GroupID: a.Done.Group, Count: a.Done.Count, Again: a.Done.Again, Created: a.Done.Created, Shards: shards})
	})
	x.To = to
	if refused := s.Post(x, to); refused != nil {
		finish(refused)
		l.sendError(corr, refused)
	}
}

// groupQuery reports the state of groups. It runs asynchronously because it may scan the backlog.
func (l *lane) groupQuery(ctx context.Context, corr uint64, f *wire.GroupQuery) error {
	s, patterns, err := l.mayQuery(f)
	if err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	return l.asyncRead(ctx, corr, s, func() (wire.Frame, error) {
		out, err := queue.PermittedInfos(ctx, s, f, patterns)
		if err == nil && f.CountBelow != 0 && patterns == nil {
			out.Counted = true
			out.Messages, out.Exact, err = queue.Count(ctx, s, f.CountBelow)
		}
		if err == nil {
			err = l.checkSize(out)
		}
		return frameOrNil(out, err)
	})
}

// browse returns messages. It runs asynchronously because it may need many disk reads.
func (l *lane) browse(ctx context.Context, corr uint64, f *wire.Browse) error {
	if err := f.Filter.Validate(); err != nil && f.Filter.Kind != wire.FilterAll {
		return l.lane.Send(l.frameError(corr, code.New(code.BadRequest, "%w", err)))
	}
	if err := l.mayConsume(l.conn.claims.Load(), f.Log); err != nil { // the manage grant does not allow reading
		return l.lane.Send(l.frameError(corr, err))
	}
	s, refused := l.led(l.conn.srv.cfg.Table.Load(), f.Log, f.Shard)
	if refused != nil {
		return l.lane.Send(l.frameError(corr, refused))
	}
	if f.Filter.Kind == wire.FilterExact && l.conn.older() { // release 0.14 asks only the key's home
		if err := l.requireHome(ctx, s, noFinds); err != nil {
			return l.lane.Send(l.frameError(corr, err))
		}
	}
	offset, isLookup := f.Lookup() // first, because a quota can lower a listing's limit to that of a lookup
	return l.asyncRead(ctx, corr, s, func() (wire.Frame, error) {
		f.Limit = l.pageLimit(s, f.Limit)
		return frameOrNil(metered(l, s, func() (*wire.Browsed, error) {
			page, err := queue.Browse(ctx, s, f)
			if err != nil || !isLookup {
				return page, err
			}
			return page, checkNotLost(s, page, offset)
		}))
	})
}

// asyncRead asynchronously serves a read that may be large or slow.
func (l *lane) asyncRead(ctx context.Context, corr uint64, s *host.Shard, respond func() (wire.Frame, error)) error {
	return l.async(corr, func() {
		_, err := withReadPermit(ctx, l, func() (wire.Frame, error) {
			f, err := respond()
			if err = checkRead(s, err); err != nil {
				return nil, err
			}
			_ = l.respond(corr, f) // under the permit, which bounds the memory; fails only if the lane is broken
			return f, nil
		})
		if err != nil && ctx.Err() == nil {
			l.sendError(corr, code.From(err))
		}
	})
}

// withReadPermit calls read with a permit for a large read. If read needs the object store, it waits for
// that without the permit, which the reads of caches need too, and calls read again.
func withReadPermit[T any](ctx context.Context, l *lane, read func() (T, error)) (T, error) {
	return tierread.Await(ctx, nil, func() (none T, _ error) {
		if !l.acquireReadPermit(ctx) {
			return none, ctx.Err()
		}
		defer l.releaseReadPermit()
		return read()
	})
}
