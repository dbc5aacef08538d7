// SPDX-License-Identifier: Apache-2.0

package election

import (
	"maps"
	"slices"
	"strings"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// View is what the collector of heartbeats knows about the brokers at one moment. It is not safe
// for concurrent use.
type View struct {
	// Leads is the number of shards that each broker leads. It breaks ties between candidates. The
	// caller may fill it in; [View.Decide] keeps it up to date.
	Leads map[string]int
	// Avoid, if set, reports that a broker should not be given the lead of a shard, for lack of its store.
	Avoid func(shard control.ShardRef, node string) bool
	// Await, if set, reports that a broker is still checking a shard's store. A move that names it as
	// the leader then waits, instead of ending without it. Await must not stay true for long.
	Await func(shard control.ShardRef, node string) bool

	registered map[string]brokerapi.Incarnation
	fresh      map[string]*brokerapi.Heartbeat
	reports    map[control.ShardRef]reports
}

// reports holds what the heartbeats say about one shard.
type reports struct {
	votes       []from[brokerapi.Vote]
	losses      []from[brokerapi.Loss]
	damaged     []from[brokerapi.Loss]
	degraded    []from[brokerapi.DegradedShard]
	progress    []from[brokerapi.Progress]
	deleted     []from[brokerapi.SetVersion]
	assignments []brokerapi.Assignment
}

type from[T any] struct {
	node   string
	report T
}

// NewView returns a view of the registered nodes and their fresh heartbeats, at most one per node.
// The caller decides how long a heartbeat stays fresh. A heartbeat from a process other than the
// registered one is ignored.
func NewView(nodes []brokerapi.Node, fresh []brokerapi.Heartbeat) *View {
	v := &View{
		Leads:      map[string]int{},
		registered: make(map[string]brokerapi.Incarnation, len(nodes)),
		fresh:      make(map[string]*brokerapi.Heartbeat, len(fresh)),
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

func (v *View) add(h *brokerapi.Heartbeat) {
	v.fresh[h.Node] = h
	edit := func(shard control.ShardRef, f func(*reports)) {
		r := v.reports[shard]
		f(&r)
		v.reports[shard] = r
	}
	for _, x := range h.Votes {
		edit(x.Shard, func(r *reports) { r.votes = append(r.votes, from[brokerapi.Vote]{h.Node, x}) })
	}
	for _, x := range h.Losses {
		edit(x.Shard, func(r *reports) { r.losses = append(r.losses, from[brokerapi.Loss]{h.Node, x}) })
	}
	for _, x := range h.Damaged {
		edit(x.Shard, func(r *reports) { r.damaged = append(r.damaged, from[brokerapi.Loss]{h.Node, x}) })
	}
	for _, x := range h.Degraded {
		edit(x.Shard, func(r *reports) { r.degraded = append(r.degraded, from[brokerapi.DegradedShard]{h.Node, x}) })
	}
	for _, x := range h.Progress {
		edit(x.Shard, func(r *reports) { r.progress = append(r.progress, from[brokerapi.Progress]{h.Node, x}) })
	}
	for _, x := range h.Assignments {
		edit(x.Ref(), func(r *reports) { r.assignments = append(r.assignments, x) })
	}
	for _, x := range h.Deleted {
		edit(x.Shard, func(r *reports) { r.deleted = append(r.deleted, from[brokerapi.SetVersion]{h.Node, x}) })
	}
}

// Reported returns the shards that a heartbeat mentions, in no particular order.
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
func (v *View) ReachesMajority(r *brokerapi.Replication, node string) bool {
	return majority(r, func(m string) bool { return m == node || v.Linked(node, m) })
}

// majority reports whether the intact members that satisfy f are a majority of all members.
func majority(r *brokerapi.Replication, f func(member string) bool) bool {
	n := 0
	for _, m := range r.Members {
		if r.Counts(m) && f(m) {
			n++
		}
	}
	return n >= r.Majority()
}

func (v *View) avoids(shard control.ShardRef, node string) bool {
	return v.Avoid != nil && v.Avoid(shard, node)
}

func (v *View) awaits(shard control.ShardRef, node string) bool {
	return v.Await != nil && v.Await(shard, node)
}

// fit reports whether node is a good choice to lead a shard.
func (v *View) fit(shard control.ShardRef, node string) bool {
	if v.avoids(shard, node) {
		return false
	}
	h := v.fresh[node]
	return h != nil && h.Unfit == "" && !h.Stopping && !v.damaged(shard, node)
}

// WrongClock reports whether a broker is unfit to lead only because of its clock. Such a broker can
// still hold copies. A broker reports its clock with these words, and only if it has no other fault.
func WrongClock(h *brokerapi.Heartbeat) bool { return strings.HasPrefix(h.Unfit, "the clock differs") }

func (v *View) damaged(shard control.ShardRef, node string) bool {
	return slices.ContainsFunc(v.reports[shard].damaged, func(x from[brokerapi.Loss]) bool { return x.node == node })
}

// OnlyCopyDamaged reports whether a replica set has one member, and that member reports damage.
func (v *View) OnlyCopyDamaged(a brokerapi.Assignment) bool {
	r := a.Replication
	return r != nil && len(r.Members) == 1 && v.damaged(a.Ref(), r.Members[0])
}

// inSync reports whether node is live and, according to the shard's leader, keeps up with it.
func (v *View) inSync(a brokerapi.Assignment, node string) bool {
	return v.Live(node) && v.Live(a.Leader) && v.Linked(a.Leader, node) &&
		!slices.ContainsFunc(v.reports[a.Ref()].degraded, func(x from[brokerapi.DegradedShard]) bool {
			return x.node == a.Leader && slices.Contains(x.report.Lagging, node)
		})
}

// Progress returns the leader's report on the shard's current replica set, or the zero value.
func (v *View) Progress(a brokerapi.Assignment) brokerapi.Progress {
	for _, x := range v.reports[a.Ref()].progress {
		if x.node == a.Leader && a.Replication != nil && x.report.SetVersion == a.SetVersion() {
			return x.report
		}
	}
	return brokerapi.Progress{}
}
