// SPDX-License-Identifier: Apache-2.0

package dataplane

import (
	"context"
	"sync"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
)

// shareFor is how long new requests may join a client. It is far below the life of its token.
const shareFor = 30 * time.Second

// sharedClients gives concurrent requests about one log the same client. When the replicas of an
// application start together, they then cost one handshake with each broker. The last request closes
// the client, so nothing outlives the requests. The zero value is ready for use.
type sharedClients struct {
	mu      sync.Mutex
	current map[string]*sharedClient // by [api.Brokers.LogState]
}

type sharedClient struct {
	state   string
	created time.Time
	users   int // guarded by sharedClients.mu

	connecting chan struct{}  // holds one element while a request accesses client
	client     *client.Client // nil until a request has connected
}

// acquire returns the client for a log's state. The caller must release it.
func (s *sharedClients) acquire(state string) *sharedClient {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.current[state]
	if c == nil || state == "" || time.Since(c.created) > shareFor {
		c = &sharedClient{state: state, created: time.Now(), connecting: make(chan struct{}, 1)}
		if s.current == nil {
			s.current = map[string]*sharedClient{}
		}
		s.current[state] = c
	}
	c.users++
	return c
}

func (s *sharedClients) release(c *sharedClient) {
	s.mu.Lock()
	c.users--
	last := c.users == 0
	if last && s.current[c.state] == c {
		delete(s.current, c.state)
	}
	s.mu.Unlock()
	if last && c.client != nil {
		c.client.Close()
	}
}

// get returns the client, and calls connect if there is none. Each request has its own deadline, so
// if one fails to connect, the next tries again.
func (c *sharedClient) get(ctx context.Context, connect func() (*client.Client, error)) (_ *client.Client, err error) {
	select {
	case c.connecting <- struct{}{}:
		defer func() { <-c.connecting }()
	case <-ctx.Done():
		return nil, code.New(code.Unavailable, "connect to the brokers: no response in time").Retry(time.Second)
	}
	if c.client == nil {
		c.client, err = connect()
	}
	return c.client, err
}
