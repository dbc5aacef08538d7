// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"net/url"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"margay.dev/bench/peers/peer"
	"margay.dev/cluster/load"
)

// concurrentRequests bounds the streams that are being created or deleted at once.
const concurrentRequests = 16

// sharded is one stream per shard. A message goes to the stream that its key hashes to, over a
// connection to that stream's leader.
type sharded struct {
	*system
	names   []string // names of the streams, and their subjects
	leaders []string // host and port
}

func (s *system) openSharded(ctx context.Context) (load.System, error) {
	s.via = viaAsync
	if err := s.connectMain(); err != nil {
		return nil, err
	}
	x := &sharded{system: s, leaders: make([]string, s.spec.Shards)}
	for i := range s.spec.Shards {
		x.names = append(x.names, fmt.Sprint(s.place, "-", i))
	}
	if err := x.each(func(i int) error { return x.create(ctx, i) }); err != nil {
		return nil, errors.Join(err, x.Close())
	}
	return x, nil
}

// each calls f for every shard.
func (x *sharded) each(f func(i int) error) error {
	errs, slots := make([]error, len(x.names)), make(chan struct{}, concurrentRequests)
	var wg sync.WaitGroup
	for i := range x.names {
		slots <- struct{}{}
		wg.Go(func() {
			errs[i] = f(i)
			<-slots
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (x *sharded) create(ctx context.Context, i int) error {
	cfg := jetstream.StreamConfig{Name: x.names[i], Storage: jetstream.FileStorage, Replicas: x.replicas()}
	return retry(ctx, 5*time.Second, func(ctx context.Context) error {
		stream, err := x.js.CreateOrUpdateStream(ctx, cfg)
		if x.leaders[i] = x.addr.Host; err != nil || cfg.Replicas == 1 {
			return err
		}
		leader := stream.CachedInfo().Cluster.Leader
		if x.leaders[i] = loopback(leader); leader == "" {
			return fmt.Errorf("stream %s has no leader", cfg.Name)
		}
		return nil
	})
}

// Subscribe creates an unreplicated push consumer without acks for each stream, which is the
// cheapest way to receive only stored messages. All deliver to one subject.
func (x *sharded) Subscribe(ctx context.Context, sub load.Subscription) (io.Closer, error) {
	nc, err := x.connection(sub.Connection)
	if err != nil {
		return nil, err
	}
	subject := nc.NewInbox()
	c, err := x.receive(nc, subject, sub)
	if err != nil {
		return nil, err
	}
	err = x.each(func(i int) error {
		_, err := x.js.CreatePushConsumer(ctx, x.names[i], jetstream.ConsumerConfig{
			DeliverSubject: subject, DeliverPolicy: jetstream.DeliverNewPolicy, AckPolicy: jetstream.AckNonePolicy,
			MemoryStorage: true, Replicas: 1,
		})
		return err
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("push consumer: %w", err), c.Close())
	}
	return c, nil
}

func (x *sharded) Close() error {
	return x.closeAfter(func(ctx context.Context) error {
		return x.each(func(i int) error { return x.js.DeleteStream(ctx, x.names[i]) })
	})
}

// shardedPublisher has a publisher for each stream. Those with the same leader share a connection.
type shardedPublisher struct {
	names   []string
	streams []*asyncPublisher
}

// KeyedPublisher implements [load.Sharded].
func (x *sharded) KeyedPublisher(_ context.Context, _ int, done load.Done) (load.Putter, error) {
	p, pending := &shardedPublisher{names: x.names}, map[string]*peer.UnderWay{}
	for _, name := range x.names {
		pending[name] = peer.NewUnderWay(x.spec.InFlight, done)
	}
	servers := map[string]jetstream.JetStream{}
	for i, host := range x.leaders {
		if servers[host] == nil {
			js, err := x.connectTo(host, pending)
			if err != nil {
				return nil, errors.Join(err, p.Close())
			}
			servers[host] = js
		}
		p.streams = append(p.streams, &asyncPublisher{nc: servers[host].Conn(), js: servers[host], under: pending[x.names[i]]})
	}
	return p, nil
}

// connectTo connects to a server, and reports each response to the queue of its subject.
func (x *sharded) connectTo(host string, pending map[string]*peer.UnderWay) (jetstream.JetStream, error) {
	server := &system{addr: &url.URL{Scheme: x.addr.Scheme, Host: host, RawQuery: x.addr.RawQuery}}
	nc, err := server.dial(nats.ClosedHandler(func(*nats.Conn) {
		for _, u := range pending {
			u.Fail(errClosed)
		}
	}))
	if err != nil {
		return nil, err
	}
	return jetstream.New(nc,
		jetstream.WithPublishAsyncMaxPending(x.spec.InFlight),
		jetstream.WithPublishAsyncAckHandler(func(_ jetstream.JetStream, m *nats.Msg, _ *jetstream.PubAck) { pending[m.Subject].Tell(1, nil) }),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, m *nats.Msg, err error) { pending[m.Subject].Tell(1, err) }),
	)
}

func (p *shardedPublisher) Put(_ context.Context, key string, value []byte, at int64) error {
	h := fnv.New32a()
	_, _ = h.Write([]byte(key)) // never fails
	i := h.Sum32() % uint32(len(p.streams))
	return p.streams[i].publish(p.names[i], value, at)
}

func (p *shardedPublisher) Close() (err error) {
	for _, s := range p.streams {
		err = errors.Join(err, s.Close())
	}
	return err
}
