// SPDX-License-Identifier: Apache-2.0

package margay

import (
	"context"
	"fmt"

	"margay.dev/client"
	"margay.dev/cluster/load"
	"margay.dev/router/hash"
)

// turn is how many consecutive messages go to one shard if a publisher has several. Switching after
// every message would split batches.
const turn = 32

// publisher publishes over its own client or a shared one.
type publisher struct {
	results // a lane for each shard that is this publisher's

	p     *client.Publisher
	hash  hashFunc
	wait  bool // for each response
	count int
	key   []byte // reused by Put

	dedupID func(n int) string // id of the n-th record; nil for none
}

// Publisher connects publisher i, which gets shard i mod shards. If there are fewer publishers than
// shards, it also gets the later shards in steps of the number of publishers.
func (s *System) Publisher(ctx context.Context, i int, done load.Done) (load.Publisher, error) {
	p, err := s.shardPublisher(ctx, i, done)
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (s *System) shardPublisher(ctx context.Context, i int, done load.Done) (*publisher, error) {
	p, err := s.newPublisher(ctx, i, done)
	if err != nil {
		return nil, err
	}
	for shard := i % s.shards; shard < s.shards; shard += max(1, s.cfg.Publishers) {
		var key []byte
		if s.shards > 1 {
			key = s.keyOf(shard)
		}
		p.open(key, p.wait)
	}
	return p, nil
}

// KeyedPublisher connects publisher i, which sends each message to the shard of its key.
func (s *System) KeyedPublisher(ctx context.Context, i int, done load.Done) (load.Putter, error) {
	p, err := s.newPublisher(ctx, i, done)
	if err != nil {
		return nil, err
	}
	for range s.shards {
		p.open(nil, p.wait)
	}
	return p, nil
}

func (s *System) newPublisher(ctx context.Context, i int, done load.Done) (*publisher, error) {
	c, release, err := s.publisherClient(ctx, i)
	if err != nil {
		return nil, err
	}
	return &publisher{done: done, release: release, p: c.Publisher(s.name), hash: s.hash, wait: s.cfg.OneAtATime}, nil
}

// publisherClient returns publisher i's client. release closes it, unless others share it.
func (s *System) publisherClient(ctx context.Context, i int) (c *client.Client, release func(), err error) {
	if s.cfg.Connections == 0 {
		c, err = s.connect(ctx)
		return c, c.Close, err
	}
	c, err = s.sharedClient(ctx, connection{publishing: true, number: i % s.cfg.Connections})
	return c, func() {}, err
}

// hashFunc returns the shard of a key.
type hashFunc func(key []byte, shards int) uint32

func hashOf(murmur2 bool) hashFunc {
	if murmur2 {
		return hash.Murmur2Shard
	}
	return hash.Shard
}

// keyOf finds a key that maps to the shard.
func (s *System) keyOf(shard int) []byte {
	for n := 0; ; n++ {
		if key := fmt.Appendf(nil, "%d", n); s.hash(key, s.shards) == uint32(shard) {
			return key
		}
	}
}

func (p *publisher) Publish(ctx context.Context, msg []byte, at int64) error {
	l := p.lanes[p.count/turn%len(p.lanes)]
	p.count++
	rec := client.Record{ShardKey: l.key, Value: msg}
	if p.dedupID != nil {
		rec.DedupID = p.dedupID(p.count)
	}
	p.send(ctx, l, rec, at)
	return nil
}

func (p *publisher) Put(ctx context.Context, key string, value []byte, at int64) error {
	p.key = append(p.key[:0], key...)
	p.send(ctx, p.lanes[p.hash(p.key, len(p.lanes))], client.Record{Key: p.key, Value: value}, at)
	return nil
}

func (p *publisher) send(ctx context.Context, l *lane, rec client.Record, at int64) {
	if p.wait {
		_, err := p.p.Publish(ctx, rec)
		p.done(at, 1, err)
		return
	}
	l.add(p.p.PublishAsync(ctx, rec), at)
}
