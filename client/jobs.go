// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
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
	// Error selects by the text of the last failure, as [WithError] does.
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
	return page, orNil(err.InLog(g.q.name))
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
			if !failedWith(l.errorText, m.Error, m.Reason) {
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

// runningJob is a candidate for a page of jobs in flight.
type runningJob struct {
	jobPosition
	record *QueueRecord
}

// runningMerge merges the shards' jobs in flight into one page.
type runningMerge struct {
	limit int
	jobs  []runningJob // in order after trim
	// horizon is the last position that may be in the page, because a job that was not read or kept could precede
	// any later one. It is nil if there is no such job.
	horizon *jobPosition
}

// longestFirst asks each shard once for the jobs that follow the cursor, and merges them.
func (l *jobListing) longestFirst(ctx context.Context, r *route, shards []uint32, keys wire.Filter) (*JobPage, *Error) {
	merge := runningMerge{limit: l.query.Limit}
	for wave := range slices.Chunk(shards, maxShardsAhead) { // this bounds the responses in memory
		pages := make([]*wire.Browsed, len(wave))
		err := together(len(wave), func(i int) (err *Error) {
			pages[i], err = l.g.q.browse(ctx, r, l.runningRequest(r, wave[i]))
			return err
		})
		if err != nil {
			return nil, err
		}
		for i, page := range pages {
			if err := l.addRunning(&merge, wave[i], page, keys); err != nil {
				return nil, err
			}
		}
		merge.trim()
	}
	page := &JobPage{LongestFirst: true}
	for _, job := range merge.jobs {
		page.Jobs = append(page.Jobs, job.record)
	}
	if merge.horizon != nil {
		page.Next = merge.horizon.cursor()
	}
	return page, nil
}

func (l *jobListing) runningRequest(r *route, shard uint32) *wire.Browse {
	ask := &wire.Browse{Log: r.info.Log, Shard: shard, Group: l.g.name, States: InFlight, Limit: uint32(l.query.Limit), LongestFirst: true}
	if l.query.Keys != nil || l.errorText != "" { // brokers do not select in this order
		ask.Limit = wire.MaxBrowse
	}
	if l.after == nil {
		return ask
	}
	ask.HasAfter, ask.AfterRank, ask.After = true, l.after.rank, l.after.Offset
	// The cursor's rank is finished in lower shards, and not begun in higher ones.
	if shard != l.after.Shard {
		ask.After = math.MaxUint64
	}
	if shard > l.after.Shard {
		ask.AfterRank--
	}
	return ask
}

// addRunning adds the selected jobs of a shard's response to the merge.
func (l *jobListing) addRunning(merge *runningMerge, shard uint32, page *wire.Browsed, keys wire.Filter) *Error {
	if page.More && len(page.Messages) == 0 {
		return code.New(code.Protocol, "list the jobs of %s: the page of shard %d does not advance", l.g.q.name, shard)
	}
	var at jobPosition
	for _, m := range page.Messages {
		at = jobPosition{m.StartRank(), MessageID{shard, m.Offset}}
		hasKey := keys.Kind == wire.FilterAll || (m.Key != nil && keys.Matches(m.Key))
		if !hasKey || !failedWith(l.errorText, m.Error, m.Reason) {
			continue
		}
		// One kept job would otherwise retain the whole response.
		m.Key, m.Value, m.Headers = bytes.Clone(m.Key), bytes.Clone(m.Value), bytes.Clone(m.Headers)
		record, err := queueRecord(shard, &m)
		if err != nil {
			return err
		}
		merge.jobs = append(merge.jobs, runningJob{at, record})
	}
	if page.More {
		merge.endAt(at)
	}
	return nil
}

func (m *runningMerge) endAt(p jobPosition) {
	if m.horizon == nil || p.compare(*m.horizon) < 0 {
		m.horizon = &p
	}
}

// trim sorts the jobs, and drops those that cannot be in the page.
func (m *runningMerge) trim() {
	slices.SortFunc(m.jobs, func(a, b runningJob) int { return a.compare(b.jobPosition) })
	size := 0
	for i, job := range m.jobs {
		if i == m.limit || size >= jobPageBytes {
			m.endAt(m.jobs[i-1].jobPosition)
		}
		if m.horizon != nil && job.compare(*m.horizon) > 0 {
			m.jobs = slices.Delete(m.jobs, i, len(m.jobs))
			return
		}
		size += jobSize(job.record)
	}
}
