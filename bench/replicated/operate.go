// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/bench/internal/raw"
	"margay.dev/bench/internal/transport"
	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

const operatedLog = "operated"

// withStream creates a stream and calls measure with a connected publisher that has default settings.
func (b *bench) withStream(shards int, measure func(context.Context, *client.Publisher) (any, error)) func(context.Context) (any, error) {
	return func(ctx context.Context) (any, error) {
		if err := b.createLog(ctx, control.PresetStream, operatedLog, shards); err != nil {
			return nil, err
		}
		c, err := b.connect(ctx)
		if err != nil {
			return nil, err
		}
		defer c.Close()
		p := c.Publisher(operatedLog)
		if _, err := publishDuring(ctx, p, 1000, valueSize, func() error { return b.rest(ctx) }); err != nil {
			return nil, err
		}
		return measure(ctx, p)
	}
}

// rest waits for a healthy stream, and leaves time for late effects of a change to show.
func (b *bench) rest(ctx context.Context) error {
	defer time.Sleep(b.idle / 4)
	return b.Settle(ctx, operatedLog)
}

// disturb makes six changes, one at a time, at 2,000 publishes per second.
func (b *bench) disturb(ctx context.Context, p *client.Publisher, change func(n int) error) (any, error) {
	const rate, changes = 2000, 6
	quiet, err := publishDuring(ctx, p, rate, valueSize, idleFor(b.idle))
	if err != nil {
		return nil, err
	}
	var published int
	var stalls []float64
	for n := range changes {
		r, err := publishDuring(ctx, p, rate, valueSize, func() error { return errors.Join(change(n), b.rest(ctx)) })
		if err != nil {
			return nil, err
		}
		published, stalls = published+r.published, append(stalls, r.longest.Seconds())
	}
	return map[string]any{
		"system": "margay", "publishes": published, "stalls_seconds": stalls,
		"longest_stall_seconds": slices.Max(stalls), "quiet_stall_seconds": quiet.longest.Seconds(),
	}, nil
}

// move moves the leader's copy to a fourth broker, which then leads.
func (b *bench) move(ctx context.Context, p *client.Publisher) (any, error) {
	spare, err := b.Add(ctx)
	if err != nil {
		return nil, err
	}
	return b.disturb(ctx, p, func(int) error {
		shards, err := b.Await(ctx, operatedLog, local.Online)
		if err != nil {
			return err
		}
		req := control.MoveRequest{From: shards[0].Leader, To: spare, Leader: spare}
		if _, err = b.Control().MoveShard(ctx, control.DefaultTenant, control.DefaultNamespace, operatedLog, 0, req); err != nil {
			return err
		}
		spare = req.From
		_, err = b.Await(ctx, operatedLog, func(s control.ShardDocument) bool { return !slices.Contains(s.Replicas, spare) })
		return err
	})
}

// restart stops and starts each broker in turn.
func (b *bench) restart(ctx context.Context, p *client.Publisher) (any, error) {
	return b.disturb(ctx, p, func(n int) error {
		broker := b.Brokers()[n%len(b.Brokers())]
		return errors.Join(b.Stop(ctx, broker), b.Start(ctx, broker))
	})
}

// rebuild wipes a follower of a large shard under 20 MB/s of writes, and times its healing.
func (b *bench) rebuild(ctx context.Context, p *client.Publisher) (any, error) {
	const rate, size = 2000, 10_000
	limit, err := b.rawRate(ctx)
	if err != nil {
		return nil, fmt.Errorf("measure the raw transport: %w", err)
	}
	// Stalls come every few seconds even without a rebuild, so a short sample would understate its p99.
	before := 4 * b.idle
	records := 0
	batch := slices.Repeat([]client.Record{{Value: make([]byte, size)}}, 90)
	for ; (records+int(rate*before.Seconds()))*size < b.mebibytes<<20; records += len(batch) {
		if _, err := p.PublishBatch(ctx, batch...); err != nil {
			return nil, fmt.Errorf("fill the stream: %w", err)
		}
	}
	shards, err := b.Await(ctx, operatedLog, local.Online)
	if err != nil {
		return nil, err
	}
	quiet, err := publishDuring(ctx, p, rate, size, idleFor(before)) // completes the fill
	if err != nil {
		return nil, err
	}
	follower := slices.DeleteFunc(b.Brokers(), func(name string) bool { return name == shards[0].Leader })[0]
	if err := b.Wipe(ctx, follower); err != nil {
		return nil, err
	}
	if _, err := b.Await(ctx, operatedLog, func(s control.ShardDocument) bool { return !local.Online(s) }); err != nil {
		return nil, err
	}
	began := time.Now()
	r, err := publishDuring(ctx, p, rate, size, func() error { return errors.Join(b.Start(ctx, follower), b.Settle(ctx, operatedLog)) })
	took, copied := time.Since(began).Seconds(), float64((records+quiet.published+r.published)*size)
	return map[string]any{
		"system": "margay", "rebuild_seconds": took, "copied_bytes": copied,
		"rebuild_mb_per_second": copied / took / 1e6, "raw_mb_per_second": limit / 1e6,
		"p99_seconds": r.p99.Seconds(), "quiet_p99_seconds": quiet.p99.Seconds(),
		"median_seconds": r.median.Seconds(), "quiet_median_seconds": quiet.median.Seconds(),
	}, err
}

// rawRate returns the bytes per second that one stream of the peers' transport carries on loopback.
func (b *bench) rawRate(ctx context.Context) (float64, error) {
	kind, err := transport.Parse(cmp.Or(b.peers, "tls"))
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l, err := transport.Listen(ctx, kind, "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	go raw.Serve(ctx, l) //nolint:errcheck // ends with ctx; a failure shows at the client
	c, err := transport.Dial(ctx, kind, l.Addr())
	if err != nil {
		return 0, err
	}
	m, err := raw.OneWay(ctx, c, 64<<10, b.idle, false)
	return float64(m.Bytes) / m.Took.Seconds(), errors.Join(err, c.Close())
}
