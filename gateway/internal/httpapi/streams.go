// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"cmp"
	"context"
	"strings"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

type readInput struct {
	LogPath
	Live
	KeyFilters
	From      string   `query:"from" doc:"earliest (the default of a page and with durable), latest (that of other tails), a position, an offset, an RFC 3339 time, or an age such as -15m"`
	Last      uint64   `query:"last" minimum:"1" doc:"Start this many records before the end of each shard. Expired ones may count, and filters apply afterwards"`
	Limit     int      `query:"limit" default:"100" minimum:"1" maximum:"1000" doc:"Most records in a page"`
	Shards    []uint32 `query:"shard,explode" doc:"Read only these shards"`
	Durable   string   `query:"durable" doc:"Start at this durable subscription's committed position; from and last apply only if it is new. A position in from always applies, and is refused if it is before the committed one"`
	SkipLost  bool     `query:"skip_lost" doc:"If retention or a trim has deleted the next records, report a gap instead of failing"`
	Exclusive bool     `query:"exclusive" doc:"With durable, for a tail: hold the name until another reader takes it over. Commit with the holder from the ready event"`
}

type recordPage struct {
	Items    []Record `json:"items" nullable:"false"`
	Position string   `json:"position" doc:"Pass it as from to continue"`
	More     bool     `json:"more" doc:"False if the page reached the end of the stream"`
}

type shardOffsets struct {
	Shard    uint32 `json:"shard"`
	Earliest uint64 `json:"earliest"`
	Latest   uint64 `json:"latest" doc:"Offset of the next record"`
}

type offsetList struct {
	Items []shardOffsets `json:"items" nullable:"false"`
}

func (g *Gateway) registerStreams() {
	register(g, operation{
		id: "read-records", route: "GET /streams/{name}/records", tag: "records", needs: token.Subscribe,
		summary:     "Read a page of records, or tail the stream",
		description: "With Accept: text/event-stream or a WebSocket upgrade, the response is a live tail.",
		returns:     bodies{jsonType: recordPage{}, eventsType: Record{}},
	}, readRecords)
	register(g, operation{
		id: "get-offsets", route: "GET /streams/{name}/offsets", tag: "records", needs: token.Subscribe, manages: true,
		summary: "Get the readable range of each shard", returns: bodies{jsonType: offsetList{}},
	}, readOffsets)
	register(g, operation{
		id: "commit-cursor", route: "POST /streams/{name}/cursors/{cursor}/commit", tag: "records", needs: token.Subscribe,
		summary: "Store a durable subscription's position",
		description: "A position never moves back, so a commit is safe to repeat. A missing subscription is created. " +
			"A credential that is limited to some keys must repeat the filters of its read. " +
			"Without holder, a commit ends the exclusive tail that has the name.",
	}, commitCursor)
	g.registerSearch()
	g.registerTrim()
	g.registerLoss()
}

func readOffsets(ctx context.Context, c *call, _ *LogPath) error {
	all, err := c.session.client.Offsets(ctx, c.log)
	if err != nil {
		return err
	}
	var list offsetList
	for _, o := range all {
		list.Items = append(list.Items, shardOffsets{o.Shard, o.Earliest, o.Latest})
	}
	return c.ok(list)
}

func readRecords(ctx context.Context, c *call, in *readInput) error {
	if err := c.g.addReader(); err != nil {
		return err
	}
	c.onFinish(c.g.removeReader)
	if err := in.skipLostUnlessStream(ctx, c); err != nil {
		return err
	}
	start, err := in.start(ctx, c)
	if err == nil && in.Exclusive {
		return tailExclusively(ctx, c, in, start)
	}
	if err == nil && in.Durable != "" && in.LastEventID == "" {
		start, err = in.atCursor(ctx, c, start)
	}
	if err != nil {
		return err
	}
	opts := in.readerOptions(start)
	if !c.live() {
		opts = append(opts, client.UntilMark())
	}
	sub, err := c.session.client.Subscribe(ctx, c.log, opts...)
	if err != nil {
		return in.explainOvertaken(c, err)
	}
	c.onFinish(sub.Close)
	if !c.live() {
		return readPage(ctx, c, sub, in.Limit)
	}
	f := recordFeed(sub)
	if in.Durable == "" { // a future start never applies to a durable name
		f.ready.StartTime = in.futureStart()
	}
	f.tail(c)
	return nil
}

