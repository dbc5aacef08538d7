// SPDX-License-Identifier: Apache-2.0

package margay

import (
	"context"
	"errors"

	"margay.dev/client"
	"margay.dev/cluster/load"
	"margay.dev/router/hash"
	"margay.dev/wire/control"
)

// Cache is a cache under load.
type Cache struct {
	*System
	spec *load.Spec
}

var _ load.KV = (*Cache)(nil)

// OpenCache creates or opens the cache.
func OpenCache(ctx context.Context, cfg Config, spec *load.Spec) (*Cache, error) {
	if spec.Condition != "" {
		cfg.Connections = spec.Connections
	}
	s, err := open(ctx, cfg, control.PresetCache)
	if err != nil {
		return nil, err
	}
	return &Cache{s, spec}, nil
}

// putter puts from one goroutine, with as many puts in flight as the window allows.
type putter struct {
	results // a lane for each shard

	k       *client.Cache
	options []client.PutOption
	wait    bool                                 // for each response
	update  func(key string, value []byte) error // nil unless the puts are conditional
}

// Putter connects.
func (s *Cache) Putter(ctx context.Context, i int, done load.Done) (load.Putter, error) {
	c, release, err := s.publisherClient(ctx, i)
	if err != nil {
		return nil, err
	}
	p := &putter{done: done, release: release, k: c.Cache(s.name), wait: s.cfg.OneAtATime}
	if s.cfg.TTL > 0 {
		p.options = append(p.options, client.TTL(s.cfg.TTL))
	}
	if s.spec.Condition != "" {
		p.update = s.spec.Condition.Updater(i, s.spec.KeySize, p.putIf)
	}
	for range s.shards {
		p.open(nil, p.wait)
	}
	return p, nil
}

// putIf is a [load.Update]. It ends on a response, its timeout or the client's Close.
func (p *putter) putIf(key string, value []byte, version uint64) (uint64, error) {
	next, err := p.k.Put(context.Background(), key, value, client.IfVersion(version))
	if errors.Is(err, client.ErrConflict) {
		return 0, nil
	}
	return next, err
}

func (p *putter) Put(ctx context.Context, key string, value []byte, at int64) error {
	if p.update != nil {
		p.done(at, 1, p.update(key, value))
		return nil
	}
	if p.wait {
		_, err := p.k.Put(ctx, key, value, p.options...)
		p.done(at, 1, err)
		return nil
	}
	l := p.lanes[0]
	if n := len(p.lanes); n > 1 {
		l = p.lanes[hash.Shard([]byte(key), n)]
	}
	l.add(p.k.PutAsync(ctx, key, value, p.options...), at)
	return nil
}

// Getter connects. It uses a goroutine for each get in flight, as an application would. Concurrent
// gets are sent together.
func (s *Cache) Getter(ctx context.Context, i int, done load.Done) (load.Getter, error) {
	c, release, err := s.publisherClient(ctx, i)
	if err != nil {
		return nil, err
	}
	k := c.Cache(s.name)
	return load.NewCalls(s.spec.InFlight, done, release, func(key string, _ []byte) error {
		// Get ends on a response, its timeout or the client's Close.
		e, err := k.Get(context.Background(), key)
		if err == nil && len(e.Value) != s.spec.Size {
			err = load.ValueError(key, len(e.Value), s.spec.Size)
		}
		return err
	}), nil
}
