// SPDX-License-Identifier: Apache-2.0

package tenants

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session/sessiontest"
	"margay.dev/wire/token"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// site is a node or cluster with the tenant acme, and an operator who works in acme/prod.
type site struct {
	t       testing.TB
	context control.Context
	admin   *admin.Client

	// These reach the site's network. They are nil for a cluster of processes.
	dial    func(ctx context.Context, network, address string) (net.Conn, error)
	options []client.Option
}

func startSite(t testing.TB) *site { return nodeSite(t, margaytest.Start(t)) }

func nodeSite(t testing.TB, n *margaytest.Node) *site {
	s := &site{t: t, context: n.Context(), dial: n.Network().DialContext, options: n.ClientOptions()}
	s.createTenant()
	return s
}

func startClusterSite(t testing.TB, cfg cluster.Config) *site {
	return clusterSite(t, cluster.Start(t, cfg))
}

func clusterSite(t testing.TB, c *cluster.Cluster) *site {
	s := &site{t: t, context: c.Context()}
	s.createTenant()
	return s
}

func (s *site) createTenant() {
	s.context.Tenant, s.context.Namespace = "acme", "prod"
	s.admin = s.rest(s.context)
	s.do(func() error { return errOf(s.admin.Tenants().Create(s.t.Context(), control.ScopeSpec{Name: "acme"})) })
}

func errOf[T any](_ T, err error) error { return err }

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// until calls f until its error is want, which may be nil.
func (s *site) until(want error, f func() error) {
	s.t.Helper()
	var got error
	last := func() string { return fmt.Sprint("got ", got) }
	await.Poll{Every: 10 * time.Millisecond, Explain: last}.True(s.t, fmt.Sprint("the error ", want), func() bool {
		got = f()
		return errors.Is(got, want)
	})
}

// final repeats a request while it fails transiently, as it may on a slow machine.
func (s *site) final(f func() error) error {
	for ctx := await.Within(s.t); ; time.Sleep(10 * time.Millisecond) {
		if err := f(); err == nil || code.From(err).Class == code.ClassFatal || ctx.Err() != nil {
			return err
		}
	}
}

func (s *site) do(f func() error) {
	s.t.Helper()
	s.must(s.final(f))
}

func (s *site) rest(k control.Context) *admin.Client {
	a, err := admin.New(admin.Config{
		HTTP: k.HTTP, APIKey: k.APIKey, CA: []byte(k.CA), Tenant: k.Tenant, Namespace: k.Namespace, Timeout: time.Minute,
		Dial: s.dial,
	})
	s.must(err)
	s.t.Cleanup(a.Close)
	return a
}

func (s *site) connect(k control.Context, opts ...client.Option) *client.Client {
	s.t.Helper()
	c, err := s.tryConnect(await.Within(s.t), k, opts...)
	s.must(err)
	s.t.Cleanup(c.Close)
	return c
}

func (s *site) tryConnect(ctx context.Context, k control.Context, opts ...client.Option) (*client.Client, error) {
	all := slices.Concat(s.options, []client.Option{client.WithContext(k)}, opts)
	return client.Connect(ctx, sessiontest.URL(k.Addresses[0]), all...)
}

func (s *site) grants(texts ...string) (grants []token.Grant) {
	for _, text := range texts {
		g, err := token.ParseGrant(text)
		s.must(err)
		grants = append(grants, g)
	}
	return grants
}

// key creates an API key of acme and returns its context.
func (s *site) key(name string, grants ...string) control.Context {
	s.t.Helper()
	return s.keyOf(control.APIKeySpec{Name: name, Grants: s.grants(grants...)})
}

func (s *site) keyOf(spec control.APIKeySpec) control.Context {
	s.t.Helper()
	key, err := s.admin.Keys("acme").Create(s.t.Context(), spec)
	s.must(err)
	k := s.context
	k.APIKey = key.Secret
	return k
}

// logs creates the stream "orders", the cache "state" and the queue "jobs", and connects to them.
func (s *site) logs(shards int) *client.Client {
	s.t.Helper()
	ctx := await.Within(s.t)
	s.must(errOf(s.admin.EnsureStream(ctx, admin.StreamSpec{Name: "orders", Shards: &shards})))
	s.must(errOf(s.admin.EnsureCache(ctx, admin.CacheSpec{Name: "state", Shards: &shards})))
	s.must(errOf(s.admin.EnsureQueue(ctx, admin.QueueSpec{Name: "jobs", Shards: &shards})))
	return s.connect(s.key("app", "*:prod/*"))
}

// setQuota sets the quota of a log, or of acme if the name is empty.
func (s *site) setQuota(log string, q control.Quota) {
	s.t.Helper()
	s.do(func() error { return errOf(s.admin.SetQuota(s.t.Context(), cmp.Or(log, "acme"), 0, q)) })
}

func value(size int) client.Record { return client.Record{Value: make([]byte, size)} }
