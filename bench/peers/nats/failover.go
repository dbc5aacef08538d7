// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"margay.dev/cluster/load"
)

const keySize, valueSize = 24, 128

// failover implements [load.Replicated] for a stream or a bucket.
type failover struct {
	*cluster
	keys           int
	stream, prefix string
	js             jetstream.JetStream
	bucket         jetstream.KeyValue // nil for a stream
}

// measureFailover starts a cluster, kills its leaders and prints the times as JSON.
func measureFailover(args []string) error {
	f := &failover{stream: "failover", prefix: "failover."}
	fs := flag.NewFlagSet("nats failover", flag.ExitOnError)
	dir := fs.String("dir", "", "a new data directory (required)")
	kills := fs.Int("kills", 20, "leaders to kill")
	fs.IntVar(&f.keys, "keys", 0, "use a bucket with this many keys instead of a stream")
	if fs.Parse(args) != nil || *dir == "" {
		return errors.New("-dir is required")
	}
	return killLeaders(*dir, *kills, func(ctx context.Context, c *cluster, js jetstream.JetStream) (load.Replicated, error) {
		f.cluster, f.js = c, js
		return f, f.create(ctx)
	})
}

// killLeaders starts a cluster in dir, measures the failovers of the logs that prepare creates, and
// prints the result.
func killLeaders(dir string, kills int, prepare func(context.Context, *cluster, jetstream.JetStream) (load.Replicated, error)) (err error) {
	ctx := context.Background()
	c, err := startCluster(ctx, dir, modeDefault)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	js, err := connect(c.names()[0])
	if err != nil {
		return err
	}
	version := js.Conn().ConnectedServerVersion()
	logs, err := prepare(ctx, c, js)
	if err != nil {
		return err
	}
	result, err := load.Failover(ctx, logs, kills)
	if err != nil {
		return err
	}
	result.System = "nats-server " + version
	return json.NewEncoder(os.Stdout).Encode(result)
}

func (f *failover) create(ctx context.Context) (err error) {
	if f.keys == 0 {
		_, err = f.js.CreateStream(ctx, jetstream.StreamConfig{Name: f.stream, Subjects: []string{f.prefix + ">"}, Replicas: replicas})
		return err
	}
	if f.bucket, err = f.js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: f.stream, Replicas: replicas}); err != nil {
		return err
	}
	f.stream, f.prefix = "KV_"+f.stream, "$KV."+f.prefix
	for n := 0; n < f.keys; {
		var pending []jetstream.PubAckFuture
		for ; n < f.keys && len(pending) < 2000; n++ {
			future, err := f.js.PublishAsync(f.prefix+load.Key(n, keySize), make([]byte, valueSize))
			if err != nil {
				return err
			}
			pending = append(pending, future)
		}
		if err := awaitAcks(pending); err != nil {
			return fmt.Errorf("fill the bucket: %w", err)
		}
	}
	return nil
}

func awaitAcks(pending []jetstream.PubAckFuture) error {
	late := time.After(time.Minute)
	for _, future := range pending {
		select {
		case <-future.Ok():
		case err := <-future.Err():
			return err
		case <-late:
			return errors.New("no acknowledgement within a minute")
		}
	}
	return nil
}

// currentCluster returns a stream's servers, or an error unless it has a leader and all replicas are current.
func currentCluster(ctx context.Context, js jetstream.JetStream, name string) (*jetstream.ClusterInfo, error) {
	stream, err := js.Stream(ctx, name)
	if err != nil {
		return nil, err
	}
	info := stream.CachedInfo().Cluster
	if info.Leader == "" || len(info.Replicas) != replicas-1 ||
		slices.ContainsFunc(info.Replicas, func(p *jetstream.PeerInfo) bool { return !p.Current }) {
		return nil, errors.New("the replicas are not current")
	}
	return info, nil
}

// Leader also moves the client to a follower, so that reconnecting is not part of the time.
func (f *failover) Leader(ctx context.Context) (leader string, err error) {
	err = retry(ctx, time.Second, func(ctx context.Context) error {
		info, err := currentCluster(ctx, f.js, f.stream)
		if err != nil {
			return err
		}
		js, err := connect(info.Replicas[0].Name)
		if err != nil {
			return err
		}
		f.js.Conn().Close()
		f.js, leader = js, info.Leader
		if f.keys > 0 {
			f.bucket, err = js.KeyValue(ctx, "failover")
		}
		return err
	})
	return leader, err
}

func (f *failover) Write(ctx context.Context) error {
	return retry(ctx, 100*time.Millisecond, func(ctx context.Context) error {
		_, err := f.js.Publish(ctx, f.prefix+load.Key(0, keySize), make([]byte, valueSize))
		if err == nil && f.keys > 0 {
			_, err = f.bucket.Get(ctx, load.Key(f.keys/2, keySize))
		}
		return err
	})
}
