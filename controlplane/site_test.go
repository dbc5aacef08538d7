// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"errors"
	"iter"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// site is a single node's control plane with the tenant acme, and a clock that only the test moves.
// Its embedded methods act as an operator.
type site struct {
	control.Tenancy
	t        *testing.T
	dir, url string
	server   atomic.Pointer[Server]
	elapsed  atomic.Int64
	wrong    atomic.Int64 // the part of elapsed that the broker does not confirm
	operator *control.Client
}

func newSite(t *testing.T) *site {
	s := &site{t: t, dir: t.TempDir()}
	s.open()
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.server.Load().Handler().ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		web.Close()
		s.expect(nil, s.server.Load().Close())
	})
	s.url = web.URL
	s.operator = s.client(value(s.server.Load().RotateAPIKey(t.Context(), "local")))
	s.Tenancy = s.operator.Tenancy()
	value(s.Tenants().Create(t.Context(), control.ScopeSpec{Name: "acme"}))
	return s
}

func (s *site) open() {
	brokerTime := func() time.Time { return s.now().Add(-time.Duration(s.wrong.Load())) }
	s.server.Store(value(New(s.t.Context(), Config{Dir: s.dir, Node: "n1", Wall: s.now, BrokerTime: brokerTime})))
}

func (s *site) restart() {
	s.expect(nil, s.server.Load().Close())
	s.open()
}

func (s *site) now() time.Time { return time.Unix(1_800_000_000, s.elapsed.Load()) }

// advance moves the clock and runs the periodic work.
func (s *site) advance(d time.Duration) {
	s.elapsed.Add(int64(d))
	s.expect(nil, s.server.Load().tenancy.Upkeep(s.t.Context()))
}

func (s *site) client(apiKey string) *control.Client {
	c := value(control.NewClient(control.ClientConfig{Address: s.url, APIKey: apiKey, Timeout: time.Minute}))
	s.t.Cleanup(c.Close)
	return c
}

// key creates an API key and returns a client that uses it.
func (s *site) key(tenant, name string, granted ...string) *control.Client {
	return s.client(value(s.Keys(tenant).Create(s.t.Context(), control.APIKeySpec{Name: name, Grants: grants(granted...)})).Secret)
}

func (s *site) token(c *control.Client) string { return value(c.Exchange(s.t.Context())).Token }

func (s *site) verify(tok string) (*token.Claims, error) { return s.server.Load().issuer.Verify(tok) }

func (s *site) expect(want, got error) {
	s.t.Helper()
	if !errors.Is(got, want) {
		s.t.Errorf("got error %v, want %v", got, want)
	}
}

func grants(texts ...string) (all []token.Grant) {
	for _, text := range texts {
		all = append(all, value(token.ParseGrant(text)))
	}
	return all
}

func value[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func errOf[T any](_ T, err error) error { return err }

func collect[T any](seq iter.Seq2[T, error]) (all []T) {
	for v, err := range seq {
		all = append(all, value(v, err))
	}
	return all
}
