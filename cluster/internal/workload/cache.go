// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"margay.dev/client"
	"margay.dev/cluster/internal/history"
	"margay.dev/cluster/internal/history/cache"
)

// cacheKeyLife is the number of operations after which clients move to new keys. It bounds the
// search for each key's order.
const cacheKeyLife = 4000

// Cache is a set of clients that contend for a few keys of a cache with one shard, and a watch.
type Cache struct {
	*clients
	history cache.Recorder
	begun   atomic.Int64
	watch   watchLog
}

// StartCache starts a watch and n clients. The context bounds only the start.
func StartCache(ctx context.Context, cfg Config, n int) (*Cache, error) {
	w, err := cfg.Connect().Cache(cfg.Log).Watch(ctx, client.WithSnapshot())
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", cfg.Log, err)
	}
	c := &Cache{clients: newClients(cfg)}
	c.watch.history = c.history.Watch("watch", anyKey)
	c.watch.apply(client.Change{Kind: client.Reset})
	c.readers.Go(func() {
		defer w.Close()
		for change, err := range w.Changes(c.ctx) {
			if err != nil {
				c.violate("S10 the watch ended: %w", err)
				return
			}
			c.watch.apply(change)
		}
	})
	for i := range n {
		k, rng, seen := cfg.Connect().Cache(cfg.Log), c.newRand(), map[string]uint64{}
		c.repeat(func() {
			a := c.draw(rng, seen)
			a.Client = fmt.Sprint("client ", i)
			c.perform(k, a, seen)
		})
	}
	return c, nil
}

func anyKey(string) bool { return true }

// draw returns a random operation. seen holds the versions that its client last saw.
func (c *Cache) draw(rng *rand.Rand, seen map[string]uint64) cache.Attempt {
	n := c.begun.Add(1)
	key, counter := fmt.Sprintf("%c%d", 'a'+rng.IntN(4), n/cacheKeyLife), fmt.Sprint("n", n/cacheKeyLife)
	switch rng.IntN(6) {
	case 0:
		return cache.Attempt{Op: cache.Put, Key: key, Value: fmt.Sprint("v", n)}
	case 1:
		return cache.Attempt{Op: cache.Put, Key: key, Value: fmt.Sprint("v", n), If: new(seen[key])}
	case 2:
		return cache.Attempt{Op: cache.Delete, Key: key}
	case 3:
		return cache.Attempt{Op: cache.Add, Key: counter, Delta: 1 + rng.Int64N(5), KeepTTL: true}
	}
	if rng.IntN(3) == 0 {
		key = counter
	}
	return cache.Attempt{Op: cache.Get, Key: key}
}

func (c *Cache) perform(k *client.Cache, a cache.Attempt, seen map[string]uint64) {
	began, id := c.starting(), c.history.Begin(a)
	r, err := send(c.ctx, k, a)
	if have, _, conflict := client.CurrentVersion(err); conflict {
		c.ended(began, nil) // a correct response
		r.Outcome, r.Have, seen[a.Key] = history.Refused, &have, have
	} else if r.Outcome = c.ended(began, err); err == nil {
		seen[a.Key] = r.Version
	}
	c.history.End(id, r)
}

// send performs a put, delete, add or get. It leaves the answer's outcome to the caller.
func send(ctx context.Context, k *client.Cache, a cache.Attempt) (r cache.Answer, err error) {
	switch a.Op {
	case cache.Put:
		var opts []client.PutOption
		if a.If != nil && *a.If == 0 {
			opts = append(opts, client.IfAbsent())
		} else if a.If != nil {
			opts = append(opts, client.IfVersion(*a.If))
		}
		r.Version, err = k.Put(ctx, a.Key, []byte(a.Value), opts...)
	case cache.Delete:
		r.Version, err = k.Delete(ctx, a.Key)
	case cache.Add:
		r.Sum, r.Version, err = k.Add(ctx, a.Key, a.Delta)
	default:
		var e client.Entry
		if e, err = k.Get(ctx, a.Key); errors.Is(err, client.ErrNotFound) {
			return r, nil
		}
		r.Version, r.Got = e.Version, string(e.Value)
	}
	return r, err
}

// Counts returns the number of acknowledged operations of each kind.
func (c *Cache) Counts() map[cache.Op]int { return c.history.Counts() }

// Check implements [Workload].
func (c *Cache) Check(ctx context.Context) []error {
	return finish(ctx, c.clients, c.audit, c.history.Check)
}

func (c *Cache) audit(ctx context.Context) error {
	conn := c.Connect()
	// Once the watch has seen this last write, it must have seen all earlier ones.
	last := cache.Attempt{Client: "audit", Op: cache.Put, Key: "end", Value: "end"}
	id := c.history.Begin(last)
	r, err := send(ctx, conn.Cache(c.Log), last)
	if err != nil {
		return err
	}
	r.Outcome = history.Acked
	c.history.End(id, r)
	if err := c.await(ctx, "the watch to reach the end", func() bool { return c.watch.has(last.Key) }); err != nil {
		return err
	}
	store := cache.Store{AsOf: r.Version, Match: anyKey}
	for e, err := range conn.Cache(c.Log).List(ctx) {
		if err != nil {
			return err
		}
		store.Entries = append(store.Entries, valueOf(e))
	}
	c.history.Store(store)
	c.watch.history.Upto(0, store.AsOf)
	return nil
}

func valueOf(e client.Entry) cache.Change {
	return cache.Change{Version: e.Version, Key: e.Key, Kind: cache.Value, Value: string(e.Value)}
}

// watchLog records the changes that a watch receives.
type watchLog struct {
	history *cache.Watcher

	mu         sync.Mutex
	inSnapshot bool
	keys       map[string]bool // seen since the last reset
}

func (m *watchLog) has(key string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.keys[key] && !m.inSnapshot
}

func (m *watchLog) apply(ch client.Change) {
	m.mu.Lock()
	defer m.mu.Unlock()
	x := valueOf(ch.Entry)
	switch ch.Kind {
	case client.SnapshotComplete:
		m.inSnapshot = false
		m.history.Complete(0)
		return
	case client.Reset:
		m.inSnapshot, m.keys = true, map[string]bool{}
		m.history.Begin(0, true, nil)
		return
	case client.Put:
		m.keys[x.Key] = true
	case client.Deleted:
		x.Kind = cache.Deleted
	case client.Expired:
		x.Kind = cache.Expired
	}
	if m.inSnapshot {
		m.history.Entry(x)
	} else {
		m.history.Change(x)
	}
}
