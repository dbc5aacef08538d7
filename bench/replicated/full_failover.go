// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/bench/internal/node"
	"margay.dev/bench/internal/pagecache"
	"margay.dev/client"
	"margay.dev/cluster/load"
	"margay.dev/wire/control"
)

// fillSize is the size of the values that fill a shard, here and in JetStream.
const fillSize = 16 << 10

// fullFailover implements [load.Replicated] for streams of one shard each, whose files are not in the page cache.
// The control plane is stopped.
type fullFailover struct {
	*bench
	node       *node.Node
	publishers []*client.Publisher
}

func (b *bench) fullFailover(ctx context.Context) (any, error) {
	c, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	f := fullFailover{bench: b}
	var logs []string
	for i := range b.streams {
		name := fmt.Sprint(failoverLog, "-", i)
		if err := b.createLog(ctx, control.PresetStream, name, 1); err != nil {
			return nil, err
		}
		logs = append(logs, name)
		f.publishers = append(f.publishers, c.Publisher(name))
	}
	if err := b.Settle(ctx, logs...); err != nil { // a handover would start a new segment
		return nil, err
	}
	if err := f.fill(ctx); err != nil {
		return nil, fmt.Errorf("fill the streams: %w", err)
	}
	if f.node, err = b.stopControlPlane(ctx, logs...); err != nil {
		return nil, err
	}
	defer f.node.Close()
	result, err := load.Failover(ctx, f, b.kills)
	result.System = "margay"
	return result, err
}

func (f fullFailover) fill(ctx context.Context) error {
	records := make([]client.Record, 512<<10/fillSize)
	for i := range records {
		records[i].Value = make([]byte, fillSize)
		_, _ = rand.Read(records[i].Value) // it never fails
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(6)
	for _, p := range f.publishers {
		g.Go(func() error {
			for range 2 * f.mebibytes {
				if _, err := p.PublishBatch(ctx, records...); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// Leader returns the broker that leads the most shards, once all are idle. It evicts their files.
func (f fullFailover) Leader(ctx context.Context) (string, error) {
	for ; ; time.Sleep(pollInterval) {
		leader, err := f.busiestLeader(ctx)
		if err != nil { // also if ctx has ended
			return "", err
		}
		if leader == "" {
			continue
		}
		if err := f.checkNewestSegments(); err != nil {
			return "", err
		}
		return leader, pagecache.Evict(f.dir)
	}
}

// busiestLeader returns "" unless every shard is served, and all replicas and state notes are current.
func (f fullFailover) busiestLeader(ctx context.Context) (leader string, err error) {
	var most, total float64
	for _, p := range f.Processes()[:len(f.Brokers())] {
		m, err := f.node.MetricsAt(ctx, p.HTTP)
		if err != nil || m["margay_replication_degraded_shards"]+m["margay_peers_unreachable"]+m["margay_state_note_overdue_bytes"] > 0 {
			return "", err
		}
		led := m[`margay_shards{state="open"}`]
		total += led
		if led > most {
			leader, most = p.Name, led
		}
	}
	if total < float64(f.streams) {
		return "", nil
	}
	return leader, nil
}

// checkNewestSegments fails if a shard has started a new segment, which would make its failover look fast.
func (f fullFailover) checkNewestSegments() error {
	dirs, _ := filepath.Glob(filepath.Join(f.dir, "*", "shards", "*", "0")) // the patterns are valid
	full := 0
	for _, dir := range dirs {
		segments, _ := filepath.Glob(filepath.Join(dir, "*.seg"))
		if len(segments) == 0 {
			continue
		}
		if info, err := os.Stat(segments[len(segments)-1]); err == nil && info.Size() >= int64(f.mebibytes)<<20 {
			full++
		}
	}
	if want := 3 * f.streams; f.mebibytes > 0 && full < want {
		return fmt.Errorf("only %d of %d copies have %d MiB in their newest segment", full, want, f.mebibytes)
	}
	return nil
}

// Write returns when every shard has acknowledged a record.
func (f fullFailover) Write(ctx context.Context) error {
	var g errgroup.Group
	for _, p := range f.publishers {
		g.Go(func() error {
			_, err := p.Publish(ctx, record(0))
			return err
		})
	}
	return g.Wait()
}
