// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/replication/copyfeed"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// A delivery header must fit before a publish's batch, because one buffer serves both storage and
// subscribers.
const _ = uint(min(wire.PublishHead, wire.ImportHead) - host.HeadRoom) //nolint:unconvert // a negative constant does not compile

// lane serves the requests of one lane in order. Publishes are acknowledged as they commit.
type lane struct {
	conn    *conn
	lane    *session.Lane
	control bool

	publishes, reads granted
	lists            chan struct{} // limits concurrent large reads

	limit atomic.Pointer[wire.ResponseLimit] // nil if responses may have any size

	// Owned by serve.
	routes    *routeFeed
	outcomes  *outcomeFeed
	copies    *copyfeed.Feed
	relays    map[host.Ref]*relay
	overQuota overQuota
	dedicated func() // serves the lane after a subscription, a watch or a consumer has taken it
	lastShard uint32 // shard of the previous publish

	mu       sync.Mutex
	out      []byte // responses collected until Flush
	answered int64  // total size of the requests whose responses are in out
	ok       wire.Published
	waiting  waitList
}

// serve reads frames until the lane ends.
//
// Most lanes are idle, and their stacks are much of a client's memory. The runtime shrinks a stack to 4 KiB
// only if its frames take less than about 1,200 bytes, so keep those that are live during a wait small.
func (l *lane) serve(ctx context.Context) {
	defer l.end()
	for {
		h, err := l.lane.ReadHeader()
		if err == nil {
			err = l.frame(ctx, h)
		}
		switch {
		case l.dedicated != nil:
			l.dedicated() // from here, where the stack is shallow
			return
		case err != nil:
			l.broken(err)
			return
		}
	}
}

// end closes the lane, and removes it from its connection.
func (l *lane) end() {
	if l.routes != nil {
		l.routes.end()
	}
	l.closeRelays()
	_ = l.lane.Close() // the peer's half may be gone already
	l.conn.mu.Lock()
	defer l.conn.mu.Unlock()
	delete(l.conn.open, l.lane)
}

// broken closes the connection after a protocol error. Other errors end only the lane.
func (l *lane) broken(err error) {
	if errors.Is(err, code.Protocol) {
		l.conn.srv.metrics.ended[endProtocol].Inc()
		l.conn.srv.sampled(l.conn.log.Load(), slog.LevelWarn, "closing connection after a protocol error", "error", err)
		l.conn.close(code.Protocol, err.Error())
	}
}

// frame handles one frame. An error ends the lane.
func (l *lane) frame(ctx context.Context, h wire.Header) error {
	authed := l.conn.claims.Load() != nil
	if !authed && h.Size > wire.MaxFrameBeforeAuth {
		return code.New(code.Protocol, "frame %s of %d bytes is too large before authentication", h.Type, h.Size)
	}
	if err := h.Supported(); err != nil {
		return l.skip(h, err)
	}
	switch h.Type {
	case wire.TypeHello, wire.TypeAuth, wire.TypePing:
		if !l.control {
			return l.skip(h, code.New(code.BadRequest, "frame %s must be sent on the connection's control lane", h.Type))
		}
	case wire.TypeLookup, wire.TypeOffsets, wire.TypePublish, wire.TypeSubscribe, wire.TypeTrim, wire.TypeProducerState,
		wire.TypeCursorList, wire.TypeCursorDelete, wire.TypeSetLast, wire.TypeClearLast, wire.TypeGet, wire.TypeList, wire.TypeCount, wire.TypeWatch,
		wire.TypeConsume, wire.TypeGroupCommand, wire.TypeGroupQuery, wire.TypeBrowse, wire.TypeProducerClose, wire.TypeFollow,
		wire.TypeReadCopy, wire.TypeCopyFrom, wire.TypeCopyRound, wire.TypeConnectionList, wire.TypeConnectionClose,
		wire.TypeScatter, wire.TypeSurvey, wire.TypePlace, wire.TypeGetNewest, wire.TypeListNewest, wire.TypeSlot, wire.TypeListenerCall,
		wire.TypeNextRecord, wire.TypeScheduleCommand, wire.TypeScheduleQuery, wire.TypeFindLoss, wire.TypeAcceptLoss,
		wire.TypeCall, wire.TypeAwaitCall, wire.TypeHoleList, wire.TypeResponseLimit, wire.TypeImport, wire.TypeCompact, wire.TypeErase,
		wire.TypeKeptRequest:
		if !authed {
			return l.skip(h, code.New(code.Unauthenticated, "the connection is not authenticated"))
		}
		if s := l.conn.suspended.Load(); s != nil {
			return l.skip(h, s.refusal)
		}
	default:
		return l.skip(h, code.New(code.Unsupported, "frame %s is not a request", h.Type))
	}
	if hasBatch(h.Type) {
		return l.publish(ctx, h)
	}
	if limit := maxBody(h.Type); h.Size > limit {
		return l.skip(h, code.New(code.TooLarge, "frame %s of %d bytes is too large", h.Type, h.Size).With(code.DetailLimit, uint64(limit)))
	}
	if h.Type == wire.TypeGet {
		return l.get(ctx, h)
	}
	body, err := l.lane.AppendBody(nil)
	if err != nil {
		return err
	}
	if l.forwardProducerRequest(ctx, h, body) {
		return nil
	}
	return l.request(ctx, h, body)
}

