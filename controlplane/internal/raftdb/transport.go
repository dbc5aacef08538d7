// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

var errDiskUnwell = errors.New("the disk of this node's copy of the catalog hangs or fails")

// transport is Raft's transport. It withholds the messages that would keep a member with a bad disk in
// the lead, and avoids two of the library's habits: its long backoff, and changing the term from two
// goroutines. [transport.admitCandidate] and [transport.awaitSendable] protect changes of the voters.
type transport struct {
	*followers
	disk   *disk
	self   string
	closed <-chan struct{}
	inbox  chan raft.RPC             // read by Raft's main goroutine
	raft   atomic.Pointer[raft.Raft] // nil until it has been created
}

// canStepAside reports whether the other voters are a majority. If not, a slow member is better than none.
func (t *transport) canStepAside() bool {
	r := t.raft.Load()
	if r == nil {
		return false
	}
	var voters, others int
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if string(s.ID) != t.self {
			others++
		}
	}
	return others > voters/2
}

// sidelined reports whether this member leaves the catalog to the others, because its disk hangs.
func (t *transport) sidelined() bool { return t.disk.stalled() && t.canStepAside() }

// abstains reports whether this member must not stand for election. With a full disk it might win, fail
// to append, and so keep the others from leading.
func (t *transport) abstains() bool { return t.disk.failing() && t.canStepAside() }

// AppendEntries implements raft.Transport. It repeats a request with entries once the member responds
// to heartbeats again. After failures, Raft itself would pause for up to ten seconds, during which the
// member seems well but stores nothing.
func (t *transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, res *raft.AppendEntriesResponse) error {
	if !t.awaitSendable(id, req) {
		return raft.ErrLeadershipLost
	}
	for {
		if t.sidelined() { // without heartbeats, the others hold an election
			return errDiskUnwell
		}
		err := t.followers.AppendEntries(id, to, req, res)
		if err == nil || isHeartbeat(req) || !t.awaitReturn(id, to, req.Term) {
			return err
		}
		*res = raft.AppendEntriesResponse{}
	}
}

// isHeartbeat is the library's own test.
func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && len(req.Entries) == 0 && req.LeaderCommitIndex == 0
}

// awaitReturn waits until a member accepts a heartbeat. It reports false once this member no longer
// replicates to that address in term.
func (t *transport) awaitReturn(id raft.ServerID, to raft.ServerAddress, term uint64) bool {
	since := t.next(term)
	for t.replicatesTo(id, to, term) {
		if t.acceptedSince(id, since) {
			return true
		}
		select {
		case <-t.closed:
			return false
		case <-time.After(2 * retryPause):
		}
	}
	return false
}

func (t *transport) leads(term uint64) bool {
	r := t.raft.Load()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term
}

func (t *transport) replicatesTo(id raft.ServerID, to raft.ServerAddress, term uint64) bool {
	if !t.leads(term) {
		return false
	}
	server, _ := find(t.raft.Load().GetConfiguration().Configuration().Servers, string(id))
	return server.Address == to
}

// RequestPreVote implements raft.WithPreVote.
func (t *transport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, res *raft.RequestPreVoteResponse) error {
	if t.abstains() {
		return errDiskUnwell
	}
	return t.followers.RequestPreVote(id, to, req, res)
}

// SetHeartbeatHandler implements raft.Transport. Raft handles heartbeats outside its main goroutine, so
// that a slow flush does not depose the leader. One with a new term goes to the main goroutine instead:
// two concurrent writes could finish out of order, and lower the term.
func (t *transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.followers.SetHeartbeatHandler(func(rpc raft.RPC) {
		if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && req.Term <= t.disk.term.Load() {
			handle(rpc)
			return
		}
		t.deliver(rpc)
	})
}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.inbox }

// relay passes the other messages to the main goroutine, until the member closes.
func (t *transport) relay() {
	for {
		select {
		case rpc := <-t.followers.Consumer():
			t.admitCandidate(rpc)
			t.deliver(rpc)
		case <-t.closed:
			return
		}
	}
}

// deliver refuses a message if the main goroutine is stuck, so that connections do not pile up.
func (t *transport) deliver(rpc raft.RPC) {
	for !t.disk.stalled() {
		select {
		case t.inbox <- rpc:
			return
		case <-t.closed:
			rpc.Respond(nil, raft.ErrTransportShutdown)
			return
		case <-time.After(electionTimeout):
		}
	}
	rpc.Respond(&raft.AppendEntriesResponse{}, errDiskUnwell)
}
