// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"context"
	"math/rand/v2"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"margay.dev/broker/ingress"
	"margay.dev/broker/internal/delivery/queue"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
	"margay.dev/wire/token"
)

// serveInMemory starts an ingress without a socket, which can run in virtual time.
func serveInMemory(t *testing.T, cfg ingress.Config, settle func()) *front {
	cfg.Node, cfg.Cluster = "n1", "c1"
	if cfg.Verifier == nil {
		cfg.Verifier = anybody{}
	}
	f := &front{t: t, server: ingress.New(cfg), memory: session.ListenMemory(session.Config{}), ended: make(chan struct{})}
	ctx, stop := context.WithCancel(context.Background())
	f.stop = stop
	go func() {
		defer close(f.ended)
		if err := f.server.Serve(ctx, []session.Listener{f.memory}, time.Second, settle); err != nil {
			t.Errorf("serve: %v", err)
		}
	}()
	t.Cleanup(func() {
		stop()
		<-f.ended
		_ = f.memory.Close()
		rest()
	})
	return f
}

// clientInMemory returns an authenticated connection and its control lane.
func (f *front) clientInMemory() (session.Conn, *session.Lane) {
	c, err := f.memory.DialBuffered(f.t.Context(), &net.TCPAddr{})
	if err != nil {
		f.t.Fatal(err)
	}
	l := f.lane(c)
	f.want(l, &wire.Hello{VersionMin: wire.Version, VersionMax: wire.Version, Features: sessiontest.Features}, &wire.HelloOk{})
	f.want(l, &wire.Auth{Token: "good"}, &wire.AuthOk{})
	return c, l
}

// rest lets the pauses and short timers of a bubble end.
func rest() {
	time.Sleep(time.Second)
	synctest.Wait()
}

func TestDeletedLogIsFreedWhileClientsIdle(t *testing.T) {
	named := func(name string) control.Log {
		return hosttest.Log(func(l *control.Log) { l.Tenant, l.Namespace, l.Name, l.Shards = "default", "default", name, 2 })
	}
	publish := func(t *testing.T, f *front, c session.Conn, id batch.LogID) {
		f.want(f.lane(c), &wire.Publish{Log: id, Batch: one(t, 10)}, &wire.Published{})
	}
	// The response does not matter. A request by key starts a survey, and is refused until that ends.
	get := func(t *testing.T, f *front, c session.Conn, id batch.LogID) {
		l := f.lane(c)
		if err := l.SendFrame(1, &wire.Get{Log: id, Keys: [][]byte{{'k'}}}); err != nil {
			t.Fatal(err)
		}
		if _, err := l.ReadHeader(); err != nil {
			t.Fatal(err)
		}
		if _, err := l.AppendBody(nil); err != nil {
			t.Fatal(err)
		}
	}
	for name, use := range map[string]func(t *testing.T, f *front, c session.Conn, kept, deleted batch.LogID){
		"publisher of another log": func(t *testing.T, f *front, c session.Conn, kept, _ batch.LogID) { publish(t, f, c, kept) },
		"its own publisher":        func(t *testing.T, f *front, c session.Conn, _, deleted batch.LogID) { publish(t, f, c, deleted) },
		"reader of another log":    func(t *testing.T, f *front, c session.Conn, kept, _ batch.LogID) { get(t, f, c, kept) },
		"survey": func(t *testing.T, f *front, c session.Conn, _, deleted batch.LogID) {
			get(t, f, c, deleted)
			rest()
			_ = c.Close(0, "")
		},
		"subscriber of another log": func(_ *testing.T, f *front, c session.Conn, kept, _ batch.LogID) {
			f.want(f.lane(c), &wire.Subscribe{Log: kept, Shards: []wire.Start{{}}}, &wire.Subscribed{})
		},
		"consumer of another log": func(_ *testing.T, f *front, c session.Conn, kept, _ batch.LogID) {
			f.want(f.lane(c), &wire.GroupCommand{ID: [16]byte{1}, Log: kept, Op: wire.GroupCreate, Group: "g"}, &wire.GroupDone{})
			f.want(f.lane(c), &wire.Consume{Log: kept, Group: "g", MaxInFlight: 1, Concurrency: 1, Shards: []uint32{0}}, &wire.Consumed{})
		},
		"follower": func(_ *testing.T, f *front, c session.Conn, _, deleted batch.LogID) {
			f.want(f.lane(c), &wire.Follow{Log: deleted}, &wire.Brokers{})
		},
		"scrape": func(_ *testing.T, f *front, c session.Conn, _, deleted batch.LogID) {
			f.want(f.lane(c), &wire.GroupCommand{ID: [16]byte{1}, Log: deleted, Op: wire.GroupCreate, Group: "g"}, &wire.GroupDone{})
			_ = c.Close(0, "")
			rest()
			f.rig.Registry.MustRegister(queue.NewGroupMetrics(f.rig.Host.Shards, f.rig.Table, time.Now))
			f.gauge("margay_groups")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				kept, deleted := named("kept"), named("deleted")
				rig := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(kept, deleted))
				shard := weak.Make(rig.Shard(deleted.ID, 0))
				rest()
				f := serveInMemory(t, ingress.Config{Table: rig.Table, KafkaEnabled: true}, rig.Stop)
				f.rig = rig
				c, _ := f.clientInMemory()
				use(t, f, c, kept.ID, deleted.ID)
				rest()
				deleted.Deleted = true
				rig.Plane.Set(kept, deleted)
				rest()
				for range 3 { // pools keep their contents for two collections
					runtime.GC()
				}
				if shard.Value() != nil {
					t.Error("the deleted log's shard is still reachable")
				}
			})
		})
	}
}

