// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/migrate"
	"margay.dev/controlplane/internal/placement"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

type noBackend struct{}

func (noBackend) Load(context.Context, store.Head) ([]store.Row, bool, error)    { return nil, false, nil }
func (noBackend) Commit(_ context.Context, _, _ store.Head, _ []store.Row) error { return nil }
func (noBackend) Close() error                                                   { return nil }

// rig steps a coordinator and obedient fake brokers in virtual time.
type rig struct {
	*Coordinator
	t         *testing.T
	ctx       context.Context
	nodes     map[string]*fakeNode
	elector   elector
	away      []string
	slow      bool                                      // learners never catch up
	instances []brokerapi.Instance                      // as the brokers report them
	known     map[control.ShardRef]brokerapi.Assignment // what those elections have decided

	shardBytes int64 // size of every shard
	measured   int   // number of measurements that the planner has asked for
}

type fakeNode struct {
	checks   []control.StatusCheck
	warnings []control.StatusWarning

	incarnation          brokerapi.Incarnation
	down, mute, stopping bool // a mute broker reaches its peers, but not the control plane
	cutOff               bool // its peers cannot reach it
	length               uint64
	saved                uint64        // if not 0, the catalog version beyond which it saves nothing
	applied              uint64        // if not 0, the catalog version beyond which it applies nothing
	ahead                time.Duration // offset of its clock
	unfit                string
	formats              control.FormatRange // zero for this release's
	tier                 *brokerapi.TierReport
	drained              uint64 // its [brokerapi.Heartbeat.ReadOnly]
	rack                 string
	disk                 int64 // bytes above its reserve; zero if it reports no free space
	readOnly             bool  // it records no format version
	olderClients         []string
	newDirectory         bool
}

var orders = catalog.Name{Tenant: control.DefaultTenant, Namespace: control.DefaultNamespace, Name: "orders"}

// withRig runs f with brokers b1, b2, ... and a log named orders. The cluster has the lowest format
// version, and the replicas elect their leaders.
func withRig(t *testing.T, brokers int, l control.Log, f func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, ctx: t.Context(), nodes: map[string]*fakeNode{}, known: map[control.ShardRef]brokerapi.Assignment{}}
		s, err := store.Open(r.ctx, noBackend{}, store.Options{NewestFormat: nextFormat})
		r.must(err)
		r.must(migrate.Run(r.ctx, s, ""))
		r.use(s)
		for i := range brokers {
			r.wipe(fmt.Sprint("b", i+1))
		}
		l.ID, l.Name = batch.LogID{1}, orders.Name
		l.SetDefaults()
		l.OneCopy = l.Replicas == 1
		_, err = s.CreatePlaced(r.ctx, l, func(tx *store.Tx) error { return r.placeFrom(tx, &l, 0) })
		r.must(err)
		r.run(10)
		f(r)
	})
}

// use replaces the coordinator, as a restart does.
func (r *rig) use(s *store.Store) {
	r.Coordinator, r.elector, r.away = New(s, slog.New(slog.DiscardHandler), nil), elector{}, nil
	r.Policy = placement.Policy{HealAfter: time.Minute, RebalanceAfter: 5 * time.Second, MaxMoves: 4}
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) refused(err error, want code.Code, text string) {
	r.t.Helper()
	if !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
		r.t.Errorf("got %v, want %v with %q", err, want, text)
	}
}

func (r *rig) wantSubcode(err error, want code.Subcode) {
	r.t.Helper()
	if err == nil || code.From(err).Details.Subcode != want {
		r.t.Errorf("got %v, want the subcode %v", err, want)
	}
}

func (r *rig) wipe(node string) {
	if r.nodes[node] == nil {
		r.nodes[node] = &fakeNode{}
	}
	r.nodes[node].incarnation.Disk = rand.Text()
	r.must(r.restart(node))
}

func (r *rig) restart(node string) error {
	n := r.nodes[node]
	next := brokerapi.Incarnation{Disk: n.incarnation.Disk, Starts: n.incarnation.Starts + 1, StartID: rand.Text()}
	registration := brokerapi.Registration{Node: brokerapi.Node{ID: node, Rack: n.rack}, Replaces: n.incarnation.StartID, Formats: cmp.Or(n.formats, control.SupportedFormats(0))}
	registration.NewDirectory = n.newDirectory
	_, err := r.register(r.ctx, caller{node: node, incarnation: next}, registration)
	if err == nil {
		n.incarnation, n.down = next, false
	}
	return err
}

func (r *rig) snapshot() brokerapi.Snapshot {
	snap, err := r.store.Snapshot(r.ctx)
	r.must(err)
	return snap
}

