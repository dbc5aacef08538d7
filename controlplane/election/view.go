// SPDX-License-Identifier: Apache-2.0

package election

import (
	"maps"
	"slices"

	"margay.dev/wire/control"
)

// View is what the collector of heartbeats knows about the brokers at one moment. It is not safe
// for concurrent use.
type View struct {
	// Leads is the number of shards that each broker leads. It breaks ties between candidates. The
	// caller may fill it in; [View.Decide] keeps it up to date.
	Leads map[string]int

	registered map[string]control.Incarnation
	fresh      map[string]*control.Heartbeat
	reports    map[control.ShardRef]reports
}

// reports holds what the heartbeats say about one shard.
type reports struct {
	votes        []from[control.Vote]
	resignations []from[control.Resignation]
	losses       []from[control.Loss]
}

type from[T any] struct {
	node   string
	report T
}

// NewView returns a view of the registered nodes and their fresh heartbeats, at most one per node.
// The caller decides how long a heartbeat stays fresh. A heartbeat from a process other than the
// registered one is ignored.
func NewView(nodes []control.Node, fresh []control.Heartbeat) *View {
	v := &View{
		Leads:      map[string]int{},
		registered: make(map[string]control.Incarnation, len(nodes)),
		fresh:      make(map[string]*control.Heartbeat, len(fresh)),
		reports:    map[control.ShardRef]reports{},
	}
	for _, n := range nodes {
		v.registered[n.ID] = n.Incarnation
	}
	for i := range fresh {
		h := &fresh[i]
		if registered, ok := v.registered[h.Node]; ok && registered == h.Incarnation {
			v.add(h)
		}
	}
	return v
}

func (v *View) add(h *control.Heartbeat) {
	v.fresh[h.Node] = h
	for _, x := range h.Votes {
		r := v.reports[x.Shard]
		r.votes = append(r.votes, from[control.Vote]{h.Node, x})
		v.reports[x.Shard] = r
	}
	for _, x := range h.Resignations {
		r := v.reports[x.Shard]
		r.resignations = append(r.resignations, from[control.Resignation]{h.Node, x})
		v.reports[x.Shard] = r
	}
	for _, x := range h.Losses {
		r := v.reports[x.Shard]
		r.losses = append(r.losses, from[control.Loss]{h.Node, x})
		v.reports[x.Shard] = r
	}
}

// Reported returns the shards that have a vote, resignation or loss, in no particular order.
func (v *View) Reported() []control.ShardRef { return slices.Collect(maps.Keys(v.reports)) }

// Live reports whether the registered process of node has a fresh heartbeat.
func (v *View) Live(node string) bool { return v.fresh[node] != nil }

// Linked reports whether two brokers can reach each other: at least one of them has a fresh
// heartbeat, and no fresh heartbeat reports the link down.
func (v *View) Linked(a, b string) bool {
	return (v.Live(a) || v.Live(b)) && !v.reportsDown(a, b) && !v.reportsDown(b, a)
}

func (v *View) reportsDown(node, peer string) bool {
	return v.Live(node) && slices.Contains(v.fresh[node].Unreachable, peer)
}

// ReachesMajority reports whether node has links to a majority of the replica set. The node itself
// counts; lost members do not.
func (v *View) ReachesMajority(r *control.Replication, node string) bool {
	return majority(r, func(m string) bool { return m == node || v.Linked(node, m) })
}

// majority reports whether the intact members that satisfy f are a majority of all members.
func majority(r *control.Replication, f func(member string) bool) bool {
	n := 0
	for _, m := range r.Members {
		if r.Counts(m) && f(m) {
			n++
		}
	}
	return n >= r.Majority()
}
