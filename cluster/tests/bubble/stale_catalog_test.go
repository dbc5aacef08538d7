// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// controlLink is a broker's path to the control plane, which a test can cut.
type controlLink struct {
	node.Dialer
	mu    sync.Mutex
	down  bool
	conns []net.Conn
}

func (l *controlLink) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := l.Dialer.DialContext(ctx, network, address)
	if err != nil || !strings.HasSuffix(address, ":7400") { // the links to other brokers stay
		return conn, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down {
		return nil, errors.Join(syscall.ECONNREFUSED, conn.Close())
	}
	l.conns = append(l.conns, conn)
	return conn, nil
}

func (l *controlLink) setDown(down bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, conn := range l.conns {
		_ = conn.Close()
	}
	l.down, l.conns = down, nil
}

// controlLinks restarts the brokers with links that can be cut.
func (x *brokers) controlLinks() map[string]*controlLink {
	links := map[string]*controlLink{}
	for name, n := range x.nodes {
		n.Stop()
		links[name] = &controlLink{Dialer: n.cfg.Cluster.Dialer}
		n.cfg.Cluster.Dialer = links[name]
		n.Boot()
	}
	return links
}

// recreateBehindPartition cuts b1, the seed of all clients and the leader of the log, off from the
// control plane. It then deletes the log and creates it again.
func (x *brokers) recreateBehindPartition(link *controlLink, preset string, replicas int) {
	t := x.t
	x.create(preset, control.LogSpec{Replicas: &replicas})
	move := control.MoveRequest{Leader: "b1"}
	if replicas == 1 {
		move = control.MoveRequest{To: "b1"}
	}
	if x.shard().Leader != "b1" {
		must(x.api.MoveShard(t.Context(), "default", "default", "s", 0, move))(t)
	}
	waitUntil(t, "b1 leads", func() bool { return x.shard().Leader == "b1" && len(must(x.api.Moves(t.Context()))(t)) == 0 })
	x.awaitOnline()
	link.setDown(true)
	time.Sleep(3 * time.Second)
	must(0, x.api.Logs(preset).Delete(t.Context(), "default", "default", "s", 0))(t)
	must(x.api.Logs(preset).Create(t.Context(), "default", "default", control.LogSpec{Name: "s", Replicas: &replicas}))(t)
}

func TestNewClientReachesRecreatedLog(t *testing.T) {
	for _, tc := range []struct {
		preset   string
		replicas int
		oldToken bool
	}{
		{control.PresetStream, 1, false},
		{control.PresetStream, 3, false},
		{control.PresetCache, 1, false},
		{control.PresetQueue, 1, false},
		{control.PresetStream, 1, true},
	} {
		t.Run(fmt.Sprintf("%s,%d replicas,old token=%v", tc.preset, tc.replicas, tc.oldToken), func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x, ctx := startBrokers(t, b), t.Context()
				link := x.controlLinks()["b1"]
				var opts []client.Option
				if tc.oldToken {
					old := must(x.api.Exchange(ctx))(t)
					opts = append(opts, client.WithTokenSource(func(context.Context) (string, time.Time, error) { return old.Token, old.ExpiresAt, nil }))
				}
				x.recreateBehindPartition(link, tc.preset, tc.replicas)
				want := must(x.api.Logs(tc.preset).Get(ctx, "default", "default", "s"))(t).ID
				if got := must(x.Connect(opts...).Info(ctx, "s"))(t).ID; fmt.Sprint(got) != fmt.Sprint(want) {
					t.Errorf("the name resolves to log %v, want %v", got, want)
				}
				var read func(*client.Client) string
				switch c := x.Connect(opts...); tc.preset {
				case control.PresetCache:
					must(c.Cache("s").Put(ctx, "k", []byte("new")))(t)
					read = func(c *client.Client) string { return string(must(c.Cache("s").Get(soon(t), "k"))(t).Value) }
				case control.PresetQueue:
					must(c.Queue("s").Push(ctx, keyRecord("k", "new")))(t)
					read = func(c *client.Client) string { return string(must(c.Queue("s").Peek(soon(t), 1))(t)[0].Value) }
				default:
					must(c.Publisher("s").Publish(ctx, keyRecord("k", "new")))(t)
					read = func(c *client.Client) string {
						return string(must(firstRecord(soon(t), must(c.Subscribe(ctx, "s", client.FromEarliest()))(t)))(t).Value)
					}
				}
				if t.Failed() {
					return
				}
				during := read(x.Connect(opts...))
				link.setDown(false)
				x.awaitOnline()
				if after := read(x.Connect(opts...)); during != "new" || after != "new" {
					t.Errorf("read %q during the partition and %q after it", during, after)
				}
			})
		})
	}
}

func TestClientOfOnlyAStaleBrokerWaits(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		link := x.controlLinks()["b1"]
		x.recreateBehindPartition(link, control.PresetStream, 1)
		at := b.Network.NewHost()
		b.Network.Cut(at, x.nodes["b2"].host())
		b.Network.Cut(at, x.nodes["b3"].host())
		c := x.ConnectFrom(at)
		if info, err := c.Info(t.Context(), "s"); err == nil || code.From(err).Class == code.ClassFatal {
			t.Fatalf("lookup at the stale broker: %+v, %v", info, err)
		}
		link.setDown(false)
		must(c.Info(t.Context(), "s"))(t)
		began := time.Now()
		if _, err := c.Info(t.Context(), "missing"); !errors.Is(err, code.NotFound) || time.Since(began) > 5*time.Second {
			t.Errorf("lookup of a missing log: %v after %v", err, time.Since(began))
		}
	})
}

func TestNamesResolveWhileNoBrokerReachesTheControlPlane(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		links := x.controlLinks()
		x.create(control.PresetStream, control.LogSpec{})
		for _, link := range links {
			link.setDown(true)
		}
		time.Sleep(3 * time.Second)
		// Only a deletion can make a known name wrong, so this creation must not stop lookups.
		must(x.api.CreateStream(t.Context(), "default", "default", control.StreamSpec{Name: "other"}))(t)
		c, began := x.Connect(), time.Now()
		must(c.Publisher("s").Publish(t.Context(), keyRecord("k", "v")))(t)
		if waited := time.Since(began); waited > 2*time.Second {
			t.Errorf("the first publish took %v", waited)
		}
	})
}
