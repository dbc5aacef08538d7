// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"sync"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

const (
	// brokerWait limits an operator's connection attempt or read. A broker that exceeds it is not asked
	// again, so that the others can still respond within the REST request's time.
	brokerWait = 1500 * time.Millisecond
	// leaderWait is how long after its start an operator repeats the requests that brokers refuse.
	leaderWait  = time.Second
	leaderRetry = 50 * time.Millisecond
)

// brokers sends an [Operator]'s requests to the leaders of shards. It is safe for concurrent use.
type brokers struct {
	seeds      []string
	token      string
	dial       func(ctx context.Context, address string) (session.Conn, error)
	retryUntil time.Time

	links memo[string, *native]       // by address
	logs  memo[string, *wire.LogInfo] // by full name
}

// memo computes one result per key. Its zero value is empty, and it is safe for concurrent use.
type memo[K comparable, V any] struct {
	mu      sync.Mutex
	results map[K]func() (V, error)
}

func (m *memo[K, V]) get(key K, compute func() (V, error)) (V, error) {
	m.mu.Lock()
	if m.results == nil {
		m.results = map[K]func() (V, error){}
	}
	result := m.results[key]
	if result == nil {
		result = sync.OnceValues(compute)
		m.results[key] = result
	}
	m.mu.Unlock()
	return result()
}

func (m *memo[K, V]) forget(key K) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.results, key)
}

// close must not run concurrently with other methods.
func (b *brokers) close() {
	for _, link := range b.links.results {
		if n, err := link(); err == nil {
			n.close()
		}
	}
}

func (b *brokers) link(ctx context.Context, address string) (*native, error) {
	n, err := b.links.get(address, func() (*native, error) {
		ctx, cancel := context.WithTimeout(ctx, brokerWait)
		defer cancel()
		conn, err := b.dial(ctx, address)
		if err != nil {
			return nil, err
		}
		n, err := greet(ctx, conn, "margay-controlplane", features)
		if err != nil {
			return nil, err
		}
		if err := n.control.call(ctx, &wire.Auth{Token: b.token}, &wire.AuthOk{}); err != nil {
			n.close()
			return nil, err
		}
		return n, nil
	})
	if err == nil {
		err = n.conn.Err()
	}
	if err != nil {
		return nil, code.New(code.Unavailable, "connect to broker %s: %s", address, code.From(err).Message)
	}
	return n, nil
}

// ask sends one request. Only a write can have an unknown outcome.
func ask(ctx context.Context, n *native, request, response wire.Frame) error {
	if request.Type() == wire.TypePublish {
		return n.control.call(ctx, request, response)
	}
	ctx, cancel := context.WithTimeout(ctx, brokerWait)
	defer cancel()
	err := n.control.call(ctx, request, response)
	if errors.Is(err, code.OutcomeUnknown) {
		_ = n.conn.Close(code.Timeout, "no response in time") // it is of no further use either way
		return code.New(code.Unavailable, "broker %s did not respond in time", n.conn.RemoteAddr())
	}
	return err
}

func refused(err error) bool { return err != nil && code.From(err).Class == code.ClassRefused }

// lookup finds a log through the first broker that can tell.
func (b *brokers) lookup(ctx context.Context, name string) (*wire.LogInfo, error) {
	return b.logs.get(name, func() (*wire.LogInfo, error) {
		for {
			var err error = code.New(code.Unavailable, "no broker is registered")
			for _, seed := range b.seeds {
				var n *native
				var info wire.LogInfo
				n, err = b.link(ctx, seed)
				if err == nil {
					err = ask(ctx, n, &wire.Lookup{Name: name}, &info)
				}
				if !refused(err) {
					return &info, err
				}
			}
			if !b.mayRetry(ctx) {
				return nil, err
			}
		}
	})
}

func (b *brokers) mayRetry(ctx context.Context) bool {
	return time.Now().Before(b.retryUntil) && pause(ctx, leaderRetry)
}

// atLeader runs do with the connection to a shard's leader. After a refusal it finds the leader again.
func (b *brokers) atLeader(ctx context.Context, name string, shard uint32, do func(*native) error) error {
	for {
		info, err := b.lookup(ctx, name)
		if err != nil {
			return err
		}
		n, err := b.linkLeader(ctx, info, name, shard)
		if err == nil {
			err = do(n)
		}
		if !refused(err) { // a write of unknown outcome must not be repeated
			return err
		}
		if !b.mayRetry(ctx) {
			return err
		}
		b.logs.forget(name)
	}
}

func (b *brokers) linkLeader(ctx context.Context, info *wire.LogInfo, name string, shard uint32) (*native, error) {
	if int(shard) >= len(info.Shards) || info.Shards[shard].Address == "" {
		return nil, code.New(code.Unavailable, "shard %d of %s has no leader", shard, name)
	}
	return b.link(ctx, info.Shards[shard].Address)
}

func (b *brokers) call(ctx context.Context, name string, shard uint32, request, response wire.Frame) error {
	return b.atLeader(ctx, name, shard, func(n *native) error { return ask(ctx, n, request, response) })
}