// futureStart returns the time at which a new tail starts, or zero unless that is in the future.
func (in *readInput) futureStart() time.Time {
	now := time.Now().UTC()
	start, err := control.ParseStart(in.From, now)
	if err != nil || in.LastEventID != "" || !start.Time.After(now) {
		return time.Time{}
	}
	return start.Time.UTC().Truncate(time.Microsecond) // the precision of append times
}

// readerOptions returns the options of the subscription that serves a page or a tail.
func (in *readInput) readerOptions(start client.SubscribeOption) []client.SubscribeOption {
	opts := in.options(start, client.Shards(in.Shards...), client.ReceiveBuffer(readerBuffer))
	if len(in.Shards) == 0 { // last and from become offsets, which would otherwise choose the shards
		opts = append(opts, client.WithAddedShards())
	}
	if in.SkipLost {
		opts = append(opts, client.SkipLost())
	}
	return opts
}

func recordFeed(sub *client.Subscription) feed[client.Record] {
	return feed[client.Record]{items: sub.Records, position: sub.Position, view: func(r client.Record) (any, int) {
		return viewRecord(&r), sizeOf(r.Key, r.Value, r.Headers)
	}}
}

func readPage(ctx context.Context, c *call, sub *client.Subscription, limit int) error {
	ctx, done := c.g.memory.evictable(ctx)
	defer done()
	page, size, start := recordPage{Items: []Record{}}, 0, sub.Position()
	for rec, err := range sub.Records(ctx) {
		if evicted(ctx) {
			return c.g.memory.refusal()
		}
		if err != nil {
			if sub.Position() == start {
				return err
			}
			page.More = true // keep the progress; a lasting error fails the next request
			break
		}
		page.Items = append(page.Items, viewRecord(&rec))
		if size += sizeOf(rec.Key, rec.Value, rec.Headers); len(page.Items) == limit || size >= maxPageBytes {
			page.More = true
			break
		}
	}
	page.Position = sub.Position()
	return c.ok(page)
}

func (in *readInput) start(ctx context.Context, c *call) (client.SubscribeOption, error) {
	switch {
	case in.From != "" && in.Last > 0:
		return nil, badRequest("from and last exclude each other")
	case in.LastEventID != "" || strings.HasPrefix(in.From, "mp"):
		return client.FromPosition(cmp.Or(in.LastEventID, in.From)), nil
	case in.Last > 0:
		return in.beforeEnd(ctx, c)
	case in.From == "" && c.live() && in.Durable == "":
		return client.FromLatest(), nil
	}
	switch start, err := control.ParseStart(cmp.Or(in.From, "earliest"), time.Now().UTC()); {
	case err != nil:
		return nil, badRequest("from: %w", err)
	case start.Kind == control.StartEarliest:
		return client.FromEarliest(), nil
	case start.Kind == control.StartAtTime:
		return client.FromTime(start.Time), nil
	case start.Kind == control.StartAtOffset:
		return in.atOffset(ctx, c, start.Offset)
	}
	return client.FromLatest(), nil
}

func (in *readInput) atOffset(ctx context.Context, c *call, offset uint64) (client.SubscribeOption, error) {
	if len(in.Shards) == 1 {
		return client.FromOffset(in.Shards[0], offset), nil
	}
	info, err := c.session.client.Info(ctx, c.log)
	if err == nil && info.Shards > 1 {
		err = badRequest("from: an offset needs exactly one shard parameter, because the log has %d shards", info.Shards)
	}
	return client.FromOffset(0, offset), err
}
