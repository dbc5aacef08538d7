// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// One search request reads about this much. The shards get equal shares of the records and bytes.
const (
	searchRecords = 100_000
	searchBytes   = 64 << 20
	searchTime    = 3 * time.Second
	// searchReaders is the number of shards that a request reads concurrently.
	searchReaders = 8
	// shardWait is how long each of the two steps of [servedRanges] waits for a shard.
	shardWait = 3 * time.Second
	// leftOut is a cursor's position in a shard that an earlier page found unavailable. The shard stays
	// out of the search, because its records would no longer come in order.
	leftOut = math.MaxUint64
)

type searchInput struct {
	LogPath
	Order    string   `query:"order" enum:"oldest,newest" default:"oldest" doc:"Which records come first"`
	From     string   `query:"from" doc:"Where to begin: an offset, an RFC 3339 time, or an age such as -15m. The default is the end that comes first"`
	Contains string   `query:"contains" maxLength:"1000" doc:"Select records whose value contains this text, in any case"`
	Limit    int      `query:"limit" default:"100" minimum:"1" maximum:"1000" doc:"Most records in a page"`
	Cursor   string   `query:"cursor" doc:"The next field of the previous page; it replaces from and shard"`
	Shards   []uint32 `query:"shard,explode" doc:"Read only these shards"`
	Keys     []string `query:"key,explode" doc:"Select records with this key"`
	Prefixes []string `query:"prefix,explode" doc:"Select records whose key has this prefix"`
	Patterns []string `query:"pattern,explode" doc:"Select records whose key matches this topic pattern"`
	Partial  bool     `query:"partial" doc:"Leave out unavailable shards instead of failing"`
}

type searchPage struct {
	Items    []Record `json:"items" nullable:"false"`
	Next     string   `json:"next,omitempty" doc:"Cursor of the next page; absent once every record has been searched"`
	Searched uint64   `json:"searched" doc:"Offsets that this page covers, except those that a repair left empty"`
	Left     uint64   `json:"left" doc:"Offsets that later pages cover, counted likewise"`
	Missing  []uint32 `json:"missing,omitempty" doc:"Unavailable shards that this page and all later ones leave out"`
}

func (g *Gateway) registerSearch() {
	register(g, operation{
		id: "search-records", route: "GET /streams/{name}/search", tag: "records", needs: token.Subscribe,
		summary:     "Search records, with the shards merged by append time",
		description: "Each request reads a bounded part of the stream, so a page can be short or empty and still have a next one.",
		returns:     bodies{jsonType: searchPage{}},
	}, searchStream)
}

// search builds one page in three steps:
//
//  1. Each shard is scanned from its position until it has a page of matches or has used its share.
//  2. The matches are sorted by rank. Those after the horizon, the first rank at which a scan stopped
//     early, are dropped, because unread records could precede them.
//  3. Each shard's position moves to its first match that is not in the page, or else to the end of
//     its scan. Pages therefore neither skip nor repeat a record.
type search struct {
	*searchInput
	client   *client.Client
	log      string
	newest   bool
	filters  []wire.Filter
	text     []byte // the text to find, in lower case
	deadline time.Time
	holes    client.Holes
	missing  []uint32 // the shards that are left out, in order
	// records and bytes are a shard's share.
	records, bytes int

	mu      sync.Mutex
	best    []match // sorted, and at most one page
	horizon rank    // the last rank that may be in the page
}

// rank orders records across shards. In the order "newest", time and offset are negated.
type rank struct {
	time   int64
	shard  uint32
	offset int64
}

func (r rank) compare(o rank) int {
	return cmp.Or(cmp.Compare(r.time, o.time), cmp.Compare(r.shard, o.shard), cmp.Compare(r.offset, o.offset))
}

type match struct {
	rank
	record Record
	size   int
	from   *scan
}

func searchStream(ctx context.Context, c *call, in *searchInput) error {
	if err := c.g.addReader(); err != nil {
		return err
	}
	c.onFinish(c.g.removeReader)
	s := &search{
		searchInput: in, client: c.session.client, log: c.log, newest: in.Order == "newest",
		text: bytes.ToLower([]byte(in.Contains)), horizon: rank{time: math.MaxInt64},
	}
	if err := s.parseFilters(); err != nil {
		return err
	}
	info, err := s.client.Info(ctx, s.log)
	if err != nil {
		return err
	}
	scans, err := s.begin(ctx, c, info)
	if err != nil {
		return err
	}
	shares := max(len(scans), 1)
	s.records, s.bytes, s.deadline = searchRecords/shares, searchBytes/shares, time.Now().Add(searchTime)
	ctx, done := c.g.memory.evictable(ctx)
	defer done()
	err = eachOf(ctx, scans, func(ctx context.Context, sc *scan) error { return sc.run(ctx) })
	if evicted(ctx) {
		return c.g.memory.refusal()
	}
	if err != nil {
		return err
	}
	return c.ok(s.page(info.ID, scans))
}

