// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"errors"
	"slices"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/logs"
	"margay.dev/controlplane/internal/placement"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// applyWait bounds the wait for brokers to apply a change. It is above a heartbeat's life, so a
// broker that is not waited for knows that its catalog may be out of date.
const applyWait = 3 * time.Second

// Logs returns the service that manages a cluster's logs. It places new shards, and returns from a
// change once the live brokers have applied it.
func (c *Coordinator) Logs() *logs.Service {
	return &logs.Service{
		Store: clusterLogs{c.store, c}, Wall: time.Now, Brokers: c.brokers, Grow: c.Grow, CheckTier: c.CheckTier,
	}
}

func (c *Coordinator) brokers(ctx context.Context) (n int, err error) {
	err = c.store.View(ctx, func(st *store.State) error {
		if n = accepting(st); n == 0 {
			return code.New(code.Unavailable, "no broker has registered yet, or all are draining: start one with `margay broker`")
		}
		return nil
	})
	return n, err
}

type clusterLogs struct {
	catalog.Logs
	c *Coordinator
}

func (s clusterLogs) Create(ctx context.Context, l control.Log, _ string) (control.Log, error) {
	s.c.awaitExpected(ctx)
	stored, err := s.c.store.CreatePlaced(ctx, l, func(tx *store.Tx) error { return s.c.placeFrom(tx, &l, 0) })
	if err == nil || errors.Is(err, catalog.ErrExists) {
		s.c.AwaitApplied(ctx, stored.Version)
	}
	return stored, err
}

func (s clusterLogs) Update(ctx context.Context, n catalog.Name, version uint64, change func(*control.Log) error) (control.Log, error) {
	l, err := s.Logs.Update(ctx, n, version, change)
	if err == nil {
		s.c.AwaitApplied(ctx, l.Version)
	}
	return l, err
}

func (s clusterLogs) Delete(ctx context.Context, n catalog.Name, version uint64, allow func(*control.Log) error) error {
	err := s.Logs.Delete(ctx, n, version, allow)
	if err == nil {
		s.c.AwaitApplied(ctx, s.c.store.Head().Version)
	}
	return err
}

func checkAccepting(st *store.State, replicas int) error {
	if n := accepting(st); n < replicas {
		return code.New(code.Unavailable, "%d replicas need one broker each, but only %d brokers accept new shards", replicas, n)
	}
	return nil
}

// placeFrom assigns the shards of l that have at least the given number.
func (c *Coordinator) placeFrom(tx *store.Tx, l *control.Log, first int) error {
	if err := checkAccepting(tx.State, l.Replicas); err != nil {
		return err
	}
	// An added shard may have existed before a restore, which has raised the other shards' generations
	// above all that clients have seen. Starting from those, it repeats none either.
	var generation uint64
	if first == 0 {
		generation = tx.FirstGeneration(l)
	}
	logLeads, logCopies := map[string]int{}, map[string]int{}
	for s := range tx.ShardsOf(l.ID) {
		generation = max(generation, s.Generation)
		logLeads[s.Leader]++
		for _, member := range s.Members() {
			logCopies[member]++
		}
	}
	if c.local != nil {
		node := c.local().Node
		for shard := first; shard < l.Shards; shard++ {
			tx.Assign(brokerapi.Assignment{Log: l.ID, Shard: uint32(shard), Leader: node, Generation: generation})
		}
		return nil
	}
	live := c.fleet().live(tx.State)
	suspects := live.suspects()
	needsStore := l.Tiered && live.anyHasStore()
	leaderRack := c.LeaderRacks.For(l.FullName())
	var nodes []placement.Node
	for id, n := range tx.Nodes {
		if n.Draining {
			continue
		}
		r, up := live[id]
		nodes = append(nodes, placement.Node{
			ID: id, Rack: n.Rack, Leads: tx.Leads[id], Copies: tx.Copies[id], LogLeads: logLeads[id], LogCopies: logCopies[id],
			Down: (!up && !c.expected(n)) || suspects[id], Unfit: r.unfit() || (needsStore && !live.hasStore(id)),
			LeadsFirst: leaderRack != "" && n.Rack == leaderRack,
			Overfull:   l.Storage != control.StorageMemory && c.disks.isOverfull(id),
		})
	}
	view := election.NewView(tx.NodeList(), nil)
	for i, set := range placement.Place(nodes, l.ID, l.Shards-first, l.Replicas) {
		a := brokerapi.Assignment{Log: l.ID, Shard: uint32(first + i), Leader: set[0], Generation: generation}
		if len(set) > 1 {
			slices.Sort(set)
			a.Generation = max(generation, 1)
			a.Replication = &brokerapi.Replication{Members: set, LeaderStart: tx.Nodes[a.Leader].Incarnation.StartID}
		}
		a, _ = view.Switch(a)
		tx.Assign(a)
	}
	return nil
}

// AwaitApplied waits, for a bounded time, until every live broker has applied version. Running out of
// time is not an error: the change is stored either way.
func (c *Coordinator) AwaitApplied(ctx context.Context, version uint64) {
	c.awaitBrokers(ctx, applyWait, func(r report, up bool) bool { return up && r.Applied >= version })
}

// awaitExpected waits until each broker has been heard or counts as down. Just after a start, a shard
// could otherwise be placed on a broker that has long been down.
func (c *Coordinator) awaitExpected(ctx context.Context) {
	c.awaitBrokers(ctx, brokerapi.HeartbeatLife, func(_ report, up bool) bool { return up })
}

// awaitBrokers waits up to limit until done holds for every broker that is live or expected.
func (c *Coordinator) awaitBrokers(ctx context.Context, limit time.Duration, done func(r report, up bool) bool) {
	timeout := time.After(limit)
	for {
		heard, behind := c.nextHeartbeat(), false
		c.store.Cached(func(st *store.State) {
			live := c.fleet().live(st)
			for id, n := range st.Nodes {
				if r, up := live[id]; (up || c.expected(n)) && !done(r, up) {
					behind = true
				}
			}
		})
		if !behind {
			return
		}
		select {
		case <-heard:
		case <-timeout:
			return
		case <-ctx.Done():
			return
		}
	}
}
