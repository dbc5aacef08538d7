// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"time"

	"margay.dev/bench/internal/node"
	"margay.dev/bench/internal/proc"
	"margay.dev/client"
	"margay.dev/cluster/load"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

const (
	failoverLog        = "failover"
	keySize, valueSize = 24, 128
)

func (b *bench) createLog(ctx context.Context, preset, name string, shards int) error {
	spec := control.LogSpec{Name: name, Shards: &shards, Replicas: new(3)}
	_, err := b.Control().Logs(preset).Create(ctx, control.DefaultTenant, control.DefaultNamespace, spec)
	return err
}

func (b *bench) await(ctx context.Context, logs []string, cond func(control.ShardDocument) bool) error {
	for _, log := range logs {
		if _, err := b.Await(ctx, log, cond); err != nil {
			return err
		}
	}
	return nil
}

// failover implements [load.Replicated] with a client that has default settings. The control plane
// is stopped.
type failover struct {
	*bench
	node      *node.Node
	publisher *client.Publisher
	cache     *client.Cache
}

func record(n int) client.Record {
	return client.Record{Key: []byte(load.Key(n, keySize)), Value: make([]byte, valueSize)}
}

func (b *bench) failover(ctx context.Context) (any, error) {
	preset := control.PresetStream
	if b.keys > 0 {
		preset = control.PresetCache
	}
	if err := b.createLog(ctx, preset, failoverLog, 1); err != nil {
		return nil, err
	}
	c, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	f := failover{bench: b, publisher: c.Publisher(failoverLog), cache: c.Cache(failoverLog)}
	for n := 0; n < b.keys; {
		var records []client.Record
		for ; n < b.keys && len(records) < 2000; n++ {
			records = append(records, record(n))
		}
		if _, err := f.publisher.PublishBatch(ctx, records...); err != nil {
			return nil, fmt.Errorf("fill the cache: %w", err)
		}
	}
	if f.node, err = b.stopControlPlane(ctx, failoverLog); err != nil {
		return nil, err
	}
	defer f.node.Close()
	result, err := load.Failover(ctx, f, b.kills)
	result.System = "margay"
	return result, err
}

func (f failover) Leader(ctx context.Context) (string, error) {
	for ; ; time.Sleep(pollInterval) {
		if leader, err := f.onlyLeader(ctx, f.node); leader != "" || err != nil { // also if ctx has ended
			return leader, err
		}
	}
}

// Write also reads an old key from a cache, so the time includes building the key index.
func (f failover) Write(ctx context.Context) error {
	_, err := f.publisher.Publish(ctx, record(0))
	if err == nil && f.keys > 0 {
		_, err = f.cache.Get(ctx, load.Key(f.keys/2, keySize))
	}
	return err
}

// shards measures the busiest broker of an idle cluster with many shards, then kills one broker.
// The control plane is stopped.
func (b *bench) shards(ctx context.Context) (any, error) {
	const perLog = 100
	var logs []string
	for left := b.n; left > 0; left -= perLog {
		name := fmt.Sprint("log-", len(logs))
		if err := b.createLog(ctx, control.PresetStream, name, min(left, perLog)); err != nil {
			return nil, err
		}
		logs = append(logs, name)
	}
	c, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	n, err := b.stopControlPlane(ctx, logs...)
	if err != nil {
		return nil, err
	}
	defer n.Close()
	if err := awaitServed(ctx, c, logs); err != nil { // the client learns the routes that are about to fail
		return nil, err
	}
	time.Sleep(b.idle / 2) // lets the work of creation end
	brokers := b.Processes()[:len(b.Brokers())]
	before := make([]time.Duration, len(brokers))
	for i, p := range brokers {
		before[i] = proc.CPU(p.PID)
	}
	time.Sleep(b.idle)
	var cpu time.Duration
	var rss int64
	for i, p := range brokers {
		cpu, rss = max(cpu, proc.CPU(p.PID)-before[i]), max(rss, proc.RSS(p.PID))
	}
	killed := time.Now()
	if err := b.Kill(ctx, brokers[0].Name); err != nil {
		return nil, err
	}
	err = awaitServed(ctx, c, logs)
	return map[string]any{
		"system": "margay", "idle_cpu_percent": 100 * cpu.Seconds() / b.idle.Seconds(), "rss_bytes": rss,
		"led_again_seconds": time.Since(killed).Seconds(),
	}, err
}

// create compares the CPU time of all servers for n logs with that for the first tenth of them.
func (b *bench) create(ctx context.Context) (any, error) {
	cpu := func() (sum time.Duration) {
		for _, p := range b.Processes() {
			sum += proc.CPU(p.PID)
		}
		return sum
	}
	start, created := cpu(), 0
	var used []float64
	for _, goal := range []int{b.n / 10, b.n} {
		var name string
		for ; created < goal; created++ {
			name = fmt.Sprint("log-", created)
			if err := b.createLog(ctx, control.PresetStream, name, 1); err != nil {
				return nil, err
			}
		}
		if _, err := b.Await(ctx, name, local.Online); err != nil {
			return nil, err
		}
		used = append(used, max(cpu()-start, 10*time.Millisecond).Seconds()) // at least one clock tick
	}
	return map[string]any{
		"system": "margay", "tenth_cpu_seconds": used[0], "create_cpu_seconds": used[1], "create_cpu_ratio": used[1] / used[0],
	}, nil
}

// steady times quorum publishes at a fixed rate while segments roll and retention deletes them.
func (b *bench) steady(ctx context.Context) (any, error) {
	const name, rate, size = "steady", 5000, 1024
	// A minute fills about 18 segments of 16 MiB, and other durations as many.
	segment := max(1<<20, int64(b.idle.Minutes()*(16<<20)))
	spec := control.LogSpec{Name: name, Replicas: new(3), SegmentBytes: &segment, MaxBytes: new(4 * segment)}
	if _, err := b.Control().Logs(control.PresetStream).Create(ctx, control.DefaultTenant, control.DefaultNamespace, spec); err != nil {
		return nil, err
	}
	if err := b.Settle(ctx, name); err != nil {
		return nil, err
	}
	n, err := node.New(b.Context())
	if err != nil {
		return nil, err
	}
	defer n.Close()
	r, err := n.Publish(ctx, b.transport, name, load.Spec{
		Workload: load.Latency, Rate: rate, Size: size, InFlight: rate, Duration: b.idle, Warmup: time.Second,
	})
	if err != nil {
		return nil, err
	}
	c, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	offsets, err := c.Offsets(ctx, name)
	if err != nil {
		return nil, err
	}
	r.System = "margay"
	return struct {
		*load.Result
		Deleted uint64 `json:"deleted_records"`
	}{r, offsets[0].Earliest}, nil
}
