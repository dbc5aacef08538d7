// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/storage"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// trio is three stepped hosts with one replicated shard, for tests that need an exact schedule.
// The replicas elect the leader, and the test plays the control plane.
type trio struct {
	t        *testing.T
	now      time.Duration
	a, b, c  *member
	catalog  brokerapi.Snapshot
	queue    []func() // messages in flight
	full     []*pipe  // narrow pipes that wait for drain
	answers  *hosttest.Answers
	sent     uint64
	messages [256]int // delivered, by kind

	favored *member                // if set, the polls of the other members are lost, so only it campaigns
	sending func(*replica.Message) // if set, it is called before each message is sent

	// The store of all three, which is nil unless the log is tiered, and the faults of its directory.
	store       tier.Store
	storeFaults *faultfs.FS
}

type member struct {
	*host.Stepped
	outOfContact bool // the broker does not reach the control plane
	node         brokerapi.Node
	cluster      *host.Cluster
	table        *router.Table
	disk         *memfs.FS
	dir          *storage.Dir
	faults       *faultfs.FS
	plane        host.ControlPlane
	ahead        time.Duration // offset of its wall clock
	cutOff       bool          // from its peers and the control plane
	staleCatalog bool          // it receives no changes
	unvouched    bool          // the control plane does not wait for it
	slow         bool          // its replica is not stepped, but it responds to pings
	narrow       bool          // each of its connections queues one message with batches at a time
}

// newTrio returns a trio whose shard is on all three brokers and led by a.
func newTrio(t *testing.T, edit func(*control.Log)) *trio {
	t.Helper()
	return newTrioOn(t, edit, "a", "b", "c")
}

// newTrioOn returns a trio whose shard is on the given members and led by a. The catalog does not
// change unless the test changes it.
func newTrioOn(t *testing.T, edit func(*control.Log), members ...string) *trio {
	t.Helper()
	x := newBrokers(t, edit)
	x.place(members...)
	x.run(2 * time.Second)
	return x
}

// newBrokers returns a trio that has yet to run, and whose shard has no assignment.
func newBrokers(t *testing.T, edit func(*control.Log)) *trio {
	t.Helper()
	x := &trio{t: t, now: time.Second, answers: hosttest.NewAnswers()}
	x.catalog.Format = control.NewestFormat()
	x.catalog.Logs = []control.Log{hosttest.Log(edit)}
	if x.catalog.Logs[0].Tiered {
		x.addStore()
	}
	x.a, x.b, x.c = x.add("a"), x.add("b"), x.add("c")
	return x
}

// addStore creates a store that the cluster owns.
func (x *trio) addStore() {
	x.catalog.Cluster = "c1"
	x.storeFaults = faultfs.Wrap(memfs.New(rand.New(rand.NewPCG(1, 1))))
	dir := tier.NewDir(x.storeFaults, "/store")
	x.store = dir
	x.want(dir.Create() == nil && tier.Claim(x.t.Context(), dir, tier.Owner{Cluster: "c1"}) == nil, "the store cannot be claimed")
}

func (x *trio) add(name string) *member {
	m := &member{table: router.NewTable(name), disk: memfs.New(rand.New(rand.NewPCG(1, 1)))}
	x.boot(m, name, func(dir *storage.Dir) brokerapi.Incarnation {
		return brokerapi.Incarnation{Disk: dir.Disk(), Starts: 1, StartID: name}
	})
	x.catalog.Nodes = append(x.catalog.Nodes, m.node)
	return m
}

// forgetful is a control plane that only accepts the removal of deleted logs.
type forgetful struct {
	host.ControlPlane
	forgotten int
}

func (f *forgetful) Forget(_ context.Context, ids ...batch.LogID) error {
	f.forgotten += len(ids)
	return nil
}

// boot starts a host on m's disk.
func (x *trio) boot(m *member, name string, identify func(*storage.Dir) brokerapi.Incarnation) {
	if m.plane == nil {
		m.plane = &forgetful{}
	}
	m.faults = faultfs.Wrap(m.disk)
	dir, err := storage.OpenDir(m.faults, "/data", storage.Identity{Node: name, Cluster: "c1"})
	x.want(err == nil, "open: %v", err)
	m.dir = dir
	m.node = brokerapi.Node{ID: name, Incarnation: identify(dir)}
	m.cluster, err = host.OpenCluster(host.ClusterConfig{
		Dir: dir, Incarnation: m.node.Incarnation, Boot: func() time.Duration { return x.now },
		CatalogCurrent: func() bool { return !m.outOfContact },
		CatalogVouched: func() bool { return !m.unvouched },
	})
	x.want(err == nil, "open: %v", err)
	clock := func() time.Time { return time.Unix(1e9, 0).Add(x.now) }
	m.Stepped = host.NewStepped(host.Config{
		Node: name, FS: m.faults, Dir: dir, Table: m.table, Cluster: m.cluster, Clock: clock, Reserve: 256 << 10,
		Wall: func() time.Time { return clock().Add(m.ahead) }, ControlPlane: m.plane, Tier: host.TierConfig{Store: x.store},
	})
}

