// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"sync"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

const (
	// brokerWait limits each step of connecting, and a silence. A broker that exceeds it is not asked
	// again, so that the others can still respond within the REST request's time.
	brokerWait = 1500 * time.Millisecond
	// onlyBrokerWait replaces brokerWait if there are no others. It is below the CLI's default
	// timeout, so that the error still names the broker.
	onlyBrokerWait = 4 * time.Second
	// leaderRetry is the pause before a refused request is repeated.
	leaderRetry = 50 * time.Millisecond
)

// Router sends requests to the leaders of shards, for the duration of one request of a user. It remembers
// routes and failed connections. It is safe for concurrent use.
type Router struct {
	Seeds      []string // addresses of the brokers that Lookup asks, in this order
	Token      string
	Dial       func(ctx context.Context, address string) (session.Conn, error)
	RetryUntil time.Time // refused requests are repeated until this time

	links Memo[string, *Conn]         // connections, by the broker's address
	logs  Memo[string, *wire.LogInfo] // routes, by the log's full name
}

// Close ends the connections. It must not run concurrently with other methods.
func (b *Router) Close() {
	for _, link := range b.links.results {
		if n, err := link.get(); err == nil {
			n.Close()
		}
	}
}

func (b *Router) patience() time.Duration {
	if len(b.Seeds) == 1 {
		return onlyBrokerWait
	}
	return brokerWait
}

// Conn returns the connection to an address, which it opens at most once.
func (b *Router) Conn(ctx context.Context, address string) (*Conn, error) {
	n, err := b.links.Get(address, func() (*Conn, error) {
		ctx, cancel := wait.WithStallTimeout(ctx, b.patience())
		defer cancel()
		conn, err := b.Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		wait.Progress(ctx)
		return Open(ctx, conn, "margay-controlplane", Features, b.Token)
	})
	if err == nil {
		err = n.Session.Err()
	}
	if err != nil {
		return nil, code.New(code.Unavailable, "connect to broker %s: %s", address, code.From(err).Message)
	}
	return n, nil
}

// ask sends one request. Only a write can have an unknown outcome.
func (b *Router) ask(ctx context.Context, n *Conn, request, response wire.Frame) error {
	if request.Type() == wire.TypePublish {
		return n.Control.Call(ctx, request, response)
	}
	ctx, cancel := wait.WithStallTimeout(ctx, b.patience())
	defer cancel()
	err := n.Control.callWithProgress(ctx, request, response)
	if errors.Is(err, code.OutcomeUnknown) {
		_ = n.Session.Close(code.Timeout, "no response in time") // it is of no further use either way
		return code.New(code.Unavailable, "broker %s did not respond in time", n.Session.RemoteAddr())
	}
	return err
}

func refused(err error) bool { return err != nil && code.From(err).Class == code.ClassRefused }

// Lookup finds a log through the first broker that can tell.
func (b *Router) Lookup(ctx context.Context, name string) (*wire.LogInfo, error) {
	return b.logs.Get(name, func() (*wire.LogInfo, error) {
		for {
			var err error = code.New(code.Unavailable, "no broker is registered")
			for _, seed := range b.Seeds {
				var n *Conn
				var info wire.LogInfo
				n, err = b.Conn(ctx, seed)
				if err == nil {
					err = b.ask(ctx, n, &wire.Lookup{Name: name}, &info)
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

func (b *Router) mayRetry(ctx context.Context) bool {
	return time.Now().Before(b.RetryUntil) && wait.Sleep(ctx, leaderRetry)
}

// AtLeader runs do with the connection to a shard's leader. After a refusal it finds the leader again.
func (b *Router) AtLeader(ctx context.Context, name string, shard uint32, do func(*Conn) error) error {
	for {
		info, err := b.Lookup(ctx, name)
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

func (b *Router) linkLeader(ctx context.Context, info *wire.LogInfo, name string, shard uint32) (*Conn, error) {
	if int(shard) >= len(info.Shards) || info.Shards[shard].Address == "" {
		return nil, code.New(code.Unavailable, "shard %d of %s has no leader", shard, name)
	}
	return b.Conn(ctx, info.Shards[shard].Address)
}

// Call sends a request to a shard's leader, as [Router.AtLeader] does.
func (b *Router) Call(ctx context.Context, name string, shard uint32, request, response wire.Frame) error {
	return b.AtLeader(ctx, name, shard, func(n *Conn) error { return b.ask(ctx, n, request, response) })
}

// Memo computes one result per key. Its zero value is empty, and it is safe for concurrent use.
type Memo[K comparable, V any] struct {
	mu      sync.Mutex
	results map[K]*result[V]
}

type result[V any] struct {
	get  func() (V, error) // computes once, and repeats the result or the panic
	done chan struct{}     // closed when the first call of get has ended
}

// Get returns a key's result. Concurrent callers share one call of compute.
func (m *Memo[K, V]) Get(key K, compute func() (V, error)) (V, error) {
	r, isNew := m.resultOf(key, compute)
	if isNew {
		defer close(r.done)
	} else {
		<-r.done // compute does I/O, and a wait on the mutex in get would stop a test's virtual time
	}
	return r.get()
}

func (m *Memo[K, V]) resultOf(key K, compute func() (V, error)) (r *result[V], isNew bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.results[key]; r != nil {
		return r, false
	}
	if m.results == nil {
		m.results = map[K]*result[V]{}
	}
	r = &result[V]{get: sync.OnceValues(compute), done: make(chan struct{})}
	m.results[key] = r
	return r, true
}

func (m *Memo[K, V]) forget(key K) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.results, key)
}