// request serves a frame whose body has been read. An error ends the lane.
func (l *lane) request(ctx context.Context, h wire.Header, body []byte) error {
	switch h.Type {
	case wire.TypeHello:
		return reply(l, h, body, &wire.Hello{}, l.hello)
	case wire.TypeAuth:
		return reply(l, h, body, &wire.Auth{}, func(f *wire.Auth) (wire.Frame, error) { return frameOrNil(l.conn.authenticate(f.Token)) })
	case wire.TypePing:
		return reply(l, h, body, &wire.Ping{}, func(*wire.Ping) (wire.Frame, error) { return &wire.Pong{}, nil })
	case wire.TypeLookup:
		return reply(l, h, body, &wire.Lookup{}, l.lookup)
	case wire.TypeOffsets:
		return reply(l, h, body, &wire.Offsets{}, l.offsets)
	case wire.TypeHoleList:
		return reply(l, h, body, &wire.HoleList{}, l.holes)
	case wire.TypeNextRecord:
		return replyAsync(l, h, body, &wire.NextRecord{}, func(f *wire.NextRecord) (wire.Frame, error) { return l.nextRecord(ctx, f) })
	case wire.TypeScheduleCommand:
		return replyAsync(l, h, body, &wire.ScheduleCommand{}, func(f *wire.ScheduleCommand) (wire.Frame, error) { return l.scheduleCommand(ctx, f) })
	case wire.TypeScheduleQuery:
		return replyAsync(l, h, body, &wire.ScheduleQuery{}, func(f *wire.ScheduleQuery) (wire.Frame, error) { return l.scheduleQuery(ctx, f) })
	case wire.TypeFindLoss:
		return replyAsync(l, h, body, &wire.FindLoss{}, func(f *wire.FindLoss) (wire.Frame, error) { return l.findLoss(ctx, f) })
	case wire.TypeAcceptLoss:
		return replyAsync(l, h, body, &wire.AcceptLoss{}, func(f *wire.AcceptLoss) (wire.Frame, error) { return l.acceptLoss(ctx, f) })
	case wire.TypeTrim:
		return replyAsync(l, h, body, &wire.Trim{}, func(f *wire.Trim) (wire.Frame, error) { return l.trim(ctx, f) })
	case wire.TypeCompact:
		return replyAsync(l, h, body, &wire.Compact{}, func(f *wire.Compact) (wire.Frame, error) { return l.compact(ctx, f) })
	case wire.TypeErase:
		return replyAsync(l, h, body, &wire.Erase{}, func(f *wire.Erase) (wire.Frame, error) { return l.erase(ctx, f) })
	case wire.TypeProducerState:
		return replyAsync(l, h, body, &wire.ProducerState{}, func(f *wire.ProducerState) (wire.Frame, error) { return l.producerState(ctx, f) })
	case wire.TypeKeptRequest:
		return replyAsync(l, h, body, &wire.KeptRequest{}, func(f *wire.KeptRequest) (wire.Frame, error) { return l.keptRequest(ctx, f) })
	case wire.TypeProducerClose:
		return reply(l, h, body, &wire.ProducerClose{}, l.producerClose)
	case wire.TypeCursorList:
		return replyAsync(l, h, body, &wire.CursorList{}, func(f *wire.CursorList) (wire.Frame, error) { return l.cursorList(ctx, f) })
	case wire.TypeCursorDelete:
		return handle(ctx, l, h, body, &wire.CursorDelete{}, l.cursorDelete)
	case wire.TypeSetLast:
		return handle(ctx, l, h, body, &wire.SetLast{}, l.setLast)
	case wire.TypeClearLast:
		return handle(ctx, l, h, body, &wire.ClearLast{}, l.clearLast)
	case wire.TypeFollow:
		return handle(ctx, l, h, body, &wire.Follow{}, l.follow)
	case wire.TypeReadCopy:
		return l.readCopy(ctx, h, body)
	case wire.TypeCopyFrom:
		return reply(l, h, body, &wire.CopyFrom{}, l.copyFrom)
	case wire.TypeCopyRound:
		return handle(ctx, l, h, body, &wire.CopyRound{}, l.copyRound)
	case wire.TypeConnectionList:
		return replyAsync(l, h, body, &wire.ConnectionList{}, l.listConnections)
	case wire.TypeConnectionClose:
		return reply(l, h, body, &wire.ConnectionClose{}, l.closeConnection)
	case wire.TypeList:
		return handle(ctx, l, h, body, &wire.List{}, l.list)
	case wire.TypeCount:
		return handle(ctx, l, h, body, &wire.Count{}, l.count)
	case wire.TypeScatter:
		return replyAsync(l, h, body, &wire.Scatter{}, func(f *wire.Scatter) (wire.Frame, error) { return l.scatter(ctx, f) })
	case wire.TypeSurvey:
		return replyAsync(l, h, body, &wire.Survey{}, func(f *wire.Survey) (wire.Frame, error) { return l.surveyShards(ctx, f) })
	case wire.TypePlace:
		return replyAsync(l, h, body, &wire.Place{}, func(f *wire.Place) (wire.Frame, error) { return l.place(ctx, f) })
	case wire.TypeSlot:
		return replyAsync(l, h, body, &wire.Slot{}, func(f *wire.Slot) (wire.Frame, error) { return l.slot(ctx, f) })
	case wire.TypeListenerCall:
		return replyAsync(l, h, body, &wire.ListenerCall{}, func(f *wire.ListenerCall) (wire.Frame, error) { return l.listenerCall(ctx, f) })
	case wire.TypeGetNewest:
		return handle(ctx, l, h, body, &wire.GetNewest{}, l.getNewest)
	case wire.TypeListNewest:
		return handle(ctx, l, h, body, &wire.ListNewest{}, l.listNewest)
	case wire.TypeWatch:
		return handle(ctx, l, h, body, &wire.Watch{}, l.watchLane)
	case wire.TypeConsume:
		return handle(ctx, l, h, body, &wire.Consume{}, l.consume)
	case wire.TypeGroupCommand:
		return handle(ctx, l, h, body, &wire.GroupCommand{}, l.groupCommand)
	case wire.TypeGroupQuery:
		return handle(ctx, l, h, body, &wire.GroupQuery{}, l.groupQuery)
	case wire.TypeBrowse:
		return handle(ctx, l, h, body, &wire.Browse{}, l.browse)
	case wire.TypeAwaitCall:
		return handle(ctx, l, h, body, &wire.AwaitCall{}, l.awaitCall)
	case wire.TypeResponseLimit:
		return handle(ctx, l, h, body, &wire.ResponseLimit{}, l.setResponseLimit)
	default:
		return handle(ctx, l, h, body, &wire.Subscribe{}, l.subscribe)
	}
}

