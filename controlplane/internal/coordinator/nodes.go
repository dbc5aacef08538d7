// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/placement"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	maxNamedShards = 10 // most shards that a refusal names
	maxDrainMoves  = 100
)

func unknownNode(node string) error {
	return code.New(code.NotFound, "no broker is named %.100q: see `margay node list`", node).WithSubcode(code.UnscopedName)
}

// accepting counts the brokers that may receive copies.
func accepting(st *store.State) (n int) {
	for _, node := range st.Nodes {
		if !node.Draining {
			n++
		}
	}
	return n
}

// dependsOn reports whether a shard has a copy on node, is about to, or is still giving it up.
func dependsOn(a store.Shard, node string) bool {
	r := placement.Set(a.Assignment)
	return r.Holds(node) || (r.Move != nil && (slices.Contains(r.Move.To, node) || (r.Changing && slices.Contains(r.Retired, node))))
}

// shardsWhere names the shards that satisfy f, or returns "".
func (s *clusterState) shardsWhere(f func(store.Shard) bool) string {
	var names []string
	for _, a := range s.Shards {
		if f(a) {
			names = append(names, s.name(a))
		}
	}
	slices.Sort(names)
	if more := len(names) - maxNamedShards; more > 0 {
		names = append(names[:maxNamedShards], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(names, ", ")
}

// DrainNode marks a broker as draining. The planner then moves its copies away.
func (c *Coordinator) DrainNode(ctx context.Context, node string) error {
	return c.operate(ctx, func(tx *store.Tx, s *clusterState) ([]election.Decision, error) {
		n, ok := s.Nodes[node]
		if !ok {
			return nil, unknownNode(node)
		} else if n.Draining {
			return nil, nil
		}
		others := accepting(s.State) - 1
		blocks := func(a store.Shard) bool {
			l := s.Logs[a.Log]
			return dependsOn(a, node) && l.Replicas > others && (!l.System() || others == 0)
		}
		if names := s.shardsWhere(blocks); names != "" {
			return nil, code.New(code.Conflict, "cannot drain %s: too few brokers would remain for %s; add a broker or lower the replicas first", node, names)
		}
		if err := s.checkVoteCanMove(node); err != nil {
			return nil, err
		}
		for _, name := range systemLogs() {
			if l, err := s.Named(name); err == nil && others > 0 && l.Replicas > others {
				setReplicas(tx, l, others)
			}
		}
		n.Draining = true
		tx.PutNode(n)
		nextEpoch(tx, tx.Meta.Rebalance)
		tx.Record(control.Event{Kind: control.EventDrain, Node: node, Message: fmt.Sprintf("draining %d copies from %s", s.Copies[node], node)})
		return nil, nil
	})
}

// CancelDrain lets a broker hold copies again. It keeps those that it has not given up yet, unless
// their move also adds replicas.
func (c *Coordinator) CancelDrain(ctx context.Context, node string) error {
	return c.operate(ctx, func(tx *store.Tx, s *clusterState) (undone []election.Decision, _ error) {
		n, ok := s.Nodes[node]
		if !ok {
			return nil, unknownNode(node)
		} else if !n.Draining {
			return nil, nil
		}
		for _, a := range s.Shards {
			if onlyDrains(placement.Set(a.Assignment), node) {
				undone = append(undone, undo(a))
			}
		}
		n.Draining = false
		tx.PutNode(n)
		c.brokersChanged(tx)
		tx.Record(control.Event{Kind: control.EventDrain, Node: node, Message: "the drain of " + node + " was cancelled"})
		return undone, nil
	})
}

// onlyDrains reports whether a shard's move drains node without also raising the number of copies.
func onlyDrains(r *brokerapi.Replication, node string) bool {
	m := r.Move
	return m != nil && m.Reason == control.MoveDrain && r.Counts(node) &&
		!slices.Contains(m.To, node) && len(m.From) >= len(m.To)
}

// DrainProgress describes what remains on a broker.
func (c *Coordinator) DrainProgress(ctx context.Context, node string) (control.Drain, error) {
	moves, remaining := c.moves(ctx, func(a store.Shard) bool { return dependsOn(a, node) })
	var n store.Node
	var busy bool
	c.withClusterState(ctx, func(s *clusterState) { n, busy = s.Nodes[node], s.votes(node) || s.forwardsAudit(node) })
	if n.ID == "" {
		return control.Drain{}, unknownNode(node)
	}
	if busy { // the drain is not complete until the vote and the audit entries have moved too
		remaining = max(remaining, 1)
	}
	return control.Drain{Node: node, Draining: n.Draining, Remaining: remaining, Moves: moves[:min(len(moves), maxDrainMoves)]}, nil
}

// RemoveNode removes a broker that is empty or down. Any copies that it holds are lost, and the
// planner replaces them.
func (c *Coordinator) RemoveNode(ctx context.Context, node string) error {
	return c.RemoveNodeWith(ctx, node, func(*store.Tx) string { return "" })
}

// RemoveNodeWith is [Coordinator.RemoveNode], and lets also add to its transaction. It may call also
// more than once, and for a removal that it then refuses. Its result is appended to the removal's event.
func (c *Coordinator) RemoveNodeWith(ctx context.Context, node string, also func(*store.Tx) string) error {
	c.awaitAudit(ctx, node)
	return c.operate(ctx, func(tx *store.Tx, s *clusterState) (losses []election.Decision, _ error) {
		note := also(tx)
		tx.RemoveMember(node)
		if _, registered := s.Nodes[node]; !registered && s.Member(node).ID != "" {
			return nil, nil // it was admitted, but has neither copies nor a vote
		}
		if err := s.checkRemoval(node); err != nil {
			return nil, err
		}
		if err := s.checkVoteHasMoved(node); err != nil {
			return nil, err
		}
		for _, shard := range s.Shards {
			if a, changed := election.Lose(shard.Assignment, node); changed {
				losses = append(losses, election.Decision{Assignment: a, Reason: node + " was removed with its copy"})
			}
		}
		n := s.Nodes[node]
		n.Removed = true
		tx.PutNode(n)
		tx.Forget(node, slices.Collect(maps.Keys(s.Logs)))
		nextEpoch(tx, tx.Meta.Rebalance)
		tx.Record(control.Event{Kind: control.EventRemoved, Node: node, Message: node + " was removed from the cluster" + note})
		return losses, nil
	})
}

func (s *clusterState) checkRemoval(node string) error {
	switch b, ok := s.brokers[node]; {
	case !ok:
		return unknownNode(node)
	case !b.Down:
		if names := s.shardsWhere(func(a store.Shard) bool { return dependsOn(a, node) }); names != "" {
			return code.New(code.Conflict, "cannot remove %s: it may be running and holds %s; run `margay node drain %[1]s --wait` first", node, names)
		}
	}
	if names := s.shardsWhere(func(a store.Shard) bool { return s.needs(a, node) }); names != "" {
		return code.New(code.Conflict, "cannot remove %s: the majority or last copy of %s would be lost; start the brokers that are down, or see `margay shard promote`", node, names)
	}
	return nil
}

// needs reports whether a shard has a copy on node, and too few intact copies on running brokers.
func (s *clusterState) needs(a store.Shard, node string) bool {
	r := placement.Set(a.Assignment)
	return r.Counts(node) && len(s.intact(a, isUp)) < r.Majority()
}

// Needing names the shards that would lose their majority or last copy with the data directory of a
// node that is down. It returns "" if there are none.
func (c *Coordinator) Needing(st *store.State, node string) string {
	s := c.newClusterState(st, c.fleet())
	return s.shardsWhere(func(a store.Shard) bool {
		// A memory log has nothing in that directory.
		return s.Logs[a.Log].Storage != control.StorageMemory && s.needs(a, node)
	})
}
