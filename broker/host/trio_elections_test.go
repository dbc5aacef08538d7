// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/storage"
	"margay.dev/storage/vfs/memfs"
)

// This file is the part of a [trio] that changes the shard's leader and its replica set.

// place lists the shard's first assignment, in which a leads the given members.
func (x *trio) place(members ...string) {
	set := &brokerapi.Replication{Members: members, LeaderStart: "a"}
	for _, m := range x.all() {
		if slices.Contains(members, m.node.ID) {
			set.Copies = append(set.Copies, brokerapi.Copy{Node: m.node.ID, Disk: m.dir.Disk(), Generation: 1})
		}
	}
	x.list(brokerapi.Assignment{Log: x.catalog.Logs[0].ID, Leader: "a", Generation: 1, Replication: set}.Collapse())
}

// elect has the replicas elect m, at or above a generation, and lists the result. The last leader is
// cut off until m serves.
func (x *trio) elect(m *member, generation uint64) {
	x.t.Helper()
	for _, old := range x.all() {
		if old != m && x.shard(old) != nil && !old.cutOff {
			old.cutOff = true
			defer func() { old.cutOff = false }()
		}
	}
	x.favored = m
	x.await(10*time.Second, "the election of "+m.node.ID, func() bool { return x.shard(m) != nil && x.route(m).Generation >= generation })
	x.favored = nil
	x.listReported()
}

// makeUnfit announces that the members are about to stop. They still follow and vote, but a leader
// that is unfit itself does not hand over to them.
func (x *trio) makeUnfit(members ...*member) {
	for _, m := range members {
		m.cluster.BeginHandOver()
	}
	if len(x.catalog.Assignments) > 0 { // otherwise the leader learns it when they store the assignment
		x.run(2 * host.TickInterval)
	}
}

// list publishes a catalog with the given assignment.
func (x *trio) list(a brokerapi.Assignment) {
	x.catalog.Version++
	x.catalog.Assignments = []brokerapi.Assignment{a}
	x.run(0)
}

// plan changes the catalog's part of the assignment.
func (x *trio) plan(edit func(*brokerapi.Replication)) {
	a := x.catalog.Assignments[0].Expand()
	a.Replication = new(*a.Replication)
	edit(a.Replication)
	x.list(a)
}

// listReported does what the control plane does with heartbeats.
func (x *trio) listReported() {
	a := x.catalog.Assignments[0]
	for _, m := range x.all() {
		for _, seen := range m.Host().Heartbeat().Assignments {
			a, _ = a.Merge(seen)
		}
	}
	x.list(a)
}

// mergeReports keeps the catalog up to date for a second.
func (x *trio) mergeReports() {
	for range 10 {
		x.listReported()
		x.run(host.TickInterval)
	}
}

// propose asks the leader for another set, and waits for the catalog to learn the result.
func (x *trio) propose(learner *member, members ...string) {
	a := x.catalog.Assignments[0].Expand()
	p := &brokerapi.Proposal{Generation: a.Generation, Version: a.Replication.Version, Members: members}
	if learner != nil {
		p.Learner, p.Disk = learner.node.ID, learner.dir.Disk()
	}
	x.plan(func(r *brokerapi.Replication) { r.Proposal = p })
	x.mergeReports()
}

// restart kills a broker and starts it on disk, or on its own after a power loss if disk is nil.
// The control plane does not learn of the new process.
func (x *trio) restart(m **member, disk *memfs.FS) {
	old := *m
	if old.cutOff = true; disk == nil {
		disk = old.disk.Crash(rand.New(rand.NewPCG(1, 1)))
	}
	*m = &member{table: router.NewTable(old.node.ID), disk: disk}
	x.boot(*m, old.node.ID, func(dir *storage.Dir) brokerapi.Incarnation {
		run, err := host.NewIncarnation(dir, fmt.Sprint(int64(x.now)))
		x.want(err == nil, "restart: %v", err)
		return run
	})
}

// await runs until done holds, for at most limit.
func (x *trio) await(limit time.Duration, what string, done func() bool) {
	x.t.Helper()
	for end := x.now + limit; !done(); x.run(host.TickInterval) {
		x.want(x.now < end, "%s: not within %v", what, limit)
	}
}

// awaitLeader returns the first of the given brokers that serves.
func (x *trio) awaitLeader(limit time.Duration, among ...*member) (leader *member) {
	x.t.Helper()
	x.await(limit, "an election", func() bool {
		i := slices.IndexFunc(among, func(m *member) bool { return x.shard(m) != nil && x.shard(m).CheckLease() == nil })
		if i >= 0 {
			leader = among[i]
		}
		return i >= 0
	})
	return leader
}

func (x *trio) route(m *member) router.Route {
	return m.table.Load().Resolve(router.LogID(x.catalog.Logs[0].ID), 0)
}

func (x *trio) wantRecords(m *member, n int) {
	x.t.Helper()
	got := len(hosttest.Records(x.t, x.shard(m)))
	x.want(got == n, "%s serves %d records, want %d", m.node.ID, got, n)
}