// maxBody returns the size limit for a frame other than Publish.
func maxBody(t wire.Type) uint32 {
	switch t {
	case wire.TypeSubscribe:
		return wire.MaxFilters*(batch.MaxKey+8) + 64<<10
	case wire.TypeSetLast:
		return batch.MaxLast + 4<<10
	case wire.TypeScheduleCommand:
		return batch.MaxScheduleSettings + 4<<10
	case wire.TypeGet, wire.TypeGetNewest:
		return wire.MaxGetKeys*(batch.MaxKey+8) + 4<<10
	case wire.TypeList, wire.TypeListNewest:
		return batch.MaxRecord + batch.MaxKey + 4<<10 // it continues after a key, which a Kafka client may have written
	case wire.TypeSettle:
		return maxSettleFrame
	case wire.TypeExtend:
		return wire.MaxSettleTokens*16 + 4<<10
	case wire.TypeGroupCommand:
		return wire.MaxCommandOffsets*8 + 16<<10
	case wire.TypeConsume, wire.TypeFlow:
		return 1 << 20 // about twelve bytes per shard
	case wire.TypeBrowse:
		return batch.MaxKey + 2*batch.MaxHeaderBytes + 4<<10
	default:
		return wire.MaxFrameBeforeAuth
	}
}

// skip discards a frame and responds with err. The lane stays open.
func (l *lane) skip(h wire.Header, err error) error {
	if e := l.lane.Skip(h.Size); e != nil {
		return e
	}
	return l.lane.Send(l.frameError(h.Corr, err))
}

