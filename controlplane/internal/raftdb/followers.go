// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"

	"margay.dev/wire/wait"
)

// followers is the lower part of [transport]. It numbers the leader's requests, and records the latest one that each
// member has accepted.
//
// The result of [raft.Raft.VerifyLeader] cannot confirm a read. It counts members without a vote, and
// responses to requests from before the call. A leader that was frozen and deposed has such responses.
type followers struct {
	*raft.NetworkTransport // must not pipeline, which would bypass AppendEntries

	mu       sync.Mutex
	sent     uint64 // the number of the latest request
	accepted map[raft.ServerID]numbered
	changed  chan struct{} // closed and replaced when accepted changes
}

// numbered identifies a request.
type numbered struct{ term, number uint64 }

func newFollowers(t *raft.NetworkTransport) *followers {
	return &followers{NetworkTransport: t, accepted: map[raft.ServerID]numbered{}, changed: make(chan struct{})}
}

// AppendEntries implements raft.Transport.
func (f *followers) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, res *raft.AppendEntriesResponse) error {
	sent := f.next(req.Term)
	if err := f.NetworkTransport.AppendEntries(id, to, req, res); err != nil {
		return err
	}
	// A member whose log differs refuses the entries, but still accepts the leader.
	if res.Term <= req.Term {
		f.accept(id, sent)
	}
	return nil
}

// next takes a number above that of every request sent so far.
func (f *followers) next(term uint64) numbered {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sent++
	return numbered{term: term, number: f.sent}
}

func (f *followers) accept(id raft.ServerID, sent numbered) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if sent.number < f.accepted[id].number { // a heartbeat has overtaken it
		return
	}
	f.accepted[id] = sent
	close(f.changed)
	f.changed = make(chan struct{})
}

// acceptedSince reports whether a member has accepted a request that was sent after since.
func (f *followers) acceptedSince(id raft.ServerID, since numbered) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.accepted[id].number > since.number
}

// confirmedSince reports whether a majority of the voters has accepted a request of since's term that was
// sent after since. The leader counts if it has a vote. The channel is closed when the result may change.
func (f *followers) confirmedSince(since numbered, leader string, voters []string) (bool, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	count := 0
	for _, id := range voters {
		latest := f.accepted[raft.ServerID(id)]
		if id == leader || (latest.term == since.term && latest.number > since.number) {
			count++
		}
	}
	return count > len(voters)/2, f.changed
}

// verifyLeader returns nil if this member still led in term at some moment during the call.
func (db *DB) verifyLeader(ctx context.Context, term uint64) error {
	since := db.followers.next(term)
	if err := await(ctx, lazy(db.raft.VerifyLeader)); err != nil { // sends a heartbeat to each member
		return err
	}
	for db.raft.State() == raft.Leader && db.raft.CurrentTerm() == term {
		confirmed, changed := db.followers.confirmedSince(since, db.o.Self.ID, db.Voters())
		if confirmed {
			return nil
		}
		if !wait.SleepOrWake(ctx, retryPause, changed) { // without a majority, Raft steps down when its lease ends
			return ctx.Err()
		}
	}
	return errNotSent
}