func (x *trio) all() []*member { return []*member{x.a, x.b, x.c} }

// pipe is one direction of a connection.
type pipe struct {
	x        *trio
	from, to *member
	remote   *host.PeerSession
	broken   bool
	full     bool
	drained  func()
}

func (p *pipe) HasCapacity(wake func()) bool {
	p.drained = wake
	return !p.full
}

// drain empties a narrow pipe's queue.
func (p *pipe) drain() {
	if p.full = false; p.drained != nil {
		p.drained()
	}
}

func (p *pipe) Close() { p.broken = true }

func (p *pipe) Send(m *replica.Message) bool {
	if p.x.sending != nil {
		p.x.sending(m)
	}
	if m.Kind == replica.Poll && p.x.favored != nil && p.from != p.x.favored {
		return true
	}
	if p.from.narrow && len(m.Batches) > 0 {
		if p.full {
			return false
		}
		p.full, p.x.full = true, append(p.x.full, p)
	}
	c := *m
	c.Batches = nil
	for _, b := range m.Batches {
		c.Batches = append(c.Batches, slices.Clone(b))
	}
	if p.broken = p.broken || p.from.cutOff || p.to.cutOff; !p.broken && p.remote != nil {
		p.x.messages[m.Kind]++
		p.x.queue = append(p.x.queue, func() { p.remote.Receive(&c, nil) })
	}
	return true
}

func (x *trio) run(d time.Duration) {
	for end := x.now + d; ; x.now += host.TickInterval {
		for _, m := range x.all() {
			if !m.cutOff && !m.staleCatalog {
				m.Apply(x.t.Context(), x.catalog)
			}
		}
		x.settle()
		if x.now >= end {
			return
		}
		for _, m := range x.all() {
			m.cluster.Tick()
			for _, to := range x.all() {
				if !m.cutOff && !to.cutOff && slices.ContainsFunc(m.cluster.Undialed(), func(n brokerapi.Node) bool { return n.ID == to.node.ID }) {
					out, back := &pipe{x: x, from: m, to: to}, &pipe{x: x, from: to, to: m}
					out.remote, _ = to.cluster.Connect(m.node.ID, m.node.Incarnation, false, back)
					if out.remote != nil {
						back.remote, _ = m.cluster.Connect(to.node.ID, to.node.Incarnation, true, out)
					}
				}
			}
		}
	}
}

// settle runs until no message is in flight and no replica is busy.
func (x *trio) settle() {
	for i, busy := 0, true; busy; i++ {
		x.want(i < 10_000, "the replicas never become idle")
		for ; len(x.queue) > 0; x.queue = x.queue[1:] {
			x.queue[0]()
		}
		busy = false
		for _, m := range x.all() {
			if m.slow {
				continue
			}
			for _, r := range m.Replicas() {
				m.TurnReplica(x.t.Context(), r)
			}
			for _, s := range m.Shards() {
				m.Turn(x.t.Context(), s)
			}
			for m.Jobs() > 0 {
				m.Work(x.t.Context())
			}
			busy = busy || slices.ContainsFunc(m.Replicas(), (*host.Replica).Busy) || len(x.queue) > 0
		}
	}
}

// shard returns the shard that m routes clients to, or nil.
func (x *trio) shard(m *member) *host.Shard {
	s, _ := m.table.Load().Resolve(router.LogID(x.catalog.Logs[0].ID), 0).Shard.(*host.Shard)
	return s
}

// publish sends a record with a key of its own and returns its correlation id.
func (x *trio) publish(m *member) uint64 {
	x.t.Helper()
	x.sent++
	x.want(x.shard(m) != nil, "%s does not serve", m.node.ID)
	record := batch.Record{Key: fmt.Append(nil, x.sent), Value: hosttest.Value(x.sent), Timestamp: 1}
	if err := x.shard(m).Submit(hosttest.RequestOf(x.t, x.answers, x.sent, record)); err != nil {
		x.answers.Errs[x.sent] = err
	}
	x.settle()
	return x.sent
}

func (x *trio) acked(id uint64) bool { return x.answers.Acks[id].Committed }

func (x *trio) want(ok bool, format string, args ...any) {
	x.t.Helper()
	if !ok {
		x.t.Fatalf(format+"\nerrors: %v", append(args, x.answers.Errs)...)
	}
}

// wantSameLogs compares the three copies batch by batch.
func (x *trio) wantSameLogs() {
	x.t.Helper()
	var logs [3][]string
	for i, m := range x.all() {
		log, _ := m.Replicas()[0].Inspect()
		for seq := log.State().StartSequence; seq < log.State().Length; seq++ {
			data, err := log.Read(seq, seq+1, 1)
			x.want(err == nil, "read: %v", err)
			b := batch.Batch(data)
			logs[i] = append(logs[i], fmt.Sprintf("%d/%d/%x", seq, b.Generation(), b.Produced()))
		}
		x.want(slices.Equal(logs[i], logs[0]), "the %d batches of %s differ from the %d of a", len(logs[i]), m.node.ID, len(logs[0]))
	}
}