// handle parses a request into f, and calls serve, which sends any response itself.
func handle[F wire.Frame](ctx context.Context, l *lane, h wire.Header, body []byte, f F, serve func(context.Context, uint64, F) error) error {
	if err := wire.ParseFrame(h, f, body); err != nil {
		return l.lane.Send(l.frameError(h.Corr, badFrame(err)))
	}
	return serve(ctx, h.Corr, f)
}

// reply parses a request, calls respond, and sends the response or the error.
func reply[F wire.Frame](l *lane, h wire.Header, body []byte, f F, respond func(F) (wire.Frame, error)) error {
	if err := wire.ParseFrame(h, f, body); err != nil {
		return l.lane.Send(l.frameError(h.Corr, badFrame(err)))
	}
	a, err := respond(f)
	if err != nil {
		return l.lane.Send(l.frameError(h.Corr, err))
	}
	return l.lane.SendFrame(h.Corr, a)
}

// replyAsync is reply for a request that waits for its shard. Later requests do not wait for it.
func replyAsync[F wire.Frame](l *lane, h wire.Header, body []byte, f F, respond func(F) (wire.Frame, error)) error {
	if err := wire.ParseFrame(h, f, body); err != nil {
		return l.lane.Send(l.frameError(h.Corr, badFrame(err)))
	}
	return l.asyncUpTo(l.conn.asyncLimit(h.Type), h.Corr, func() {
		a, err := respond(f)
		if err != nil {
			l.sendError(h.Corr, code.From(err))
			return
		}
		_ = l.respond(h.Corr, a) // fails only if the lane is broken
	})
}

func frameOrNil[F wire.Frame](f F, err error) (wire.Frame, error) {
	if err != nil {
		return nil, err
	}
	return f, nil
}

func badFrame(err error) error {
	if typed, ok := errors.AsType[*code.Error](err); ok {
		return typed
	}
	return code.New(code.BadRequest, "the frame cannot be read: %w", err)
}

// allow checks the caller's grant on a log.
func (l *lane) allow(rl *router.Log, found bool, action token.Action) error {
	return l.allowed(l.conn.claims.Load(), rl, found, action)
}

