// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"margay.dev/client"
	"margay.dev/wire/code"
)

const (
	// idleLife is how long an unused client stays connected.
	idleLife = 2 * time.Minute
	// maxConnecting is the number of API keys, and separately of tokens, that are verified concurrently.
	maxConnecting = 64
	// maxUsers and maxLogs keep a client within a connection's lanes, and bound the handles that it
	// caches by name. Beyond them, the credential gets a new client.
	maxUsers = 2048
	maxLogs  = 256
	// grantsLife is the age after which a denied request replaces its client, so that an API key
	// picks up grants that were added since the exchange.
	grantsLife = 5 * time.Second
)

// pool shares one client among the requests with the same credential. A credential is pooled only
// after a broker has accepted it, so invalid ones cannot evict valid ones. The pool caches no
// authorization: brokers check every operation, and end the connections of a revoked credential.
type pool struct {
	cfg   Config
	trust *tls.Config
	seeds seeds
	// Keys wait for the control plane. If it hangs, they must not hold up tokens, which need only a broker.
	connectingKeys, connectingTokens *semaphore.Weighted
	flights                          singleflight.Group
	closing                          sync.WaitGroup

	mu      sync.Mutex
	current map[string]*session   // by the credential's hash
	open    map[*session]struct{} // also has retired sessions that are in use; nil after close
}

// session is a pooled client.
type session struct {
	client  *client.Client
	pool    *pool
	key     string
	created time.Time
	bodies  *semaphore.Weighted // this credential's share of Config.BodyMemory
	waits   waits

	// Guarded by pool.mu.
	users      int
	lastUsed   time.Time
	idle       *time.Timer
	publishers map[string]*client.Publisher // has an entry, possibly nil, for each log used
	externals  map[string]*client.External
}

func newPool(cfg Config, trust *tls.Config) *pool {
	return &pool{
		cfg: cfg, trust: trust, seeds: seeds{cfg: cfg, trust: trust},
		connectingKeys: semaphore.NewWeighted(maxConnecting), connectingTokens: semaphore.NewWeighted(maxConnecting),
		current: map[string]*session{}, open: map[*session]struct{}{},
	}
}

// acquire returns the credential's session, which the caller must release. Concurrent callers share
// one connection attempt, so ctx must not belong to a single request. With partial, it returns a
// separate session, whose reads leave out unavailable shards.
func (p *pool) acquire(ctx context.Context, credential string, partial bool) (*session, error) {
	sum := sha256.Sum256([]byte(credential))
	key := string(sum[:])
	if partial {
		key += " partial"
	}
	for {
		s := p.find(key)
		if s != nil {
			return s, nil
		}
		_, err, _ := p.flights.Do(key, func() (_ any, err error) {
			if s = p.find(key); s == nil {
				s, err = p.create(ctx, key, credential, partial)
			}
			return nil, err
		})
		if s != nil || err != nil {
			return s, err
		}
	}
}

func (p *pool) find(key string) *session {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.current[key]
	if s != nil {
		if s.users++; s.users >= maxUsers {
			s.retire()
		}
	}
	return s
}

func (p *pool) create(ctx context.Context, key, credential string, partial bool) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, client.DefaultConnectTimeout)
	defer cancel()
	connecting := p.connectingTokens
	if isAPIKey(credential) {
		connecting = p.connectingKeys
	}
	if connecting.Acquire(ctx, 1) != nil {
		return nil, code.New(code.Overloaded, "too many credentials await verification").Retry(time.Second)
	}
	defer connecting.Release(1)
	c, err := p.connect(ctx, credential, partial)
	if err != nil {
		return nil, err
	}
	s := &session{
		client: c, pool: p, key: key, created: time.Now(), users: 1,
		bodies:     semaphore.NewWeighted(max(p.cfg.BodyMemory/4, maxBody)),
		publishers: map[string]*client.Publisher{}, externals: map[string]*client.External{},
	}
	if err := p.add(s); err != nil {
		c.Close()
		return nil, err
	}
	return s, nil
}

func (p *pool) add(s *session) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open == nil {
		return shuttingDown()
	}
	if len(p.open) >= p.cfg.MaxClients {
		var oldest *session
		for o := range p.open {
			if o.users == 0 && (oldest == nil || o.lastUsed.Before(oldest.lastUsed)) {
				oldest = o
			}
		}
		if oldest == nil {
			return code.New(code.TooMany, "the gateway has reached its limit of %d clients in use", len(p.open)).
				Retry(time.Second)
		}
		oldest.close()
	}
	p.current[s.key], p.open[s] = s, struct{}{}
	s.idle = time.AfterFunc(idleLife, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if s.users == 0 {
			s.close()
		}
	})
	return nil
}

func (p *pool) size() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.open)
}

func (p *pool) close() {
	p.mu.Lock()
	for s := range p.open {
		s.close()
	}
	p.open = nil
	p.mu.Unlock()
	p.closing.Wait()
}

// retain adds a use that outlasts the caller's own.
func (s *session) retain() {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	s.users++
}

// release ends a use that had the given outcome.
func (s *session) release(outcome error) {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	if errors.Is(outcome, code.Unauthenticated) ||
		(errors.Is(outcome, code.PermissionDenied) && time.Since(s.created) > grantsLife) {
		s.retire()
	}
	switch s.users--; {
	case s.users > 0:
	case s.pool.current[s.key] != s:
		s.close()
	default:
		s.lastUsed = time.Now()
		s.idle.Reset(idleLife)
	}
}

// retire keeps new requests from using the session. The caller holds pool.mu.
func (s *session) retire() {
	if s.pool.current[s.key] == s {
		delete(s.pool.current, s.key)
	}
}

// close closes the client in the background. The caller holds pool.mu.
func (s *session) close() {
	if _, open := s.pool.open[s]; !open {
		return
	}
	s.retire()
	s.idle.Stop()
	delete(s.pool.open, s)
	s.pool.closing.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), closeGrace/2)
		defer cancel()
		_ = s.client.Drain(ctx) // each failure has been reported to its request
	})
}

// track counts a log towards maxLogs, and returns its name.
func (s *session) track(log string) string {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	if _, known := s.publishers[log]; !known {
		if s.publishers[log] = nil; len(s.publishers) >= maxLogs {
			s.retire()
		}
	}
	return log
}

func (s *session) cache(log string) *client.Cache { return s.client.Cache(s.track(log)) }
func (s *session) queue(log string) *client.Queue { return s.client.Queue(s.track(log)) }

func (s *session) publisher(log string) *client.Publisher {
	s.track(log)
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	if s.publishers[log] == nil {
		s.publishers[log] = s.client.Publisher(log)
	}
	return s.publishers[log]
}

func (s *session) external(log string) *client.External {
	s.track(log)
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	if s.externals[log] == nil {
		s.externals[log] = client.Internal.External(s.client, log)
	}
	return s.externals[log]
}
