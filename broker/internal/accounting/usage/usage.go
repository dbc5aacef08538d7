// SPDX-License-Identifier: Apache-2.0

// Package usage measures the size, traffic and consumer lag of a broker's logs. A [Meter] measures
// on demand, for the control plane and for the [Collector] of Prometheus metrics.
package usage

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/accounting/quota"
	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/wire/control"
)

const (
	// shardTimeout is how long a measurement waits for a busy shard.
	shardTimeout = time.Second
	// maxReported bounds the cursors and groups in a report. Each counts once per shard.
	maxReported = 50_000
)

// Meter measures one broker. It is safe for concurrent use.
type Meter struct {
	Host   *host.Host
	Quotas *quota.Set
	Table  *router.Table
	Logger *slog.Logger
	// Held reports whether a subscription has a cursor open.
	Held func(shard host.Ref, cursor string) bool

	logged recentSet // the conditions that were logged lately
}

// Measure returns the report for the control plane.
func (m *Meter) Measure(ctx context.Context, order brokerapi.MeasureOrder) *brokerapi.Measurements {
	out := &brokerapi.Measurements{Rates: map[string][4]float64{}, Connections: m.Quotas.Connections()}
	var traffic map[string]quota.Traffic
	if order.All {
		out.Shards = m.measure(ctx, m.Host.Shards())
		traffic = m.Quotas.Traffic()
	} else {
		out.Shards = m.measure(ctx, m.Host.ShardsAmong(brokerapi.ShardsOf(order.Logs)))
		names := make([]string, len(order.Logs))
		for i, l := range order.Logs {
			names[i] = l.Name
		}
		traffic = m.Quotas.TrafficOf(names)
	}
	truncate(out.Shards, maxReported)
	for i := range out.Shards {
		nameProcessors(out.Shards[i].Consumers)
	}
	for log, t := range traffic {
		if t.Rates != [4]float64{} {
			out.Rates[log] = t.Rates
		}
	}
	return out
}

// measure omits the shards that are too busy to respond, or whose lease has lapsed.
func (m *Meter) measure(ctx context.Context, shards []*host.Shard) []brokerapi.ShardUsage {
	ctx, cancel := context.WithTimeout(ctx, shardTimeout)
	defer cancel()
	var (
		wg  sync.WaitGroup
		mu  sync.Mutex
		all = make([]brokerapi.ShardUsage, 0, len(shards))
	)
	for _, s := range shards {
		wg.Go(func() { // without a limit, so that shards with a hung disk cannot delay the others
			u, err := s.Usage(ctx)
			if err != nil {
				return
			}
			_, u.Conditions = m.conditionsOf(s)
			for i := range u.Consumers {
				if c := &u.Consumers[i]; c.Kind == control.ConsumerSubscription {
					c.Active = c.Active || m.Held(s.Ref, c.Name)
					if c.Lost > 0 && m.isReading(s.Ref, c.Name) {
						c.Lost = 0
					}
				}
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, u)
		})
	}
	wg.Wait()
	return all
}

// isReading reports whether an open subscription has the cursor, so that a cursor below the start shows no loss.
// The subscription may have read far beyond its last commit. If it is overtaken, it fails and releases the cursor,
// unless it has asked to skip. A processor's cursor is only a copy, which it opens even while it is blocked.
func (m *Meter) isReading(shard host.Ref, cursor string) bool {
	return !strings.HasPrefix(cursor, control.ProcessorCursorPrefix) && m.Held(shard, cursor)
}

// truncate leaves at most limit consumers. It removes them from the shards that have the most, so
// that one log cannot hide the consumers of the others.
func truncate(shards []brokerapi.ShardUsage, limit int) {
	slices.SortFunc(shards, func(a, b brokerapi.ShardUsage) int { return len(a.Consumers) - len(b.Consumers) })
	for i := range shards {
		if limit -= len(shards[i].Consumers); limit < 0 {
			shards[i].Consumers, shards[i].Truncated = nil, true
		}
	}
}