// allowOrManage is like allow, but also accepts the manage grant.
func (l *lane) allowOrManage(rl *router.Log, found bool, action token.Action) error {
	if found && l.conn.claims.Load().Allows(token.Manage, rl.Name) {
		return nil
	}
	return l.allow(rl, found, action)
}

// allowed checks a grant on a log. A log of another tenant does not exist.
func (l *lane) allowed(claims *token.Claims, rl *router.Log, found bool, action token.Action) error {
	if found && claims.Allows(action, rl.Name) {
		return nil
	}
	m := l.conn.srv.cfg.Table.Load()
	if m.Version() == 0 { // no catalog yet
		return code.New(code.Opening, "the broker has not read the catalog yet").Retry(retryOpening)
	}
	info := infoOf(rl)
	if !found || info == nil || info.Tenant != claims.Tenant {
		return l.conn.unknownLog(m)
	}
	if action == token.Consume && claims.ConsumeLimits(rl.Name) != nil {
		return code.New(code.PermissionDenied, "the token grants consume on %s only for some keys, and this request needs it for all", rl.Name)
	}
	return code.New(code.PermissionDenied, "the token does not grant %s on %s", action, rl.Name)
}

// infoOf returns the catalog's description of a log, or nil if there is none.
func infoOf(rl *router.Log) *control.Log {
	if rl == nil {
		return nil
	}
	info, _ := rl.Info.(*control.Log) // the host puts nothing else there
	return info
}

// mayLookup allows a lookup with any grant on the log.
func (l *lane) mayLookup(rl *router.Log, found bool) error {
	claims := l.conn.claims.Load()
	_, err := l.grantedOf(claims, rl, found, token.Write, token.Publish)
	if err == nil {
		return nil
	}
	if _, err := l.mayReadOf(claims, rl, found); err == nil {
		return nil
	}
	if l.allowOrManage(rl, found, token.Consume) == nil || (found && claims.ConsumeLimits(rl.Name) != nil) {
		return nil
	}
	if !errors.Is(err, code.PermissionDenied) {
		return err
	}
	// A lookup precedes every kind of request, so it cannot tell which of these the caller needs.
	needs := "subscribe to read it, consume to join its groups, or publish to write"
	if isCache(rl) {
		needs = "read to get or watch keys, or write to change them"
	}
	return code.New(code.PermissionDenied, "the token has no grant on %s: it needs %s", rl.Name, needs).WithSubcode(code.NoGrant)
}

// logInfo describes a log to a client.
func logInfo(rl *router.Log) *wire.LogInfo {
	info := infoOf(rl)
	out := &wire.LogInfo{
		Log: info.ID, Name: rl.Name, Ack: wireAck(info.Ack), MinAck: wireAck(info.MinAck), Fsync: wireFsync(info.Fsync),
		Storage: wire.StorageDisk, Keep: wire.KeepAll, DefaultTTL: uint64(info.TTL.Microseconds()),
	}
	if info.Storage == control.StorageMemory {
		out.Storage = wire.StorageMemory
	}
	switch info.Keep {
	case control.KeepNewest:
		out.Keep = wire.KeepNewest
	case control.KeepUnsettled:
		out.Keep = wire.KeepUnsettled
	}
	if info.Partitioner == control.PartitionerMurmur2 && len(rl.Shards) > 1 {
		out.Partitioner = wire.PartitionerMurmur2
	}
	if info.Grown() {
		out.FirstShards = uint32(info.FirstShards)
	}
	out.Shards = routesOf(rl)
	return out
}

func wireAck(s string) wire.Ack {
	switch s {
	case control.AckNone:
		return wire.AckNone
	case control.AckLeader:
		return wire.AckLeader
	}
	return wire.AckQuorum
}

func wireFsync(s string) wire.Fsync {
	switch s {
	case control.FsyncInterval:
		return wire.FsyncInterval
	case control.FsyncNever:
		return wire.FsyncNever
	}
	return wire.FsyncAlways
}