// eachOf calls f for the items, searchReaders at a time, and returns the first error.
func eachOf[T any](ctx context.Context, items []T, f func(context.Context, T) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(searchReaders)
	for _, item := range items {
		group.Go(func() error { return f(ctx, item) })
	}
	return group.Wait()
}

func (s *search) parseFilters() error {
	for kind, values := range map[wire.FilterKind][]string{wire.FilterExact: s.Keys, wire.FilterPrefix: s.Prefixes, wire.FilterPattern: s.Patterns} {
		for _, value := range values {
			f := wire.Filter{Kind: kind, Value: value}
			if err := f.Validate(); err != nil {
				return badRequest("%w", err)
			}
			s.filters = append(s.filters, f)
		}
	}
	if len(s.filters) > wire.MaxFilters {
		return badRequest("%d key filters exceed the limit of %d", len(s.filters), wire.MaxFilters)
	}
	return nil
}

func (s *search) selects(r *client.Record) bool {
	if len(s.filters) > 0 && !slices.ContainsFunc(s.filters, func(f wire.Filter) bool { return f.Matches(r.Key) }) {
		return false
	}
	return len(s.text) == 0 || bytes.Contains(bytes.ToLower(r.Value), s.text)
}

// begin returns a scan for each selected shard, at the cursor or at from.
func (s *search) begin(ctx context.Context, c *call, info *client.Info) ([]*scan, error) {
	shards := s.Shards
	var positions map[uint32]uint64
	if s.Cursor != "" {
		var ok bool
		if positions, ok = s.parseCursor(info.ID); !ok {
			return nil, badRequest("the cursor belongs to another stream or order: use the next field of the previous page")
		}
		shards = slices.Collect(maps.Keys(positions))
	}
	ranges, err := s.selectShards(ctx, c, info, shards, positions)
	if err != nil {
		return nil, err
	}
	from := control.Start{Kind: control.StartEarliest}
	if s.newest {
		from.Kind = control.StartLatest
	}
	if s.From != "" && s.Cursor == "" {
		if from, err = control.ParseStart(s.From, time.Now().UTC()); err != nil {
			return nil, badRequest("from: %w", err)
		}
	}
	if from.Kind == control.StartAtOffset && len(ranges)+len(s.missing) > 1 {
		return nil, badRequest("from: an offset needs exactly one shard, because each of the %d shards has its own offsets", info.Shards)
	}
	limited, cancel := context.WithTimeout(ctx, c.g.cfg.shardWait)
	defer cancel()
	s.holes, _ = s.client.Holes(limited, s.log, ranges) // without them, a search finds the same records
	scans := make([]*scan, len(ranges))
	for i, r := range ranges {
		scans[i] = &scan{search: s, Offsets: r}
	}
	return scans, eachOf(ctx, scans, func(ctx context.Context, sc *scan) (err error) {
		at, continued := positions[sc.Shard]
		if !continued {
			at, err = sc.resolve(ctx, from)
		}
		sc.start = min(max(at, sc.Earliest), sc.Latest)
		return err
	})
}

// selectShards returns the readable ranges of the given shards, or of all if there are none. It adds
// the shards that it leaves out to s.missing, and fails if no other remains.
func (s *search) selectShards(
	ctx context.Context, c *call, info *client.Info, shards []uint32, positions map[uint32]uint64,
) (ranges []client.Offsets, err error) {
	if err := checkShards(shards, info.Shards); err != nil {
		return nil, err
	}
	var served []client.Offsets
	if s.Partial {
		served, err = servedRanges(ctx, c)
	} else {
		served, err = s.client.Offsets(ctx, s.log)
	}
	if err != nil {
		return nil, err
	}
	for shard := range uint32(info.Shards) {
		i := slices.IndexFunc(served, func(o client.Offsets) bool { return o.Shard == shard })
		switch {
		case len(shards) > 0 && !slices.Contains(shards, shard):
		case i < 0 || positions[shard] == leftOut:
			s.missing = append(s.missing, shard)
		default:
			ranges = append(ranges, served[i])
		}
	}
	if len(ranges) == 0 {
		return nil, code.New(code.Unavailable, "search %s: none of the selected shards is available", s.log)
	}
	return ranges, nil
}

