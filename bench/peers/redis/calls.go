// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/redis/rueidis"

	"margay.dev/cluster/load"
)

// The ways to get.
const (
	viaPipeline = "pipeline" // this program's own client
	viaRueidis  = "rueidis"  // blocking calls, which rueidis pipelines
)

// rueidisGetter makes one blocking call per get, as an application would.
type rueidisGetter struct {
	calls *load.Calls
}

// rueidisClient returns the client that all getters share. It uses one connection.
func (s *system) rueidisClient() (rueidis.Client, error) {
	return rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{"server"}, ForceSingleClient: true, PipelineMultiplex: -1, AlwaysPipelining: true,
		DisableCache: true, DisableRetry: true,
		DialCtxFn: func(ctx context.Context, _ string, _ *net.Dialer, _ *tls.Config) (net.Conn, error) {
			return dial(ctx, s.addr)
		},
	})
}

func (s kv) rueidisGetter(done load.Done) load.Getter {
	return rueidisGetter{load.NewCalls(s.spec.InFlight, done, func(key string, _ []byte) error {
		value, err := s.shared.Do(context.Background(), s.shared.B().Get().Key(s.key+key).Build()).AsBytes()
		if err == nil && len(value) != s.spec.Size {
			err = load.ValueError(key, len(value), s.spec.Size)
		}
		return err
	})}
}

func (g rueidisGetter) Get(ctx context.Context, key string, at int64) error {
	return g.calls.Do(ctx, key, nil, at)
}

// Close waits for the calls. They end on a response, or when rueidis finds the connection dead.
func (g rueidisGetter) Close() error {
	g.calls.Close()
	return nil
}
