// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"context"
	"math"
	"slices"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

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
		if !hasKey || !l.hasError(m.Error) {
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