func (r *rig) beat() {
	snap := r.snapshot()
	for _, a := range snap.Assignments {
		if a.Elects() {
			r.known[a.Ref()] = r.stepReplicas(a)
		}
	}
	for name, n := range r.nodes {
		h := brokerapi.Heartbeat{Node: name, Incarnation: n.incarnation, Applied: cmp.Or(n.applied, snap.Version), Stopping: n.stopping, OlderClients: n.olderClients}
		for peer, p := range r.nodes {
			if p.down || (p.cutOff && peer != name) {
				h.Unreachable = append(h.Unreachable, peer)
			}
		}
		for _, a := range snap.Assignments {
			if known, ahead := a.Merge(r.known[a.Ref()]); ahead {
				h.Assignments = append(h.Assignments, known)
			}
			switch set := a.Replication; {
			case set == nil:
			case slices.Contains(set.Retired, name) && !set.Changing:
				h.Deleted = append(h.Deleted, a.SetVersion())
			case a.Leader == "" || !r.hasMajority(set):
				h.Votes = append(h.Votes, brokerapi.Vote{Shard: a.Ref(), Generation: a.Generation, Position: brokerapi.Position{Length: n.length}})
			case a.Leader == name && (set.Changing || set.Move != nil):
				h.Progress = append(h.Progress, brokerapi.Progress{SetVersion: a.SetVersion(), Adopted: true, CaughtUp: !r.slow, Copied: 1, Total: 2})
			}
		}
		if !n.down && !n.mute {
			h.Unfit = n.unfit
			h.ReadOnly = n.drained
			status := &control.Status{Time: time.Now().Add(n.ahead), Checks: n.checks, Warnings: n.warnings, Disk: r.diskOf(name, snap)}
			beat := brokerapi.Report{
				Heartbeat: h, ClockSkew: n.ahead, Status: status, Saved: cmp.Or(n.saved, snap.Version),
				Formats: cmp.Or(n.formats, control.SupportedFormats(0)), Instances: r.instances, Tier: n.tier,
			}
			if !n.readOnly {
				beat.RecordedFormat = max(snap.Format, snap.NextFormat)
			}
			r.receive(report{received: time.Now(), Report: beat})
		}
	}
}

func (r *rig) running(set *brokerapi.Replication) []string {
	return slices.DeleteFunc(slices.Clone(set.Members), func(m string) bool { return !set.Counts(m) || r.nodes[m].down })
}

func (r *rig) hasMajority(set *brokerapi.Replication) bool {
	return len(r.running(set)) >= set.Majority()
}

// stepReplicas returns a shard's assignment after one action of its replicas.
func (r *rig) stepReplicas(catalog brokerapi.Assignment) brokerapi.Assignment {
	a, _ := catalog.Merge(r.known[catalog.Ref()])
	if a.Replication == nil {
		return a
	}
	set, running := *a.Replication, r.running(a.Replication)
	switch p := set.Proposal; {
	case !r.hasMajority(&set):
	case set.Successor != "" || !slices.Contains(running, a.Leader) || r.nodes[a.Leader].incarnation.StartID != set.LeaderStart:
		a.Leader, a.Generation = cmp.Or(set.Successor, running[int(a.Shard)%len(running)]), a.Generation+1
		set.LeaderStart = r.nodes[a.Leader].incarnation.StartID
	case set.Changing:
		set.Version, set.Changing, set.Forced = set.Version+1, false, false
	case p != nil:
		set.Version, set.Changing, set.Members, set.Learner = set.Version+1, true, p.Members, p.Learner
		gone := func(node string) bool { return node != p.Learner && !slices.Contains(p.Members, node) }
		set.Lost = slices.DeleteFunc(slices.Clone(set.Lost), gone)
		set.Copies = slices.DeleteFunc(slices.Clone(set.Copies), func(c brokerapi.Copy) bool { return gone(c.Node) })
		if p.Disk != "" {
			set.Copies = append(set.Copies, brokerapi.Copy{Node: p.Learner, Disk: p.Disk, Generation: a.Generation, Version: set.Version})
		}
	}
	a.Replication = &set
	return a
}

// run takes one step of everything per second.
func (r *rig) run(seconds int) {
	for range seconds {
		time.Sleep(time.Second)
		r.beat()
		p, away := r.plan(r.away)
		if p.stale {
			r.reportSizes()
			p, away = r.measureAndPlan(r.ctx, r.away)
		}
		r.away = away
		err := r.commit(r.ctx, p)
		r.must(err)
		r.elector, err = r.round(r.ctx, r.elector)
		r.must(err)
	}
	r.beat()
}

func (r *rig) shard() control.ShardDocument {
	shards, err := r.Shards(r.ctx, orders)
	r.must(err)
	return shards[0]
}

// settle runs until nothing moves, and checks each broker's number of copies.
func (r *rig) settle(copies ...int) {
	r.t.Helper()
	r.run(3)
	for i := 0; i < 100 && len(r.Moves(r.ctx)) > 0; i++ {
		r.run(3)
	}
	var got []int
	for _, n := range r.Nodes(r.ctx) {
		got = append(got, n.Copies)
	}
	if moves := r.Moves(r.ctx); len(moves) > 0 || (len(copies) > 0 && !slices.Equal(got, copies)) {
		r.t.Fatalf("copies = %v, want %v; moves: %+v", got, copies, moves)
	}
}

func (r *rig) move(request control.MoveRequest) error {
	_, err := r.MoveShard(r.ctx, orders, 0, request)
	return err
}
