// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/placement"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/leaderrack"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// clusterState combines the catalog with the brokers' reports, to describe nodes and shards.
type clusterState struct {
	*store.State
	policy      placement.Policy
	leaderRacks leaderrack.Rules
	brokers     map[string]placement.Broker
	all, live   fleet
	view        *election.View
	degraded    map[control.ShardRef]brokerapi.DegradedShard // degraded shards, as their leaders report them
	closed      map[replica]control.StatusShard
	denials     map[string]string
	voters      []string // see [Coordinator.Voters]
}

type replica struct {
	node, log string
	shard     uint32
}

// refreshWait bounds the wait for the database before a description falls back to the cached state.
const refreshWait = 250 * time.Millisecond

// refresh loads the latest catalog if the database responds promptly. Descriptions thus work while the
// database is down, which is when operators need them most.
func (c *Coordinator) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, refreshWait)
	defer cancel()
	_ = c.store.Refresh(ctx)
}

// withCatalog calls f with the best available catalog.
func (c *Coordinator) withCatalog(ctx context.Context, f func(*store.State)) {
	c.refresh(ctx)
	c.store.Cached(f)
}

// withClusterState calls f with the best available state of the whole cluster. On a single node, its
// cost rises with the number of shards, so a request about some logs uses [Coordinator.fleetFor].
func (c *Coordinator) withClusterState(ctx context.Context, f func(*clusterState)) {
	c.refresh(ctx)
	c.describe(c.fleet(), f)
}

// describe calls f with the cached catalog and the given reports.
func (c *Coordinator) describe(all fleet, f func(*clusterState)) {
	c.store.Cached(func(st *store.State) { f(c.newClusterState(st, all)) })
}

func (c *Coordinator) newClusterState(st *store.State, all fleet) *clusterState {
	s := &clusterState{
		State: st, policy: c.Policy, all: all, live: all.live(st), denials: c.latestDenials(),
		leaderRacks: c.LeaderRacks, degraded: map[control.ShardRef]brokerapi.DegradedShard{}, closed: map[replica]control.StatusShard{},
	}
	if c.Voters != nil {
		s.voters = c.Voters()
	}
	s.view, s.brokers = s.live.view(st), c.presence(st, all, s.live)
	for node, r := range s.live {
		for _, d := range r.Degraded {
			if s.view.Latest(st.Shards[d.Shard].Assignment).Leader == node {
				s.degraded[d.Shard] = d
			}
		}
		if r.Status != nil {
			for _, u := range r.Status.Shards.Unwell {
				s.closed[replica{node, u.Log, u.Shard}] = u
			}
		}
	}
	return s
}

// Nodes describes the brokers, in order of name.
func (c *Coordinator) Nodes(ctx context.Context) (nodes []control.NodeDocument) {
	c.refresh(ctx)
	c.describe(c.listedFleet(c.fleet), func(s *clusterState) { nodes = s.nodes() })
	return nodes
}

// Addresses is like [Coordinator.Nodes], with only the brokers' names and addresses.
func (c *Coordinator) Addresses(ctx context.Context) (nodes []control.NodeDocument) {
	c.withCatalog(ctx, func(st *store.State) {
		for _, n := range st.NodeList() {
			nodes = append(nodes, control.NodeDocument{Name: n.ID, Address: n.Address, PeerAddress: n.PeerAddress})
		}
	})
	return nodes
}

// Shards describes the shards of a log.
func (c *Coordinator) Shards(ctx context.Context, name catalog.Name) ([]control.ShardDocument, error) {
	shards := c.describeShards(ctx, catalog.Query{Class: catalog.WithSystem, Log: name.String()})
	if len(shards) == 0 {
		return nil, fmt.Errorf("log %s: %w", name, catalog.ErrNotFound)
	}
	return shards, nil
}

