// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/placement"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// operate runs an operator's request in one transaction.
func (c *Coordinator) operate(ctx context.Context, f func(*store.Tx, *clusterState) ([]election.Decision, error)) error {
	if c.local != nil {
		return code.New(code.BadRequest, "a single node holds every shard; this operation needs a cluster")
	}
	return c.reassign(ctx, func(tx *store.Tx) ([]election.Decision, error) {
		return f(tx, c.newClusterState(tx.State, c.fleet()))
	})
}

// Moves returns the running moves, followed by the pending ones.
func (c *Coordinator) Moves(ctx context.Context) []control.MoveDocument {
	if c.local != nil || c.atRest(ctx) {
		return nil
	}
	moves, _ := c.moves(ctx, func(store.Shard) bool { return true })
	return moves
}

// notePlan remembers the catalog's head if no shard moves or needs to, and the passing of time alone
// cannot change that. [Coordinator.Moves] then need not plan again.
func (c *Coordinator) notePlan(head store.Head, cluster placement.Cluster, result placement.Result) {
	moving := func(s placement.Shard) bool { return placement.Set(s.Assignment).Move != nil }
	switch {
	case len(result.Start)+len(result.Pending) > 0, slices.ContainsFunc(cluster.Shards, moving):
		c.restingHead.Store(nil)
	case cluster.Rebalance, slices.ContainsFunc(cluster.Brokers, troubled): // a move may be due after a delay
		c.restingHead.Store(nil)
	default:
		c.restingHead.Store(&head)
	}
}

// atRest reports whether the planner's latest finding, that nothing moves, still holds.
func (c *Coordinator) atRest(ctx context.Context) (resting bool) {
	head := c.restingHead.Load()
	if head == nil {
		return false
	}
	c.withClusterState(ctx, func(s *clusterState) {
		resting = s.Head == *head && !slices.ContainsFunc(slices.Collect(maps.Values(s.brokers)), troubled)
	})
	return resting
}

// troubled reports whether a broker's condition can cause moves without a change of the catalog.
func troubled(b placement.Broker) bool { return !b.Up || b.Unfit || b.LostStore || b.RecentlyFull }

// moves describes the moves of the selected shards, and counts those shards.
func (c *Coordinator) moves(ctx context.Context, selects func(store.Shard) bool) (moves []control.MoveDocument, shards int) {
	var cluster placement.Cluster
	names, idle := map[batch.LogID]string{}, map[control.ShardRef]bool{}
	c.withClusterState(ctx, func(s *clusterState) {
		cluster = s.cluster()
		for id, l := range s.Logs {
			names[id] = l.FullName()
		}
		for ref, a := range s.Shards {
			switch {
			case !selects(a):
			case placement.Set(a.Assignment).Move == nil:
				idle[ref] = true
			default:
				moves = append(moves, s.runningMove(a.Assignment))
			}
		}
	})
	c.addSizes(&cluster)
	running, result := len(moves), placement.Plan(cluster)
	for _, g := range slices.Concat(result.Start, result.Pending) {
		if a := g.Shard; idle[a.Ref()] {
			moves = append(moves, control.MoveDocument{
				Log: names[a.Log], Shard: a.Shard, Reason: g.Reason, State: control.MovePending,
				From: placement.Set(a).Members, Waiting: cmp.Or(g.Waiting, "the control plane has not yet stored the move"),
			})
		}
	}
	byName := func(x, y control.MoveDocument) int {
		return cmp.Or(cmp.Compare(x.Log, y.Log), cmp.Compare(x.Shard, y.Shard))
	}
	slices.SortFunc(moves[:running], byName)
	slices.SortFunc(moves[running:], byName)
	return moves, running + len(idle)
}

func (s *clusterState) runningMove(a brokerapi.Assignment) control.MoveDocument {
	l, m, progress := s.Logs[a.Log], a.Replication.Move, s.view.Progress(a)
	return control.MoveDocument{
		Log: l.FullName(), Shard: a.Shard, Reason: publicReason(m), State: control.MoveRunning, From: m.From, To: m.To, Leader: m.Leader,
		Copied: progress.Copied, Total: progress.Total, Waiting: s.view.Decide(a).Blocked,
	}
}

// MoveShard starts the move that an operator asks for.
func (c *Coordinator) MoveShard(ctx context.Context, log catalog.Name, shard uint32, r control.MoveRequest) (out control.MoveDocument, err error) {
	c.awaitStoreCheck(ctx, log, shard, cmp.Or(r.Leader, r.To))
	err = c.operate(ctx, func(tx *store.Tx, s *clusterState) ([]election.Decision, error) {
		a, err := s.findShard(log, shard)
		if err != nil {
			return nil, err
		}
		g, err := s.goal(a, r)
		if err != nil {
			return nil, err
		}
		if r.To == "" && r.Leader == a.Leader {
			out = control.MoveDocument{
				Log: log.String(), Shard: shard, Reason: g.Reason, State: control.MoveDone, From: g.To, To: g.To, Leader: g.Leader,
			}
			return nil, nil
		}
		if why := placement.Admit(s.cluster(), g); why != "" {
			return nil, code.New(code.Conflict, "cannot move %s: %s", s.name(a), why)
		}
		due := tx.Meta.Rebalance
		if due != nil && !slices.Contains(due.Exempt, a.Ref()) {
			due = &store.Rebalance{Requested: due.Requested, Exempt: append(slices.Clone(due.Exempt), a.Ref())}
		}
		nextEpoch(tx, due)
		d := start(g)
		out = s.runningMove(d.Assignment)
		return []election.Decision{d}, nil
	})
	return out, err
}

