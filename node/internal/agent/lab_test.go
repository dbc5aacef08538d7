// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/controlplane"
	"margay.dev/controlplane/identity"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const patience = 30 * time.Second

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// lab is a set of real control-plane instances and agents. The brokers behind the agents are fakes.
type lab struct {
	testing.TB
	certs, dir, postgres string
	urls                 []string
	stopPlane            []func()
	api                  *control.Client
	brokers              map[string]*fakeBroker
}

// newLab starts one instance on an embedded store, or two if postgres is set.
func newLab(t testing.TB, postgres string) *lab {
	l := &lab{TB: t, certs: t.TempDir(), postgres: postgres, brokers: map[string]*fakeBroker{}}
	must(identity.CreateCA(l.certs, "lab"))
	must(0, identity.IssueNode(l.certs, "cp"))
	if postgres == "" {
		l.dir = t.TempDir()
	} else {
		l.urls = append(l.urls, l.startPlane("https://127.0.0.1:0"))
	}
	l.urls = append(l.urls, l.startPlane("https://127.0.0.1:0"))
	l.api = must(control.NewClient(control.ClientConfig{
		Address: strings.Join(l.urls, ","), CA: must(identity.LoadNode(l.certs, "cp")).CA(),
		APIKey: must(identity.AdminKey(l.certs)), Timeout: patience,
	}))
	t.Cleanup(l.api.Close)
	return l
}

func (l *lab) logger(name string) *slog.Logger {
	return slog.New(slog.NewTextHandler(l.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})).With("process", name)
}

// spawn runs tasks until the returned function is called or the test ends.
func (l *lab) spawn(tasks ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(l.Context())
	var running sync.WaitGroup
	for _, task := range tasks {
		running.Go(func() { task(ctx) })
	}
	stop = func() {
		cancel()
		running.Wait()
	}
	l.Cleanup(stop)
	return stop
}

func (l *lab) startPlane(url string) string {
	listener := must(net.Listen("tcp", strings.TrimPrefix(url, "https://")))
	ready := make(chan bool, 1)
	l.stopPlane = append(l.stopPlane, l.spawn(func(ctx context.Context) {
		must(0, controlplane.Run(ctx, controlplane.InstanceConfig{
			Name: "cp", Certs: l.certs, Listener: listener, Dir: l.dir, Postgres: l.postgres, Logger: l.logger("cp"),
			Ready: func(controlplane.InstanceInfo) { ready <- true },
		}))
	}))
	l.await("the control plane", func() bool { return len(ready) > 0 })
	return "https://" + listener.Addr().String()
}

func (l *lab) await(what string, done func() bool) {
	l.Helper()
	explain := func() string {
		status, err := l.api.Status(l.Context())
		return fmt.Sprintf("%.900s, %v", fmt.Sprint(status.Checks, status.Shards), err)
	}
	await.Poll{Every: 5 * time.Millisecond, Explain: explain}.True(l, what, done)
}

// fakeBroker follows the feed. It wins the elections of its shards at once.
type fakeBroker struct {
	*Agent
	stop    func()
	ended   chan error
	changed chan struct{}

	mu    sync.Mutex
	beat  brokerapi.Heartbeat
	votes map[control.ShardRef]brokerapi.Vote
	fulls int
}

// config returns the configuration of a broker with an empty data directory.
func (l *lab) config(name string) Config {
	must(0, identity.IssueNode(l.certs, name))
	return Config{
		URLs: l.urls, TLS: must(identity.LoadNode(l.certs, name)).ClientTLS(""), Cluster: "lab", Dir: l.TempDir(), Logger: l.logger(name),
		Node:    brokerapi.Node{ID: name, Address: name + ":7420", Incarnation: brokerapi.Incarnation{Disk: rand.Text(), StartID: rand.Text()}},
		Formats: control.SupportedFormats(0),
	}
}

func (l *lab) start(cfg Config) *fakeBroker {
	cfg.Node.Incarnation.Starts++
	cfg.Node.Incarnation.StartID = rand.Text()
	ctx, cancel := context.WithTimeout(l.Context(), patience)
	defer cancel()
	b := &fakeBroker{
		Agent: must(Start(ctx, cfg)), ended: make(chan error, 1), changed: make(chan struct{}, 1), votes: map[control.ShardRef]brokerapi.Vote{},
	}
	b.stop = l.spawn(b.follow, func(ctx context.Context) { b.ended <- b.Run(ctx, b) })
	l.brokers[cfg.Node.ID] = b
	return b
}