// followed is an ingress that only pushes routes.
type followed struct {
	*front
	table   *router.Table
	current atomic.Bool  // the catalog is current
	asked   atomic.Int64 // calls of Peers.CatalogCurrent
	settle  func()       // runs during the drain, unless it is nil
}

func startFollowed(t *testing.T, verifier ingress.Verifier) *followed {
	f := &followed{table: router.NewTable("n1")}
	f.current.Store(true)
	peers := &ingress.Peers{CatalogCurrent: func() bool {
		f.asked.Add(1)
		return f.current.Load()
	}}
	f.front = serveInMemory(t, ingress.Config{Table: f.table, Peers: peers, Verifier: verifier}, func() {
		if f.settle != nil {
			f.settle()
		}
	})
	return f
}

// route swaps the map for one in which the broker at address leads the logs.
func (f *followed) route(address string, ids ...batch.LogID) {
	var logs []*router.Log
	for _, id := range ids {
		logs = append(logs, &router.Log{
			ID: router.LogID(id), Name: "default/default/" + router.LogID(id).String(), Info: &control.Log{ID: id, Tenant: "default"},
			Shards: []router.Shard{{Leader: "other", Address: address, Generation: 1}},
		})
	}
	m := f.table.Load()
	f.table.Swap(m.With(m.Version()+1, logs, nil))
	rest()
}

func (f *followed) follow(l *session.Lane, id batch.LogID) {
	if err := l.SendFrame(1, &wire.Follow{Log: id}); err != nil {
		f.t.Fatal(err)
	}
	rest()
}

// wantRoute reads the next routes, whose leader must be at address. An empty one stands for no routes.
func (f *followed) wantRoute(l *session.Lane, id batch.LogID, address string) {
	f.t.Helper()
	var routes wire.Routes
	f.next(l, &routes)
	got := ""
	if len(routes.Shards) > 0 {
		got = routes.Shards[0].Address
	}
	if routes.Log != id || got != address {
		f.t.Fatalf("got %+v, want log %x at %q", routes, id, address)
	}
}

