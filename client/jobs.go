// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

const (
	defaultJobLimit = 100
	// jobPageBytes is the size of keys, values and headers at which a page takes no more jobs.
	jobPageBytes = 1 << 20
	// maxJobReads bounds the responses that one page reads without reaching the end of a shard.
	maxJobReads = 4
)

// JobQuery selects a page for [Group.Jobs].
type JobQuery struct {
	// State is exactly one of [Ready], [Delayed], [InFlight] and [Dead].
	State MessageState
	// Keys selects by [Key], [Prefix] or [Pattern]. If it is nil, any key is selected.
	Keys Selector
	// Error selects the jobs whose [QueueRecord.Error] contains this text, in any case.
	Error string
	// Limit is the most jobs in the page, up to 1,000. The default is 100.
	Limit int
	// Cursor is [JobPage.Next] of the previous page, or empty for the first page.
	Cursor string
}

// JobPage is a page of a group's messages in one state.
type JobPage struct {
	Jobs []*QueueRecord
	// Next is the cursor of the next page, or empty after the last one.
	Next string
	// LongestFirst is set if the jobs are in flight, and ordered by [QueueRecord.Since]. Prefetched jobs,
	// whose Since is zero, then come last. Otherwise the order is by shard and offset.
	LongestFirst bool
}

// Jobs returns one page of the group's messages in a state, without claiming them. Jobs in flight come
// longest first across all shards.
//
// Unlike [Queue.Find], a call reads only a bounded part of the queue. A page can thus be short or empty, and
// still have a next one. The pages are not a snapshot.
func (g *Group) Jobs(ctx context.Context, query JobQuery) (*JobPage, error) {
	l := &jobListing{g: g, query: query, errorText: strings.ToLower(query.Error)}
	l.query.Limit = cmp.Or(query.Limit, defaultJobLimit)
	if err := l.check(); err != nil {
		return nil, err
	}
	cached := g.q.pub.route.Load()
	page, err := l.read(ctx)
	if err != nil && g.q.pub.recreated(ctx, cached, err) {
		page, err = l.read(ctx)
	}
	return page, orNil(err)
}

// jobListing is one call of [Group.Jobs].
type jobListing struct {
	g         *Group
	query     JobQuery
	errorText string       // query.Error in lower case
	after     *jobPosition // parsed from query.Cursor; nil for the first page
}

// jobPosition is a job's position in a listing.
type jobPosition struct {
	rank int64 // [wire.BrowsedMessage.StartRank], or 0 in the order by shard and offset
	MessageID
}

func (p jobPosition) compare(o jobPosition) int {
	return cmp.Or(cmp.Compare(p.rank, o.rank), cmp.Compare(p.Shard, o.Shard), cmp.Compare(p.Offset, o.Offset))
}

func (p jobPosition) cursor() string { return fmt.Sprintf("%d.%d.%d", p.rank, p.Shard, p.Offset) }

func parseJobCursor(cursor string) (_ *jobPosition, ok bool) {
	rankText, idText, _ := strings.Cut(cursor, ".")
	rank, rankErr := strconv.ParseInt(rankText, 10, 64)
	id, idErr := ParseMessageID(strings.Replace(idText, ".", "/", 1))
	p := &jobPosition{rank, id}
	return p, rankErr == nil && idErr == nil && rank >= 0 && p.cursor() == cursor
}

func (l *jobListing) check() *Error {
	refuse := func(format string, args ...any) *Error {
		return code.New(code.BadRequest, "list the jobs of group %s of %s: %s", l.g.name, l.g.q.name, fmt.Sprintf(format, args...))
	}
	state := l.query.State
	if state != Ready && state != Delayed && state != InFlight && state != Dead {
		return refuse("want exactly one of the states Ready, Delayed, InFlight and Dead")
	}
	if l.query.Limit < 1 || l.query.Limit > wire.MaxBrowse {
		return refuse("limit %d: want 1 to %d", l.query.Limit, wire.MaxBrowse)
	}
	if l.query.Cursor != "" {
		after, ok := parseJobCursor(l.query.Cursor)
		if !ok || (after.rank != 0) != (state == InFlight) {
			return refuse("cursor %.60q: want that of the previous page", l.query.Cursor)
		}
		l.after = after
	}
	return checkGroup(l.g.q.name, l.g.name)
}

func (l *jobListing) read(ctx context.Context) (*JobPage, *Error) {
	f := &findConfig{group: l.g.name, states: l.query.State, page: uint32(l.query.Limit)}
	if l.query.Keys != nil {
		l.query.Keys.applyFind(f)
	}
	r, shards, err := l.g.q.shardsToFind(ctx, f)
	if err != nil {
		return nil, err
	}
	if l.query.State == InFlight {
		return l.longestFirst(ctx, r, shards, f.filter)
	}
	return l.byOffset(ctx, r, shards, f)
}

func (l *jobListing) hasError(text string) bool {
	return l.errorText == "" || strings.Contains(strings.ToLower(text), l.errorText)
}

// byOffset reads one shard after another.
func (l *jobListing) byOffset(ctx context.Context, r *route, shards []uint32, f *findConfig) (*JobPage, *Error) {
	if l.after != nil {
		f.after = &l.after.MessageID
	}
	if l.errorText != "" { // brokers do not compare errors
		f.page = wire.MaxBrowse
	}
	page := &JobPage{}
	size, reads := 0, 0
	full := func() bool { return len(page.Jobs) == l.query.Limit || size >= jobPageBytes }
	err := l.g.q.browseShards(ctx, r, f.firstRequests(r.info.Log, shards), browseSink{
		yield: func(m *QueueRecord, _ error) bool {
			if !l.hasError(m.Error) {
				return true
			}
			if full() {
				page.Next = jobPosition{MessageID: page.Jobs[len(page.Jobs)-1].ID()}.cursor()
				return false
			}
			page.Jobs = append(page.Jobs, m)
			size += jobSize(m)
			return true
		},
		proceed: func(reached MessageID) bool {
			reads++
			if reads < maxJobReads && !full() {
				return true
			}
			page.Next = jobPosition{MessageID: reached}.cursor()
			return false
		},
	})
	if err != nil {
		return nil, err
	}
	return page, nil
}

func jobSize(m *QueueRecord) int {
	size := len(m.Key) + len(m.Value)
	for _, h := range m.Headers {
		size += len(h.Key) + len(h.Value)
	}
	return size
}