// servedRanges returns the readable ranges of the available shards. Partial reads are an option of a
// whole client, so it takes a second one from the pool, but only if a shard fails or is late.
func servedRanges(ctx context.Context, c *call) ([]client.Offsets, error) {
	limited, cancel := context.WithTimeout(ctx, c.g.cfg.shardWait)
	defer cancel()
	all, err := c.session.client.Offsets(limited, c.log)
	if e := code.From(err); e == nil || ctx.Err() != nil || (e.Class == code.ClassFatal && e.Code != code.Quarantined) {
		return all, err
	}
	credential, err := c.credential()
	if err != nil {
		return nil, err
	}
	partial, err := c.g.pool.acquire(c.g.stopping, credential, true)
	if err != nil {
		return nil, err
	}
	all, err = partial.client.Offsets(ctx, c.log)
	partial.release(err)
	return all, err
}

// shardRanges returns the readable ranges of the given shards, or of all if there are none.
func shardRanges(ctx context.Context, c *client.Client, log string, shards []uint32) ([]client.Offsets, error) {
	all, err := c.Offsets(ctx, log)
	if err != nil || len(shards) == 0 {
		return all, err
	}
	if err := checkShards(shards, len(all)); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(o client.Offsets) bool { return !slices.Contains(shards, o.Shard) }), nil
}

func checkShards(shards []uint32, count int) error {
	if len(shards) > 0 && int64(slices.Max(shards)) >= int64(count) {
		return badRequest("shard %d does not exist: the log has %d shards", slices.Max(shards), count)
	}
	return nil
}

// offer adds a shard's matches to the candidates for the page. The shard has no other matches up to
// horizon.
func (s *search) offer(matches []match, horizon rank) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if horizon.compare(s.horizon) < 0 {
		s.horizon = horizon
	}
	s.best = append(s.best, matches...)
	slices.SortFunc(s.best, func(a, b match) int { return a.compare(b.rank) })
	size := 0
	for i, m := range s.best {
		if m.compare(s.horizon) > 0 {
			s.best = slices.Delete(s.best, i, len(s.best))
			break
		}
		if size += m.size; i+1 == s.Limit || size >= maxPageBytes {
			s.horizon = m.rank
		}
	}
}

func (s *search) page(log batch.LogID, scans []*scan) searchPage {
	page := searchPage{Items: []Record{}, Missing: s.missing}
	for _, m := range s.best {
		page.Items, m.from.pending = append(page.Items, m.record), m.from.pending[1:]
	}
	cursor := s.cursorPrefix(log)
	more := false
	for _, sc := range scans {
		at := sc.reached
		if len(sc.pending) > 0 {
			at = sc.pending[0]
		}
		page.Searched += sc.between(sc.start, at)
		page.Left += sc.between(at, sc.end())
		more = more || at != sc.end()
		cursor = binary.AppendUvarint(binary.AppendUvarint(cursor, uint64(sc.Shard)), at)
	}
	for _, shard := range s.missing {
		cursor = binary.AppendUvarint(binary.AppendUvarint(cursor, uint64(shard)), leftOut)
	}
	if more {
		page.Next = base64.RawURLEncoding.EncodeToString(cursor)
	}
	return page
}

// cursorPrefix starts a cursor. Pairs of shard and position follow it.
func (s *search) cursorPrefix(log batch.LogID) []byte { return append(log[:], s.Order[0]) }

func (s *search) parseCursor(log batch.LogID) (positions map[uint32]uint64, ok bool) {
	data, err := base64.RawURLEncoding.DecodeString(s.Cursor)
	data, ok = bytes.CutPrefix(data, s.cursorPrefix(log))
	if err != nil || !ok {
		return nil, false
	}
	positions = map[uint32]uint64{}
	for r := bytes.NewReader(data); r.Len() > 0; {
		shard, err := binary.ReadUvarint(r)
		if err != nil || shard > math.MaxUint32 {
			return nil, false
		}
		if positions[uint32(shard)], err = binary.ReadUvarint(r); err != nil {
			return nil, false
		}
	}
	return positions, len(positions) > 0
}