func (l *lab) startThree() *lab {
	for _, name := range []string{"b1", "b2", "b3"} {
		l.await(name, l.start(l.config(name)).CatalogCurrent)
	}
	return l
}

// isolate makes every broker report exactly these peers as unreachable.
func (l *lab) isolate(names ...string) {
	for _, b := range l.brokers {
		b.with(func() { b.beat.Unreachable = names })
	}
}

func (l *lab) create(name string, shards, replicas int) control.Stream {
	return must(l.api.CreateStream(l.Context(), "default", "default", control.StreamSpec{Name: name, Shards: &shards, Replicas: &replicas}))
}

// awaitShard waits until shard 0 of a log is in a state, at or above a generation.
func (l *lab) awaitShard(name, state string, generation uint64) (d control.ShardDocument) {
	l.Helper()
	l.await(fmt.Sprint(name, " ", state, " at ", generation), func() bool {
		if shards, err := l.api.Shards(l.Context(), "default", "default", name); err == nil {
			d = shards[0]
		}
		return d.State == state && d.Generation >= generation
	})
	return d
}

func (b *fakeBroker) with(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
	wait.Signal(b.changed)
}

func (b *fakeBroker) follow(ctx context.Context) {
	for version := uint64(0); ; {
		c, err := b.Changes(ctx, version)
		if err != nil {
			return
		}
		version = c.Version
		b.with(func() {
			if b.beat.Applied = version; c.Full {
				b.fulls++
			}
			for _, a := range c.Assignments {
				if delete(b.votes, a.Ref()); a.Leader == "" {
					b.votes[a.Ref()] = brokerapi.Vote{Shard: a.Ref(), Generation: a.Generation}
				}
			}
		})
	}
}

func (b *fakeBroker) snapshot() brokerapi.Snapshot {
	_, snap := b.catalog.snapshot()
	return snap
}

func (b *fakeBroker) Heartbeat() brokerapi.Heartbeat {
	assignments := b.snapshot().Assignments
	b.mu.Lock()
	defer b.mu.Unlock()
	h := b.beat
	h.Votes = slices.Collect(maps.Values(b.votes))
	h.Assignments = slices.Clone(h.Assignments)
	for _, a := range assignments {
		if next, ok := b.step(a); ok {
			h.Assignments = append(h.Assignments, next)
		}
	}
	return h
}

// step returns the assignment after the next action that this broker takes as a replica. The caller holds mu.
func (b *fakeBroker) step(a brokerapi.Assignment) (_ brokerapi.Assignment, ok bool) {
	if a.Replication == nil {
		return a, false
	}
	set, self := *a.Replication, b.cfg.Node
	switch p := set.Proposal; {
	case b.wins(a):
		a.Leader, a.Generation, set.LeaderStart = self.ID, a.Generation+1, self.Incarnation.StartID
	case a.Leader != self.ID || set.LeaderStart != self.Incarnation.StartID:
		return a, false
	case set.Changing:
		set.Version, set.Changing = set.Version+1, false
	case p != nil && p.Learner == "": // the fakes copy nothing, so they only drop members
		set.Version, set.Changing, set.Members = set.Version+1, true, p.Members
		gone := func(node string) bool { return !slices.Contains(p.Members, node) }
		set.Lost = slices.DeleteFunc(slices.Clone(set.Lost), gone)
		set.Copies = slices.DeleteFunc(slices.Clone(set.Copies), func(c brokerapi.Copy) bool { return gone(c.Node) })
	default:
		return a, false
	}
	a.Replication = &set
	return a, true
}

// wins reports whether a shard's replicas need a new leader, and would elect this broker. The caller holds mu.
func (b *fakeBroker) wins(a brokerapi.Assignment) bool {
	set, self := a.Replication, b.cfg.Node
	running := slices.DeleteFunc(slices.Clone(set.Members), func(m string) bool {
		return !set.Counts(m) || slices.Contains(b.beat.Unreachable, m)
	})
	switch {
	case len(running) < set.Majority():
		return false
	case slices.Contains(running, a.Leader): // only a restart ends its generation
		return a.Leader == self.ID && set.LeaderStart != self.Incarnation.StartID
	}
	return running[int(a.Shard)%len(running)] == self.ID
}

func (b *fakeBroker) HeartbeatChanged() <-chan struct{} { return b.changed }
