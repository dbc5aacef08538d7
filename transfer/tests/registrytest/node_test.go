// SPDX-License-Identifier: Apache-2.0

package registrytest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestNodeWithoutTheRegistryHasNoneOfItsState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := margaytest.Start(t, func(c *node.Config) { c.Kafka = &node.Kafka{Dev: true} })
		time.Sleep(10 * time.Second)
		if _, err := n.Network().DialContext(t.Context(), "tcp", "127.0.0.1:8081"); err == nil {
			t.Error("the node has taken the registry's port")
		}
		if _, err := cacheShard(t, n.Control()); !errors.Is(err, code.NotFound) {
			t.Errorf("the registry's cache: %v", err)
		}

		n, s := startNode(t)
		got(s.owner().Subjects(t.Context()))(t)
		got(cacheShard(t, n.Control()))(t)
	})
}

func TestGrantsFollowTheLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := startNode(t)
		api, ctx := n.Control(), t.Context()
		got(api.CreateCache(ctx, "default", "default", control.CacheSpec{Name: "prices"}))(t)
		id := got(s.owner().RegisterSchema(ctx, "seen", record("a"), -1, -1))(t)
		subjects := []string{"orders-value", "Orders-key", "prices-value", "com.shop.Order"}
		for i, c := range []struct {
			grant token.Grant
			want  string // may read; then for each subject and for the namespace, r to register and m to manage
		}{
			{grant(token.Subscribe, "default/orders"), "true [    ]"},
			{grant(token.Consume, "default/orders", "eu/#"), "true [    ]"},
			{grant(token.Publish, "default/orders"), "true [r   r ]"},
			{grant(token.Publish, "default/orders", "eu/#"), "true [    ]"},
			{grant(token.Publish, "default/Ord*"), "true [ r  r ]"},
			{grant(token.Write, "default/*"), "true [  r r ]"},
			{grant(token.Manage, "default/orders"), "true [rm   r ]"},
			{grant(token.Manage, "default/*"), "true [rm rm rm rm m]"},
			{grant(token.Any, "other/*"), "false [    ]"},
		} {
			cl := s.client(sr.BasicAuth("default/default", n.Token("default", time.Hour, c.grant)))
			allowed := func(letter string, err error) string {
				if err == nil {
					return letter
				}
				fails(t, err, 40301)
				return ""
			}
			var may []string
			for _, subject := range append(subjects, sr.GlobalSubject) {
				register := ""
				if subject != sr.GlobalSubject {
					register = allowed("r", errOf(cl.RegisterSchema(ctx, subject, record(fmt.Sprint("f", i)), -1, -1)))
				}
				may = append(may, register+allowed("m", cl.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, subject)[0].Err))
			}
			if have := fmt.Sprint(allowed("r", errOf(cl.SchemaByID(ctx, id))) != "", may); have != c.want {
				t.Errorf("%+v: got %q, want %q", c.grant, have, c.want)
			}
		}

		producer := s.client(sr.BearerToken(newKey(t, api, "producer", grant(token.Publish, "default/*"))))
		noError(t, s.owner().SetMode(ctx, sr.ModeImport, "moved")[0].Err)
		fails(t, errOf(producer.RegisterSchema(ctx, "moved", record("m"), 1, 1)), 40301)
		fails(t, errOf(producer.DeleteSubject(ctx, "seen", sr.SoftDelete)), 40301)
		fails(t, errOf(s.client(sr.BasicAuth("default/other", s.key)).SchemaByID(ctx, id)), 40403)

		// Not even the owner's wildcard can see the cache.
		_, err := n.Connect().Cache(control.SchemasLog).Put(ctx, "h/default/default", []byte("{}"))
		if !errors.Is(err, client.ErrNotFound) {
			t.Errorf("overwrite the registry's state: %v", err)
		}
	})
}

func TestLoginsEndWithTheirKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := startNode(t)
		api, ctx := n.Control(), t.Context()
		key := newKey(t, api, "reader", grant(token.Subscribe, "default/*"))
		brief := n.Token("default", time.Minute, grant(token.Subscribe, "default/*"))
		tries := func(opts ...sr.ClientOpt) int { return codeOf(errOf(s.client(opts...).Subjects(ctx))) }
		same(t, tries(), 401)
		same(t, tries(sr.BasicAuth("default", key)), 401)
		same(t, tries(sr.BasicAuth("default/default", key[:len(key)-4]+"AAAA")), 401)
		same(t, tries(sr.BasicAuth("default/default", "secret")), 401)
		same(t, tries(sr.BearerToken(brief)), 0)
		same(t, tries(sr.BasicAuth("default/default", key)), 0)
		time.Sleep(20 * time.Minute)
		same(t, tries(sr.BearerToken(brief)), 401)
		same(t, tries(sr.BasicAuth("default/default", key)), 0)
		noError(t, api.Tenancy().Keys("default").Delete(ctx, "reader", 0))
		same(t, tries(sr.BasicAuth("default/default", key)), 401)
	})
}