// LogState returns a text that changes if the log is created again, updated or given more shards.
func (c *Coordinator) LogState(ctx context.Context, name catalog.Name) (state string, err error) {
	c.withCatalog(ctx, func(st *store.State) {
		if l, ok := st.Logs[st.Names[name]]; ok {
			state = fmt.Sprint(l.ID, l.Version, l.Shards)
		}
	})
	if state == "" {
		return "", fmt.Errorf("log %s: %w", name, catalog.ErrNotFound)
	}
	return state, nil
}

// Events returns the retained events whose ID is above after, oldest first.
func (c *Coordinator) Events(ctx context.Context, after uint64) (events []control.Event) {
	c.withCatalog(ctx, func(st *store.State) {
		events = slices.DeleteFunc(slices.Clone(st.Events), func(e control.Event) bool { return e.ID <= after })
	})
	return events
}

func (s *clusterState) nodes() (nodes []control.NodeDocument) {
	for _, n := range s.NodeList() {
		d := control.NodeDocument{
			Name: n.ID, State: control.NodeDown, Reason: "no recent heartbeat",
			Address: n.Address, PeerAddress: n.PeerAddress, Rack: n.Rack, Draining: s.Nodes[n.ID].Draining,
			Leads: s.Leads[n.ID], Copies: s.Copies[n.ID], LastSeen: s.all[n.ID].received.UTC(), Voter: s.votes(n.ID),
			ControlAddress: s.Member(n.ID).Address,
		}
		if r, up := s.live[n.ID]; up {
			d.State, d.Reason = control.NodeUp, strings.Join(r.faults(), "; ")
			d.Unreachable, d.ClockSkewMS = r.Unreachable, r.ClockSkew.Milliseconds()
			if r.Status != nil {
				d.Version = r.Status.Version
			}
		} else if denial := s.denials[n.ID]; denial != "" {
			d.Reason = "refused: " + denial
		}
		nodes = append(nodes, d)
	}
	return nodes
}

func (r *report) faults() (faults []string) {
	if r.Unfit != "" {
		faults = append(faults, r.Unfit)
	} else if r.ClockSkew.Abs() > maxSkew { // other clocks agree with the broker's
		faults = append(faults, fmt.Sprintf("the control plane's clock differs from the brokers' by %v", -r.ClockSkew.Round(100*time.Millisecond)))
	}
	if len(r.Unreachable) > 0 {
		faults = append(faults, "cannot reach "+strings.Join(r.Unreachable, ", "))
	}
	if r.Status != nil {
		for _, check := range r.Status.Checks {
			if !check.OK {
				faults = append(faults, check.Reason)
			}
		}
	}
	return faults
}

func (s *clusterState) shard(a store.Shard) control.ShardDocument {
	l := s.Logs[a.Log]
	// While the database is down, only the brokers know the result of an election.
	a.Assignment = s.view.Latest(a.Assignment)
	if a.Replication != nil {
		if !a.Replication.Counts(a.Leader) || s.view.Leaderless(a.Assignment, a.Leader) {
			a.Leader = ""
		}
	}
	d := control.ShardDocument{
		Log: l.FullName(), Shard: a.Shard, Leader: a.Leader, Generation: a.Generation, Replicas: a.Members(), Lost: a.Lost(),
		Behind: behind(s.degraded[a.Ref()]),
	}
	var faults []string
	available := 0
	for _, m := range d.Replicas {
		follower := a.Leader != "" && m != a.Leader
		switch {
		case slices.Contains(d.Lost, m):
			faults = append(faults, m+" lost its copy")
			continue
		case follower && s.view.Live(m) && !s.view.Linked(a.Leader, m):
			faults, d.Lagging = append(faults, m+" has no link to the leader"), append(d.Lagging, m)
			continue
		case follower && !s.view.Linked(a.Leader, m), !follower && !s.view.Live(m):
			faults, d.Lagging = append(faults, m+" is unreachable"), append(d.Lagging, m)
			continue
		case slices.Contains(s.degraded[a.Ref()].Lagging, m):
			faults, d.Lagging = append(faults, s.whyLagging(a.Leader, m)), append(d.Lagging, m)
		}
		if slices.ContainsFunc(s.live[m].Damaged, func(x brokerapi.Loss) bool { return x.Shard == a.Ref() }) {
			faults = append(faults, m+" has a damaged copy")
		}
		available++
	}
	if len(d.Replicas) < l.Replicas {
		faults = append(faults, fmt.Sprintf("%d of %d replicas", len(d.Replicas), l.Replicas))
	}
	state, summary := s.condition(a, d.Log, available)
	if summary != "" {
		faults = slices.Insert(faults, 0, summary)
	}
	if d.State, d.Reason = state, strings.Join(slices.Compact(faults), "; "); state == control.ShardOnline && len(faults) > 0 {
		d.State = control.ShardUnderReplicated
	}
	return d
}

