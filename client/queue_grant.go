// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
	"sync"

	"margay.dev/wire/code"
)

// CheckGrant returns nil if the credential may consume from the queue or manage it, and otherwise the
// broker's refusal. A grant covers the whole queue, so the first of the given shards to respond
// decides, and the others may be unavailable. The default is to ask all shards.
func (q *Queue) CheckGrant(ctx context.Context, shards ...uint32) error {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	r, err := q.resolve(ctx)
	if err != nil {
		return err
	}
	shards = slices.Compact(slices.Sorted(slices.Values(shards)))
	if len(shards) == 0 {
		shards = firstShards(len(r.lanes))
	}
	results := make(chan *Error, len(shards))
	ctx, stop := context.WithCancel(ctx)
	var probes sync.WaitGroup
	defer probes.Wait()
	defer stop()
	for _, shard := range shards {
		probes.Go(func() {
			request, response := probeGroups(r.info.Log, shard)
			results <- q.c.caller.call(ctx, request, response)
		})
	}
	for range shards {
		err = <-results
		if err == nil {
			return nil
		}
		if err.Class == Fatal && err.Code != code.Quarantined { // damage concerns one shard only
			break
		}
	}
	q.gone(r, err)
	if q.pub.recreated(ctx, r, err) {
		return q.CheckGrant(ctx)
	}
	return err
}
