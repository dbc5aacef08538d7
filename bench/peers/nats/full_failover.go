// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"margay.dev/bench/internal/pagecache"
	"margay.dev/cluster/load"
)

// fillSize is the size of the values that fill a stream, here and in Margay.
const fillSize = 16 << 10

// fullFailover implements [load.Replicated] for several streams, whose files are not in the page cache.
type fullFailover struct {
	*cluster
	dir     string
	streams []string // each is also its stream's subject
	js      jetstream.JetStream
}

// measureFullFailover is like measureFailover for several streams that hold data.
func measureFullFailover(args []string) error {
	f := &fullFailover{}
	fs := flag.NewFlagSet("nats full-failover", flag.ExitOnError)
	fs.StringVar(&f.dir, "dir", "", "a new data directory (required)")
	kills := fs.Int("kills", 5, "leaders to kill")
	streams := fs.Int("streams", 24, "number of streams")
	mebibytes := fs.Int("mib", 200, "size of each stream in MiB")
	if fs.Parse(args) != nil || f.dir == "" || *streams < 1 {
		return errors.New("-dir is required, and -streams must be at least 1")
	}
	return killLeaders(f.dir, *kills, func(ctx context.Context, c *cluster, js jetstream.JetStream) (load.Replicated, error) {
		f.cluster, f.js = c, js
		for i := range *streams {
			name := fmt.Sprint("failover-", i)
			if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: replicas}); err != nil {
				return nil, err
			}
			f.streams = append(f.streams, name)
		}
		if err := f.fill(*mebibytes); err != nil {
			return nil, fmt.Errorf("fill the streams: %w", err)
		}
		return f, nil
	})
}

// fill publishes in rounds, each of which adds 256 KiB to every stream.
func (f *fullFailover) fill(mebibytes int) error {
	const round = 256 << 10
	data := make([]byte, round)
	_, _ = rand.Read(data) // it never fails
	for range mebibytes << 20 / round {
		var pending []jetstream.PubAckFuture
		for _, stream := range f.streams {
			for value := range slices.Chunk(data, fillSize) {
				future, err := f.js.PublishAsync(stream, value)
				if err != nil {
					return err
				}
				pending = append(pending, future)
			}
		}
		if err := awaitAcks(pending); err != nil {
			return err
		}
	}
	return nil
}

// Leader returns the server that leads the most streams. It moves the client to another one, and evicts the files.
func (f *fullFailover) Leader(ctx context.Context) (leader string, err error) {
	led := map[string]int{}
	for _, stream := range f.streams {
		err := retry(ctx, time.Second, func(ctx context.Context) error {
			info, err := currentCluster(ctx, f.js, stream)
			if err == nil {
				led[info.Leader]++
			}
			return err
		})
		if err != nil {
			return "", err
		}
	}
	names := f.names()
	slices.SortFunc(names, func(a, b string) int { return led[b] - led[a] })
	js, err := connect(names[1])
	if err != nil {
		return "", err
	}
	f.js.Conn().Close()
	f.js = js
	return names[0], pagecache.Evict(f.dir)
}

// Write returns when every stream has acknowledged a message.
func (f *fullFailover) Write(ctx context.Context) error {
	errs := make([]error, len(f.streams))
	var wg sync.WaitGroup
	for i, stream := range f.streams {
		wg.Go(func() {
			errs[i] = retry(ctx, 100*time.Millisecond, func(ctx context.Context) error {
				_, err := f.js.Publish(ctx, stream, make([]byte, valueSize))
				return err
			})
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}