// whyLagging names the broker that makes a follower lag.
func (s *clusterState) whyLagging(leader, follower string) string {
	for _, node := range []string{leader, follower} {
		if strings.HasPrefix(s.live[node].Unfit, "its links are slow") {
			return node + " has slow links"
		}
	}
	return follower + " is lagging"
}

// onlyCopyDamaged reports whether a shard has one copy, which is known to be damaged.
func (s *clusterState) onlyCopyDamaged(a store.Shard) bool {
	if a.Replication != nil || len(s.closed) == 0 {
		return s.view.OnlyCopyDamaged(a.Assignment)
	}
	l := s.Logs[a.Log]
	return s.closed[replica{a.Leader, l.FullName(), a.Shard}].State == "quarantined"
}

func behind(d brokerapi.DegradedShard) map[string]uint64 {
	if len(d.Behind) == 0 || len(d.Behind) != len(d.Lagging) {
		return nil
	}
	lag := make(map[string]uint64, len(d.Lagging))
	for i, node := range d.Lagging {
		lag[node] = d.Behind[i]
	}
	return lag
}

// condition returns whether a shard is served, and if not, why.
func (s *clusterState) condition(a store.Shard, log string, available int) (state, reason string) {
	r := a.Replication
	closed, isClosed := s.closed[replica{a.Leader, log, a.Shard}]
	degraded, isDegraded := s.degraded[a.Ref()]
	canLead := func(m string) bool { return r.Counts(m) && s.view.Live(m) && s.view.ReachesMajority(r, m) }
	due := s.view.Due(a.Assignment)
	electable := r != nil && (due != "" || a.Leader == "") && slices.ContainsFunc(r.Members, canLead)
	switch {
	case r == nil && available == 0:
		return control.ShardUnavailable, "the shard has no other copy"
	case r != nil && available < r.Majority():
		return control.ShardUnavailable, fmt.Sprintf("no majority (%d of %d replicas are needed)", r.Majority(), len(r.Members))
	case a.Leader == "" && !slices.ContainsFunc(r.Members, canLead):
		return control.ShardUnavailable, "no replica can reach a majority"
	case (a.Leader == "" || due != "") && s.view.OnlyCopyDamaged(a.Assignment):
		return control.ShardUnavailable, "the shard has no other copy"
	case a.Leader == "":
		return control.ShardElecting, "waiting for votes"
	case electable && !isClosed:
		return control.ShardElecting, due
	case isClosed && closed.State == "open":
		return control.ShardUnavailable, "the leader cannot write: " + closed.Reason
	case isClosed && closed.State != "opening":
		return control.ShardUnavailable, closed.State + ": " + closed.Reason
	case isClosed && r == nil:
		return control.ShardOpening, closed.Reason
	case isDegraded && !degraded.Serving, r != nil && s.view.Live(a.Leader) && s.live[a.Leader].Applied < a.LedSince:
		return control.ShardOpening, "the leader is not serving yet"
	}
	return control.ShardOnline, ""
}