// goal checks a request against the shard and the brokers.
func (s *clusterState) goal(a store.Shard, r control.MoveRequest) (placement.Goal, error) {
	electing, _ := s.view.Switch(a.Assignment) // [Coordinator.Run] may not have stored that yet
	g := placement.Goal{Shard: electing, To: slices.Clone(a.Members()), Leader: r.Leader, Reason: control.MoveOperator}
	refuse := func(c code.Code, format string, args ...any) (placement.Goal, error) {
		return g, code.New(c, "cannot move %s, which is on %s: %s", s.name(a), strings.Join(a.Members(), ","), fmt.Sprintf(format, args...))
	}
	if r.From == "" && r.To != "" && len(g.To) == 1 {
		r.From = g.To[0]
	}
	if (r.From == "") != (r.To == "") || r.To+r.Leader == "" {
		return refuse(code.BadRequest, "name the brokers to move a copy from and to, or a leader")
	}
	for _, node := range []string{r.To, r.Leader} {
		switch b, known := s.brokers[node]; {
		case node == "":
		case !known:
			return g, unknownNode(node)
		case !b.Up:
			return refuse(code.Conflict, "%s is down", node)
		case b.Draining:
			return refuse(code.Conflict, "%s is draining", node)
		case b.Unfit && (!b.WrongClock || node == r.Leader):
			return refuse(code.Conflict, "broker %s cannot accept the shard: %s", node, cmp.Or(s.live[node].Unfit, "it is stopping, or cut off from other brokers"))
		case s.live.expectsStore(node): // a store that is merely slow must not fail the request
		case b.LacksStore && s.Logs[a.Log].Tiered && s.live.anyHasStore() && (node == r.Leader || len(g.To) == 1):
			return refuse(code.Conflict, "%s cannot use the store of tiered streams; see `margay status`", node)
		}
	}
	switch from := slices.Index(g.To, r.From); {
	case placement.Set(a.Assignment).Move != nil:
		return refuse(code.Conflict, "it is already moving; see `margay move list`")
	case r.To == "":
	case s.onlyCopyDamaged(a):
		return refuse(code.Conflict, placement.OnlyCopyDamaged)
	case from < 0:
		return refuse(code.Conflict, "%.100q has no copy", r.From)
	case slices.Contains(g.To, r.To):
		return refuse(code.Conflict, "%s already has a copy", r.To)
	default:
		g.To[from] = r.To
	}
	if r.Leader != "" && !slices.Contains(g.To, r.Leader) {
		return refuse(code.Conflict, "%s cannot lead without a copy", r.Leader)
	}
	return g, nil
}

// CancelMove returns a shard to the replicas that it had before its move. If the move is part of a
// rebalance, that rebalance starts no further moves.
func (c *Coordinator) CancelMove(ctx context.Context, log catalog.Name, shard uint32) error {
	return c.operate(ctx, func(tx *store.Tx, s *clusterState) ([]election.Decision, error) {
		a, err := s.findShard(log, shard)
		if err != nil {
			return nil, err
		}
		m, due := placement.Set(a.Assignment).Move, tx.Meta.Rebalance
		if m == nil {
			return nil, code.New(code.NotFound, "%s has no running move", s.name(a))
		}
		const refused = "cannot cancel the move of %s: %s"
		switch m.Reason {
		case control.MoveHeal:
			return nil, code.New(code.Conflict, refused, s.name(a), "it replaces a missing copy")
		case control.MoveDrain:
			return nil, code.New(code.Conflict, refused, s.name(a), "cancel the drain with `margay node drain NAME --cancel`")
		case control.MoveReplicas:
			return nil, code.New(code.Conflict, refused, s.name(a), "change the log's replicas instead")
		case control.MoveRebalance:
			due = nil
		}
		nextEpoch(tx, due)
		return []election.Decision{undo(a)}, nil
	})
}

// publicReason returns one of the reasons that the API's clients know.
func publicReason(m *brokerapi.Move) string {
	if m.Reason == election.MoveIsolate {
		return control.MoveOperator
	}
	return m.Reason
}

func undo(a store.Shard) election.Decision {
	return start(placement.Goal{Shard: a.Assignment, To: a.Replication.Move.From, Reason: control.MoveCancel})
}

// Rebalance starts a rebalance without the settling delay.
func (c *Coordinator) Rebalance(ctx context.Context) error {
	return c.operate(ctx, func(tx *store.Tx, s *clusterState) ([]election.Decision, error) {
		for _, n := range s.NodeList() {
			if b := s.brokers[n.ID]; b.Down && !b.Draining && !s.policy.Absent(b) {
				return nil, code.New(code.Conflict, "cannot rebalance while %s is down: start, drain or remove it", b.ID)
			}
		}
		nextEpoch(tx, &store.Rebalance{Requested: true})
		return nil, nil
	})
}

func (s *clusterState) findShard(log catalog.Name, shard uint32) (store.Shard, error) {
	l, err := s.Named(log)
	if err != nil {
		return store.Shard{}, fmt.Errorf("log %s: %w", log, err)
	}
	a, ok := s.Shards[control.ShardRef{Log: l.ID, Shard: shard}]
	if !ok {
		return a, code.New(code.NotFound, "%s has no shard %d: its shards are 0 to %d", log, shard, l.Shards-1)
	}
	return a, nil
}

func (s *clusterState) name(a store.Shard) string {
	l := s.Logs[a.Log]
	return fmt.Sprintf("%s shard %d", l.FullName(), a.Shard)
}
