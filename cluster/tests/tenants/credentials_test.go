// SPDX-License-Identifier: Apache-2.0

package tenants

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/local"
	"margay.dev/cluster/margaytest"
	"margay.dev/controlplane/identity"
	"margay.dev/node"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// readers opens a subscription, a watch and a consumer. Each function waits for a record from one.
func (s *site) readers(ctx context.Context, c *client.Client) map[string]func() error {
	sub, err := c.Subscribe(ctx, "orders")
	s.must(err)
	watch, err := c.Cache("state").Watch(ctx, client.FromNow())
	s.must(err)
	consumer, err := c.Queue("jobs").Consume(ctx, "workers")
	s.must(err)
	return map[string]func() error{
		"orders": func() error { return take(sub.Records(ctx), 1, nil) },
		"state":  func() error { return take(watch.Changes(ctx), 1, nil) },
		"jobs":   func() error { return take(consumer.Messages(ctx), 1, nil) },
	}
}

func TestRevocationEndsLiveConnections(t *testing.T) {
	scenario.Run(t, testRevocationEndsLiveConnections)
}

func testRevocationEndsLiveConnections(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	c := s.logs(3)
	readers, p := s.readers(ctx, c), c.Publisher("orders")
	bystander := s.connect(s.key("d1", "publish:prod/orders:device/{id}/#")).Publisher("orders")
	began := time.Now()
	s.must(s.admin.Keys("acme").Delete(ctx, "app", 0))
	for log, next := range readers {
		if err := next(); !errors.Is(err, code.Unauthenticated) {
			t.Errorf("the reader of %s ended with %v", log, err)
		}
	}
	t.Log("the readers ended after", time.Since(began))
	s.until(code.Unauthenticated, func() error { return errOf(p.Publish(ctx, value(1))) })
	s.must(errOf(bystander.Publish(ctx, client.Record{Key: []byte("device/d1/t")})))
	s.refused(code.PermissionDenied, func() error { return errOf(bystander.Publish(ctx, client.Record{Key: []byte("device/d2/t")})) })
}

func TestNarrowedRoleKeepsTheRemainingGrants(t *testing.T) {
	scenario.Run(t, testNarrowedRoleKeepsTheRemainingGrants)
}

func testNarrowedRoleKeepsTheRemainingGrants(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	s.logs(1)
	role := control.RoleSpec{Name: "worker", Grants: s.grants("publish,subscribe,consume:prod/*", "manage:prod/*")}
	s.must(errOf(s.admin.Roles("acme").Create(ctx, role)))
	c := s.connect(s.keyOf(control.APIKeySpec{Name: "w1", Roles: []string{"worker"}}))
	readers := s.readers(ctx, c)
	role.Grants = role.Grants[:1]
	s.must(errOf(s.admin.Roles("acme").Replace(ctx, "worker", 0, role)))
	s.until(code.PermissionDenied, func() error { return errOf(c.Trim(ctx, "orders", client.TrimBeforeOffset(0, 0))) })
	for log, next := range readers {
		s.must(errOf(c.Publisher(log).Publish(ctx, client.Record{Key: []byte("k"), Value: []byte("v")})))
		s.must(next())
	}
}

// traffic publishes on c, and on new clients with new tokens, until the test ends. Any error fails
// the test. The returned function waits for further publishes.
func (s *site) traffic(c *client.Client) (progress func()) {
	ctx := context.WithoutCancel(s.t.Context())
	var rounds atomic.Int64
	g, running := errgroup.WithContext(s.t.Context())
	g.Go(func() error {
		for p := c.Publisher("orders"); running.Err() == nil; rounds.Add(1) {
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			fresh, err := client.Connect(ctx, "", append(s.options, client.WithContext(s.context))...)
			if err == nil {
				err = errors.Join(errOf(p.Publish(ctx, value(1))), errOf(fresh.Publisher("orders").Publish(ctx, value(1))))
				fresh.Close()
			}
			if cancel(); err != nil {
				return err
			}
		}
		return nil
	})
	s.t.Cleanup(func() { s.must(g.Wait()) })
	return func() {
		for goal := rounds.Load() + 3; rounds.Load() < goal && running.Err() == nil; {
			time.Sleep(time.Millisecond)
		}
	}
}

func TestSigningKeyRotatesWithoutAFailedRequest(t *testing.T) {
	scenario.Run(t, testSigningKeyRotatesWithoutAFailedRequest)
}

func testSigningKeyRotatesWithoutAFailedRequest(t *testing.T) {
	var ahead atomic.Int64
	n := margaytest.Start(t, func(c *node.Config) {
		c.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	})
	s, ctx := nodeSite(t, n), await.Within(t)
	progress := s.traffic(s.logs(3))
	rest := n.Control()
	var old control.TokenResponse
	s.do(func() (err error) { old, err = rest.Exchange(ctx); return err })
	keys, err := s.admin.SigningKeys(ctx)
	s.must(err)

	progress()
	s.must(errOf(s.admin.RotateSigningKey(ctx, control.Rotation{})))
	progress()
	ahead.Store(int64(2 * time.Minute)) // the new key starts to sign
	progress()
	fixed := s.connect(s.context, client.WithToken(old.Token))
	s.until(nil, func() error { return s.admin.RevokeSigningKey(ctx, keys[0].ID) })
	s.until(code.Unauthenticated, func() error { return errOf(fixed.Info(ctx, "orders")) })
	progress()
}

func TestClusterCertificatesRotateWithoutAFailedRequest(t *testing.T) {
	if testing.Short() {
		t.Skip("runs four processes")
	}
	c := cluster.Start(t, cluster.Config{})
	s := clusterSite(t, c)
	progress := s.traffic(s.logs(3))
	for _, name := range append(c.Brokers(), c.ControlPlanes()...) {
		p := c.Process(name)
		s.must(errors.Join(identity.IssueNode(c.Certs(), name), syscall.Kill(p.PID, syscall.SIGHUP)))
		s.until(nil, func() error {
			log, err := os.ReadFile(p.Log)
			if !strings.Contains(string(log), "using the new certificate") && !strings.Contains(string(log), "certificate reloaded") {
				return errors.New(name + " has not reloaded its certificate")
			}
			return err
		})
		progress()
	}
	c.Stop("b3") // its return needs new handshakes with its peers and the control plane
	s.until(nil, func() error {
		all, unreachable, err := s.admin.Connections(t.Context(), "acme")
		if err == nil && (len(all) == 0 || strings.Join(unreachable, ",") != "b3") {
			return errors.New("the listing does not report the stopped broker")
		}
		return err
	})
	c.Start("b3")
	await.True(t, "all replicas to be in sync", func() bool {
		shards, err := s.admin.Shards(t.Context(), "orders")
		return err == nil && !slices.ContainsFunc(shards, func(s control.ShardDocument) bool { return !local.Online(s) })
	})
	progress()
}
