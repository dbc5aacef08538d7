// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"

	"margay.dev/broker/cache"
	"margay.dev/broker/host"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// getNewest serves a GetNewest, with the grants and quotas of a Get.
func (l *lane) getNewest(ctx context.Context, corr uint64, request *wire.GetNewest) error {
	f := (*wire.Get)(request)
	s, err := l.mayGet(f)
	if err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	read := func() (*wire.Newest, error) { return cache.GetNewest(ctx, s, f) }
	return l.async(corr, func() {
		if !cache.Reached(s, f.AtLeast) {
			if err := cache.Await(ctx, s, f); err != nil {
				l.sendError(corr, code.From(err))
				return
			}
		}
		l.sendNewest(ctx, corr, s, readGet, read)
	})
}

// listNewest serves a ListNewest, with the grants and quotas of a List.
func (l *lane) listNewest(ctx context.Context, corr uint64, request *wire.ListNewest) error {
	f := (*wire.List)(request)
	s, err := l.mayRead(f.Log, f.Shard, f.Filter)
	if err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	f.Limit = l.pageLimit(s, f.Limit)
	read := func() (*wire.Newest, error) { return cache.ListNewest(ctx, s, f) }
	return l.async(corr, func() { l.sendNewest(ctx, corr, s, readList, read) })
}

func (l *lane) sendNewest(ctx context.Context, corr uint64, s *host.Shard, kind int, read func() (*wire.Newest, error)) {
	if !l.acquireReadPermit(ctx) {
		return
	}
	defer l.releaseReadPermit()
	response, err := metered(l, s, read)
	if err == nil {
		response.Shards, err = l.conn.srv.shardsToAsk(s)
	}
	if err = checkRead(s, err); err != nil {
		l.sendError(corr, code.From(err))
		return
	}
	l.conn.srv.metrics.countRead(kind, len(response.Entries))
	_ = l.respond(corr, response) // fails only if the lane is broken
}
