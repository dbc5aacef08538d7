// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"margay.dev/wire/wait"
)

const (
	reportInterval = 250 * time.Millisecond
	// A member is fit for reportLife after it has reported a log within maxLag entries of the leader's.
	reportLife = 2 * time.Second
	maxLag     = 32
	// replaceAfter is how long a voter may be unfit before a fit member takes its vote.
	replaceAfter = time.Minute
	// behindAfter is how long a member may be unfit before the status says so. It is also how long a
	// leader may hear from nobody before it concludes that its own port is blocked.
	behindAfter = 5 * time.Second
)

// report tells the leader how far a member has followed it.
type report struct {
	ID    string `json:"id"`
	Index uint64 `json:"index"`
}

// roster holds the reports that this member has received as the leader.
type roster struct {
	mu    sync.Mutex
	since time.Time            // when this member was last seen not to lead
	heard time.Time            // when the latest report arrived, or else the value of since
	fit   map[string]time.Time // when each member last proved to be fit
}

func (r *roster) note(from report, last uint64, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.heard = now
	if r.fit != nil && from.Index > 0 && from.Index+maxLag >= last {
		r.fit[from.ID] = now
	}
}

func (r *roster) reset(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.since, r.heard, r.fit = now, now, map[string]time.Time{}
}

// behind returns the ids of the servers that have been unfit for a while.
func (r *roster) behind(servers []raft.Server, leader string, now time.Time) (ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fit == nil || now.Sub(r.since) < behindAfter {
		return nil
	}
	for _, s := range servers {
		if id := string(s.ID); id != leader && now.Sub(r.fit[id]) > behindAfter {
			ids = append(ids, id)
		}
	}
	return ids
}

// unheard reports whether no member has reached this one for a while, and restarts that interval if so.
func (r *roster) unheard(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.heard) < behindAfter {
		return false
	}
	r.heard = now
	return true
}

// seats joins the catalog's members with Raft's servers.
func (r *roster) seats(members []Member, servers []raft.Server, leader string, now time.Time) (seats []seat) {
	for _, m := range members {
		server, listed := find(servers, m.ID)
		seats = append(seats, seat{Member: m, wanted: true, added: server.Address == m.raftAddress(), voter: listed && server.Suffrage == raft.Voter})
	}
	for _, server := range servers {
		if !slices.ContainsFunc(members, func(m Member) bool { return m.ID == string(server.ID) }) {
			seats = append(seats, seat{Member: parseAddress(server.Address), added: true, voter: server.Suffrage == raft.Voter})
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range seats {
		s := &seats[i]
		silent := now.Sub(r.fit[s.ID])
		s.leader = s.ID == leader
		// A server that is no longer a member is gone or about to be, whatever it last reported.
		s.fit = s.leader || (s.wanted && silent < reportLife)
		s.absent = !s.fit && min(silent, now.Sub(r.since)) > replaceAfter
	}
	return seats
}

// Manage keeps Raft's configuration in line with the catalog's members, until ctx ends. members must
// return a list that includes every commit made before the call. Every member runs Manage: the leader
// makes the changes, and the others report to it.
func (db *DB) Manage(ctx context.Context, members func(context.Context) ([]Member, error)) {
	db.roster.reset(time.Now())
	for ; ctx.Err() == nil; wait.Sleep(ctx, reportInterval) {
		if db.raft.State() == raft.Leader && !db.transport.sidelined() {
			db.reconcile(ctx, members)
			db.leaveIfUnreachable(ctx)
			continue
		}
		db.roster.reset(time.Now())
		if address, _ := db.raft.LeaderWithID(); address != "" && db.follows() {
			brief, cancel := context.WithTimeout(ctx, reportLife)
			_, _ = db.send(brief, address, request{Report: &report{db.o.Self.ID, db.raft.LastIndex()}}) // repeated soon
			cancel()
		}
	}
}

// follows reports whether a leader reaches this member, which can store what it sends.
func (db *DB) follows() bool {
	return time.Since(db.raft.LastContact()) < reportLife && !db.disk.stalled() && !db.disk.failing()
}

// leaveIfUnreachable hands the leadership over if the others cannot reach this member. Its own
// connections would keep it in the lead, while it could serve none of their requests.
func (db *DB) leaveIfUnreachable(ctx context.Context) {
	if unheard := db.roster.unheard(time.Now()); !unheard || !db.transport.canStepAside() {
		return
	}
	db.o.Logger.Warn("no other node reaches this node's control port; handing over the catalog", "address", db.o.Self.Address)
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	_ = await(ctx, db.raft.LeadershipTransfer()) // repeated if it still hears nobody
}

// keepSound repairs the machine whenever it is broken, until ctx ends.
func (db *DB) keepSound(ctx context.Context) {
	for ; ctx.Err() == nil; wait.Sleep(ctx, reportInterval) {
		if fault := db.machine.fault(); fault != nil && db.repair(ctx) {
			db.o.Logger.Error("replaced this node's copy of the catalog with the leader's; was a node restored from a snapshot?", "cause", fault)
		}
	}
}

// repair replaces a broken machine with the leader's, and reports whether it did.
func (db *DB) repair(ctx context.Context) bool {
	if db.raft.State() == raft.Leader {
		_ = await(ctx, db.raft.LeadershipTransfer()) // repeated soon
		return false
	}
	res, err := db.attempt(ctx, request{State: true})
	if err != nil || res.State == nil || db.machine.adopt(res.State, res.State.Index) != nil {
		return false
	}
	_ = await(ctx, db.raft.Snapshot()) // otherwise the next start repairs it again
	return true
}

// reconcile takes steps until none is left or one fails.
func (db *DB) reconcile(ctx context.Context, members func(context.Context) ([]Member, error)) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for {
		wanted, err := members(ctx)
		if err != nil {
			return // the instance reports that the catalog is unavailable
		}
		step, m := nextStep(db.roster.seats(wanted, db.servers(), db.o.Self.ID, time.Now()))
		if step == none {
			return
		}
		if err := await(ctx, db.take(step, m)); err != nil {
			db.o.Logger.Warn("cannot change the catalog's voters; retrying", "step", step, "member", m.Address, "error", err)
			return
		}
		db.o.Logger.Info("changed the catalog's members", "step", step, "member", m.Address, "voters", len(db.Voters()))
		if step == handOver {
			return
		}
	}
}

func (db *DB) take(step action, m Member) raft.Future {
	id := raft.ServerID(m.ID)
	switch step {
	case add:
		return db.raft.AddNonvoter(id, m.raftAddress(), 0, leaderWait)
	case promote:
		return db.raft.AddVoter(id, m.raftAddress(), 0, leaderWait)
	case demote:
		return db.raft.DemoteVoter(id, 0, leaderWait)
	case remove:
		return db.raft.RemoveServer(id, 0, leaderWait)
	default:
		return db.raft.LeadershipTransferToServer(id, m.raftAddress())
	}
}
