// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// SubscribeTimeout shortens a timeout that tests should not wait for.
func SubscribeTimeout(d time.Duration) Option {
	return option(func(c *config) { c.subscribeTimeout = d })
}

// MergeAfter sets how long a consumer keeps several lanes before merging them.
func MergeAfter(d time.Duration) ConsumeOption {
	return consumeOption(func(c *consumeConfig) { c.mergeAfter = d })
}

// GetWindow is the number of Get frames that may be in flight per shard.
const GetWindow = getWindow

// QueuedGets returns the number of gets of shard 0 that wait for the window.
func QueuedGets(k *Cache) (n int) {
	g := k.reads.current.Load().getter(0, false)
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, grp := range g.queue {
		n += len(grp.keys)
	}
	return n
}

// Remembered returns the number of publishers that the client holds, and of queues and caches.
func Remembered(c *Client) (publishers, handles int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queues.prune()
	c.caches.prune()
	return len(c.publishers), len(c.queues.byName) + len(c.caches.byName)
}

// HoldOpenBatches keeps an idle publisher from sending, as a pause after a refusal does, until release is called.
func HoldOpenBatches(p *Publisher) (release func()) {
	l := p.route.Load().lanes[0]
	l.mu.Lock()
	defer l.mu.Unlock()
	line := lineOf(l)
	line.Push(&item{Value: l.begin(time.Now()), Deadline: time.Now().Add(time.Hour)})
	it, _ := line.Take(time.Now())
	line.Failed(it.Ticket, code.New(code.Overloaded, "held").Retry(time.Hour), time.Now())
	line.Withdraw(func(*flight) bool { return true })
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		line.RetryBy(time.Now())
		l.signal()
	}
}

// RefuseDuringEncoding acts as the writer of a publisher's first shard, which must have an idle stream. publish must
// queue two batches. The first is refused before the writer has encoded the second.
func RefuseDuringEncoding(p *Publisher, publish func()) error {
	l := p.route.Load().lanes[0]
	l.mu.Lock()
	s := l.health.stream
	l.mu.Unlock()
	s.writing.Lock()
	defer s.writing.Unlock()
	publish()
	l.mu.Lock()
	items := l.take(s, ownTurn, time.Now())
	l.mu.Unlock()
	if err := l.prepare(s, items[:1]); err != nil {
		return err
	}
	refusal := wire.NewError(code.New(code.PermissionDenied, "refused"))
	if err := s.parseError(items[0].Ticket, refusal.Append(nil)); err != nil {
		return err
	}
	return l.prepare(s, items[1:])
}

// HasUnknownFailure reports whether a failed publish keeps cursors from being committed automatically.
func HasUnknownFailure(p *Publisher) bool { return p.hasUnknownFailure() }

// AddAsync queues an increment with an initial TTL.
func AddAsync(ctx context.Context, k *Cache, key string, ttl time.Duration) Future {
	o := &putOptions{lives: livesInitial, ttl: ttl}
	o.derive = wire.OpAddInitialTTL
	return k.write(ctx, &Record{Key: []byte(key), Value: []byte("1"), options: o.recordOptions}, o)
}
