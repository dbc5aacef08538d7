// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"sync"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// maxShardsAhead bounds the pages that Find reads before it needs them.
const maxShardsAhead = 8

// firstRequests returns the request for the first page of each shard that is to be read.
func (f *findConfig) firstRequests(log batch.LogID, shards []uint32) (requests []*wire.Browse) {
	for _, shard := range shards {
		if f.after != nil && shard < f.after.Shard {
			continue
		}
		ask := f.request(log, shard)
		if f.after != nil && shard == f.after.Shard {
			ask.HasAfter, ask.After = true, f.after.Offset
		}
		requests = append(requests, ask)
	}
	return requests
}

// browseSink receives a listing. Either function ends it by returning false.
type browseSink struct {
	yield func(*QueueRecord, error) bool
	// proceed, unless it is nil, is called between two pages of a shard. The listing is complete up to reached.
	proceed func(reached MessageID) bool
}

// browseShards yields the messages of one shard after another. Each shard would cost a round trip, even
// an empty one, so it reads their first pages ahead. It reads only as many ahead as the caller has
// finished, because many callers stop early.
func (q *Queue) browseShards(ctx context.Context, r *route, requests []*wire.Browse, to browseSink) *Error {
	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ahead := make([]chan *wire.Browsed, len(requests))
	for i, ask := range requests {
		for j := i + 1; j <= i+min(i, maxShardsAhead) && j < len(requests); j++ {
			if ahead[j] != nil {
				continue
			}
			ahead[j] = make(chan *wire.Browsed, 1)
			reading.Go(func() {
				page, _ := q.browse(ctx, r, requests[j]) // a failed read is repeated if the page is needed
				ahead[j] <- page
			})
		}
		var first *wire.Browsed
		if ahead[i] != nil {
			first = <-ahead[i]
		}
		if finished, err := q.browseShard(ctx, r, ask, first, to); !finished {
			return err
		}
	}
	return nil
}

// browseShard yields a shard's messages, and reports whether it has reached their end. page is the
// response to ask, or nil if that is yet to be sent.
func (q *Queue) browseShard(ctx context.Context, r *route, ask *wire.Browse, page *wire.Browsed, to browseSink) (finished bool, err *Error) {
	for ; ; page = nil {
		if page == nil {
			if page, err = q.browse(ctx, r, ask); err != nil {
				return false, err
			}
		}
		for i := range page.Messages {
			m, err := queueRecord(ask.Shard, &page.Messages[i])
			if err != nil || !to.yield(m, nil) {
				return false, err
			}
		}
		if !page.More {
			return true, nil
		}
		if ask.HasAfter && page.Next <= ask.After {
			return false, code.New(code.Protocol, "find in %s: the broker's page after offset %d does not advance (next offset %d)", q.name, ask.After, page.Next)
		}
		if to.proceed != nil && !to.proceed(MessageID{ask.Shard, page.Next}) {
			return false, nil
		}
		ask.HasAfter, ask.After = true, page.Next
		// A page names the start of the next, so only larger pages save round trips within a shard.
		if len(page.Messages) == int(ask.Limit) {
			ask.Limit = min(2*ask.Limit, wire.MaxBrowse)
		}
	}
}
