// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// Cursor is the committed position of a durable subscription in one shard.
type Cursor struct {
	Name  string
	Shard uint32
	// Offset is the next record to read. Generation is the generation of the record before it, or 0
	// if unknown.
	Offset, Generation uint64
	// Updated is when it was last opened or moved. It is zero in an added shard that the subscription
	// has not opened yet.
	Updated time.Time
	// Held reports whether a subscription has the cursor open.
	Held bool
}

// Cursors lists the durable subscriptions of a stream, by shard and name.
func (c *Client) Cursors(ctx context.Context, stream string) ([]Cursor, error) {
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	info, e := c.lookup(ctx, stream)
	if e != nil {
		return nil, e
	}
	shards := firstShards(c.cursorRequests(info))
	if c.router.Clustered() {
		if shards, e = c.readable(ctx, info.Log, shards, probeOffsets); e != nil {
			return nil, e
		}
	}
	lists := make([]wire.Cursors, len(shards))
	if e := together(len(lists), func(i int) *Error {
		request := &wire.CursorList{Log: info.Log, HasShard: c.router.Clustered(), Shard: shards[i]}
		return c.caller.call(ctx, request, &lists[i]).InLog(stream)
	}); e != nil {
		return nil, e
	}
	out := []Cursor{}
	for _, list := range lists {
		for _, x := range list.Cursors {
			out = append(out, Cursor{
				Name: x.Name, Shard: x.Shard, Offset: x.Offset, Generation: x.Generation,
				Updated: time.UnixMicro(x.Updated), Held: x.Held,
			})
		}
	}
	return withAddedShards(out, info, func(shard uint32) bool { return !c.router.Clustered() || slices.Contains(shards, shard) }), nil
}

// CursorsWithLag is like [Client.Cursors], and counts the records that each cursor has not read, and has lost.
// Both are zero in a shard that a partial read leaves out.
func (hook) CursorsWithLag(ctx context.Context, c *Client, stream string) ([]control.CursorDocument, error) {
	cursors, err := c.Cursors(ctx, stream)
	if err != nil || len(cursors) == 0 {
		return nil, err
	}
	shards, err := c.Offsets(ctx, stream)
	if err != nil {
		return nil, err
	}
	holes, err := c.Holes(ctx, stream, shards)
	if err != nil {
		return nil, err
	}
	info, e := c.lookup(ctx, stream)
	if e != nil {
		return nil, e
	}
	all := make([]control.CursorDocument, len(cursors))
	for i, x := range cursors {
		all[i] = control.CursorDocument{Name: x.Name, Shard: x.Shard, Offset: x.Offset, Generation: x.Generation, Held: x.Held, Updated: x.Updated.UTC()}
		if s := slices.IndexFunc(shards, func(o Offsets) bool { return o.Shard == x.Shard }); s >= 0 {
			all[i].Lag = holes.Records(shards[s], x.Offset, shards[s].Latest)
			// An open subscription may have read beyond its cursor, and fails by itself if it is overtaken.
			isReading := x.Held && !strings.HasPrefix(x.Name, control.ProcessorCursorPrefix)
			if !isCacheOrQueue(info.Keep) && !isReading {
				all[i].Lost = holes.Records(Offsets{Shard: x.Shard, Latest: shards[s].Earliest}, x.Offset, shards[s].Earliest)
			}
		}
	}
	return all, nil
}

// withAddedShards adds a cursor at offset 0 wherever a name from shard 0 has none in an added shard
// that was listed, because its subscription will start there.
func withAddedShards(all []Cursor, info *wire.LogInfo, listed func(shard uint32) bool) []Cursor {
	if info.FirstShards == 0 {
		return all
	}
	has := map[Cursor]bool{}
	for _, x := range all {
		has[Cursor{Name: x.Name, Shard: x.Shard}] = true
	}
	for _, x := range all {
		for shard := info.FirstShards; x.Shard == 0 && int(shard) < len(info.Shards); shard++ {
			if start := (Cursor{Name: x.Name, Shard: shard}); !has[start] && listed(shard) {
				all = append(all, start)
			}
		}
	}
	slices.SortFunc(all, func(a, b Cursor) int { return cmp.Or(cmp.Compare(a.Shard, b.Shard), cmp.Compare(a.Name, b.Name)) })
	return all
}