func TestDeveloperModeNeedsNoLoginOnlyWithoutTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := startNode(t, func(c *node.Config) { c.SchemaRegistry = &node.SchemaRegistry{Dev: true} })
		same(t, s.urls, "[http://127.0.0.1:8081]")
		id := got(s.client().RegisterSchema(t.Context(), "s", record("a"), -1, -1))(t)
		got(s.owner().SchemaByID(t.Context(), id))(t)
		fails(t, errOf(s.client(sr.BasicAuth("default/default", "wrong")).Subjects(t.Context())), 401)

		_, s = startNode(t, func(c *node.Config) {
			c.Listen, c.SchemaRegistry = "10.0.0.2:7420", &node.SchemaRegistry{Listen: "10.0.0.2:8081", Dev: true}
		})
		same(t, s.urls, "[https://10.0.0.2:8081]")
		fails(t, errOf(s.client().Subjects(t.Context())), 401)
	})
}

func TestNamespaceWithSubjectsCannotBeDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := startNode(t)
		tenancy, ctx := n.Control().Tenancy(), t.Context()
		got(tenancy.Tenants().Create(ctx, control.ScopeSpec{Name: "acme"}))(t)
		got(tenancy.Namespaces("acme").Create(ctx, control.ScopeSpec{Name: "prod"}))(t)
		// The catalog has no namespace "prod2".
		for _, c := range []struct {
			namespace string
			remove    func() error
		}{
			{"prod", func() error { return tenancy.Namespaces("acme").Delete(ctx, "prod", 0) }},
			{"prod2", func() error { return tenancy.Tenants().Delete(ctx, "acme", 0) }},
		} {
			got(s.client(sr.BasicAuth("acme/prod2", s.key)).RegisterSchema(ctx, "s", record("a"), -1, -1))(t)
			cl := s.client(sr.BasicAuth("acme/"+c.namespace, s.key))
			got(cl.RegisterSchema(ctx, "s", record("a"), -1, -1))(t)
			for _, how := range []sr.DeleteHow{sr.SoftDelete, sr.HardDelete} {
				if err := c.remove(); !errors.Is(err, code.Conflict) || !strings.Contains(err.Error(), "subjects") {
					t.Errorf("delete the scope of %s: %v", c.namespace, err)
				}
				got(cl.DeleteSubject(ctx, "s", how))(t)
			}
			noError(t, c.remove())
		}
	})
}

// controlLink is the brokers' way to the control plane, which can be cut.
type controlLink struct {
	mu    sync.Mutex
	down  bool
	conns []net.Conn
}

type controlDialer struct {
	node.Dialer
	link *controlLink
}

func (d controlDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := d.Dialer.DialContext(ctx, network, address)
	if err != nil || !strings.HasSuffix(address, ":7400") { // the links to other brokers stay
		return conn, err
	}
	d.link.mu.Lock()
	defer d.link.mu.Unlock()
	if d.link.down {
		return nil, &net.OpError{Op: "dial", Err: errors.Join(syscall.ECONNREFUSED, conn.Close())}
	}
	d.link.conns = append(d.link.conns, conn)
	return conn, nil
}

func (l *controlLink) cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.down = true
	for _, conn := range l.conns {
		conn.Close()
	}
}

func TestRegistryOutlastsTheControlPlaneAndItsLeader(t *testing.T) {
	bubble.Run(t, 1, func(t *testing.T, b *bubble.Bubble) {
		var link controlLink
		entry, nodes := b.StartBrokers(withRegistry, func(c *node.Config) {
			c.Cluster.Dialer, c.Cluster.TokenGrace = controlDialer{c.Cluster.Dialer, &link}, time.Hour
		})
		c, ctx := newCluster(t, b, entry, nodes), t.Context()
		c.key = newKey(t, entry.API(), "unused", grant(token.Publish, "default/*"))
		leader := got(cacheShard(t, entry.API()))(t).Leader
		others := slices.DeleteFunc(slices.Sorted(maps.Keys(nodes)), func(name string) bool { return name == leader })
		first := got(c.at(leader).owner().CreateSchema(ctx, "s", record("a")))(t)
		time.Sleep(5 * time.Second)
		link.cut()
		time.Sleep(15 * time.Second)

		// This broker has neither a token for the key nor a mirror.
		cl := c.at(others[0]).client(sr.BasicAuth("default/default", c.key))
		same(t, got(cl.SchemaByID(ctx, first.ID))(t), first.Schema)
		nodes[leader].Kill()
		var second sr.SubjectSchema
		eventually(t, "a registration after the failover", func() bool {
			var err error
			if second, err = cl.CreateSchema(ctx, "s", record("b")); err != nil {
				fails(t, err, 50301)
			}
			return err == nil
		})

		nodes[others[1]].Kill()
		time.Sleep(10 * time.Second)
		same(t, got(cl.SchemaByID(ctx, first.ID))(t), first.Schema)
		began := time.Now()
		same(t, got(cl.CreateSchema(ctx, "s", record("b")))(t), second)
		same(t, got(cl.LookupSchema(ctx, "s", record("a")))(t), first)
		if took := time.Since(began); took > time.Second {
			t.Errorf("known schemas took %v without a leader", took)
		}
		fails(t, errOf(cl.SchemaByID(ctx, 1)), 50301)
		fails(t, errOf(cl.SchemaByVersion(ctx, "s", -1)), 50301)
		fails(t, errOf(cl.CreateSchema(ctx, "s", record("c"))), 50301)
		nodes[others[1]].Boot()
		eventually(t, "a final response to an unknown id", func() bool { return codeOf(errOf(cl.SchemaByID(ctx, 1))) == 40403 })
	})
}