// wantMove reads the next change of routes, which must move the log's only shard to address.
func (f *followed) wantMove(l *session.Lane, id batch.LogID, address string) {
	f.t.Helper()
	var moved wire.RouteChanges
	if f.next(l, &moved); moved.Log != id || len(moved.Changes) != 1 || moved.Changes[0].Address != address {
		f.t.Fatalf("got %+v, want log %x at %q", moved, id, address)
	}
}

func TestCatalogChangeWakesOnlyTheFollowersOfChangedLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients = 20
		f := startFollowed(t, nil)
		lanes, ids := make([]*session.Lane, clients), make([]batch.LogID, clients)
		for i := range lanes {
			ids[i] = batch.LogID{1, byte(i)}
			f.route("a:1", ids[i])
			c, _ := f.clientInMemory()
			lanes[i] = f.lane(c)
			f.want(lanes[i], &wire.Follow{Log: ids[i]}, &wire.Brokers{})
			f.wantRoute(lanes[i], ids[i], "a:1")
			// Whenever a feed wakes, it looks this log up and so asks whether the catalog is current.
			f.follow(lanes[i], batch.LogID{2})
			f.wantRoute(lanes[i], batch.LogID{2}, "")
		}
		asks := func(change func()) int64 {
			rest()
			f.asked.Store(0)
			change()
			return f.asked.Load()
		}
		all := asks(func() {
			f.server.SetBrokers([]brokerapi.Node{{Address: "a:1"}})
			f.route("")
		})
		for _, l := range lanes {
			f.next(l, &wire.Brokers{})
		}
		if all < clients {
			t.Fatalf("%d feeds asked only %d times, so their wake-ups cannot be counted", clients, all)
		}
		if n := asks(func() { f.route("") }); n != 0 {
			t.Errorf("a change of no log woke %d feeds", n*clients/all)
		}
		if n := asks(func() { f.route("a:1", ids...) }); n != 0 {
			t.Errorf("a change of no route woke %d feeds", n*clients/all)
		}
		if n := asks(func() { f.route("b:1", ids[3]) }); n*clients/all != 1 {
			t.Errorf("a change of one log woke %d feeds", n*clients/all)
		}
		f.wantMove(lanes[3], ids[3], "b:1")
	})
}

func TestWithheldRoutesFollowWithTheNextMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFollowed(t, verifyFunc(func(tok string) (*token.Claims, error) {
			claims, err := anybody{}.Verify(tok)
			if tok == "weak" {
				claims.Grants = nil
			}
			return claims, err
		}))
		known, unknown := batch.LogID{1}, batch.LogID{2}
		f.route("a:1", known)
		c, ctl := f.clientInMemory()
		l := f.lane(c)
		f.want(ctl, &wire.Auth{Token: "weak"}, &wire.AuthOk{})
		f.want(l, &wire.Follow{Log: known}, &wire.Brokers{})
		f.wantRoute(l, known, "")
		rest()
		f.want(ctl, &wire.Auth{Token: "good"}, &wire.AuthOk{})
		f.route("")
		f.wantRoute(l, known, "a:1")

		f.current.Store(false)
		f.follow(l, unknown)
		f.current.Store(true)
		f.route("")
		f.wantRoute(l, unknown, "")
		f.route("b:1", unknown)
		f.wantRoute(l, unknown, "b:1")
	})
}

func TestRoutesArePushedDuringTheDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startFollowed(t, nil)
		id := batch.LogID{1}
		f.route("a:1", id)
		c, _ := f.clientInMemory()
		l := f.lane(c)
		f.want(l, &wire.Follow{Log: id}, &wire.Brokers{})
		f.wantRoute(l, id, "a:1")
		draining, read := make(chan struct{}), make(chan struct{})
		defer close(read)
		f.settle = func() {
			close(draining)
			<-read
		}
		f.stop()
		<-draining
		rest()
		f.route("b:1", id)
		f.wantMove(l, id, "b:1")
	})
}