// DeleteCursor deletes a durable subscription's cursors. A subscription that has them open ends
// with [ErrDeleted]. The error is [ErrNotFound] if there are none. The client's retries, and calls with the
// same [margay.dev/wire/control.WithIdempotencyKey], take effect once.
//
// It needs the grant manage. Subscribe is enough for the cursor that is named like the caller's API key.
func (c *Client) DeleteCursor(ctx context.Context, stream, name string) error {
	if !wire.ValidName(name) {
		return code.New(code.BadRequest, "cursor %.100q is not a valid name: %s", name, wire.NameRule)
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	info, e := c.lookup(ctx, stream)
	if e != nil {
		return e
	}
	n := c.cursorRequests(info)
	id := commandID(commandKey(ctx), "cursor", 0, name, nil)
	missing := make([]*Error, n)
	e = changeShards(firstShards(n), func(i int) *Error {
		request := &wire.CursorDelete{Log: info.Log, Name: name, HasShard: c.router.Clustered(), Shard: uint32(i), ID: id}
		e := c.caller.call(ctx, request, &wire.Done{}).InLog(stream)
		if e != nil && e.Code == ErrNotFound {
			missing[i] = e
			return nil
		}
		return e
	})
	if !slices.Contains(missing, nil) { // no shard has the cursor
		e = errorOfParts(missing)
	}
	if e != nil && e.Class != Fatal {
		e = e.WithClass(Unknown) // an earlier attempt may have succeeded
	}
	return orNil(e)
}

// CommitCursor moves a durable subscription forward to a token from [Subscription.Position], without
// an open subscription. It creates missing cursors there, and never moves one back, so it is safe to
// repeat. A subscription that holds the name ends with [ErrTakenOver]. If the token follows records
// that were lost, the cursor stops where they began.
//
// A credential that is limited to some keys must pass filters within its grant, such as [Keys]. If
// the error has class [Unknown], some shards may have moved.
func (c *Client) CommitCursor(ctx context.Context, stream, name, position string, filters ...SubscribeOption) error {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	at, err := parsePosition(position)
	if err != nil {
		return code.New(code.BadRequest, "commit %s: %w", stream, err)
	}
	// Starting at the position makes the brokers report whether its records were truncated since.
	opts := []SubscribeOption{ResumeAt(position), Durable(name), ManualCommit(), SkipLost(), givenShardsOnly()}
	opts = append(opts, filters...)
	sent := false
	retry := c.backoff()
	retry.Cap = takeoverRetryCap
	for {
		s, err := c.Subscribe(ctx, stream, opts...)
		e := code.From(err)
		if e == nil {
			e, sent = s.storeAndClose(ctx, at), true
		}
		switch {
		case e == nil:
			return nil
		case e.Code == ErrTakenOver && wait.Sleep(ctx, retry.Next()): // by a concurrent commit, for example
		case sent || e.Class != Fatal || e.Code == ErrTakenOver:
			unknown := *e
			return unknown.WithClass(Unknown)
		default:
			return e
		}
	}
}

// SkippedRange is a range of deleted offsets over which [Client.SkipLostRecords] has moved a cursor.
type SkippedRange struct {
	Shard    uint32
	From, To uint64 // To is exclusive, and is the cursor's new offset
}

// SkipLostRecords moves a durable subscription to the earliest record in each shard where retention or a trim
// has passed its cursor. It skips no record that still exists, and is safe to repeat. If it moves a cursor,
// a subscription that holds the name ends with [ErrTakenOver].
//
// The error is [ErrNotFound] if the name has no cursor, and [ErrBadRequest] for a cache or a queue, whose
// readers continue by themselves. It needs the grant subscribe for all keys.
func (c *Client) SkipLostRecords(ctx context.Context, stream, name string) ([]SkippedRange, error) {
	info, err := c.Info(ctx, stream)
	if err != nil {
		return nil, err
	}
	if isCacheOrQueue(info.Keep) {
		return nil, code.New(code.BadRequest, "skip lost records of %s: readers of a cache or a queue continue by themselves", stream)
	}
	cursors, err := c.Cursors(ctx, stream)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(cursors, func(x Cursor) bool { return x.Name == name }) {
		return nil, code.New(code.NotFound, "stream %s has no cursor %q", stream, name)
	}
	shards, err := c.Offsets(ctx, stream)
	if err != nil {
		return nil, err
	}
	var skipped []SkippedRange
	earliest := position{log: info.ID}
	for _, o := range shards {
		i := slices.IndexFunc(cursors, func(x Cursor) bool { return x.Name == name && x.Shard == o.Shard })
		if i >= 0 && cursors[i].Offset < o.Earliest {
			skipped = append(skipped, SkippedRange{Shard: o.Shard, From: cursors[i].Offset, To: o.Earliest})
			earliest.shards = append(earliest.shards, shardPosition{shard: o.Shard, next: o.Earliest, generation: o.Generation})
		}
	}
	if len(skipped) == 0 {
		return nil, nil
	}
	if err := c.CommitCursor(ctx, stream, name, earliest.String()); err != nil {
		return nil, err
	}
	return skipped, nil
}

// storeAndClose commits a position in place of the reader's own. The position precedes every
// truncation that the subscription has seen, so each of them limits it.
func (s *Subscription) storeAndClose(ctx context.Context, p *position) *Error {
	defer s.Close()
	s.inbox.discard()
	at := make([]readPosition, len(p.shards))
	for i, sh := range p.shards {
		at[i].Committing = wire.Committing{Shard: sh.shard, Offset: sh.next}
	}
	return s.store(ctx, at)
}

// cursorRequests returns the number of requests that cover a log's cursors: one per shard in a
// cluster, and one for the whole log on a single node.
func (c *Client) cursorRequests(info *wire.LogInfo) int {
	if c.router.Clustered() {
		return len(info.Shards)
	}
	return 1
}
