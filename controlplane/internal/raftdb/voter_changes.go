// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// The library refuses votes by the list of voters, and lets no member without a vote stand for
// election. Raft's dissertation (chapter 4) does neither. If the leader dies during a change of the
// voters, each rule can leave a majority without a leader. This file works around both.

// commitPoll is the pause between two looks at the commit index.
const commitPoll = 5 * time.Millisecond

// admitCandidate replaces the id in a request for a vote with that of a known voter.
//
// This member may have missed the candidate's promotion, and only a leader could tell it. The vote
// is safe: voters change one at a time, so each majority of an outdated list has a member with a
// newer log. The library still grants one vote per term, because it records the candidate's
// address, which contains the real id.
func (t *transport) admitCandidate(rpc raft.RPC) {
	var header *raft.RPCHeader
	switch req := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		header = &req.RPCHeader
	case *raft.RequestVoteRequest:
		header = &req.RPCHeader
	default:
		return
	}
	servers := t.raft.Load().GetConfiguration().Configuration().Servers
	if i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.Suffrage == raft.Voter }); i >= 0 {
		header.ID = []byte(servers[i].ID)
	}
}

// awaitSendable delays the entries for a member without a vote until they have committed. It
// reports false once this member no longer leads in the request's term.
//
// Such a member could otherwise have the newest log. It would then refuse to vote for the members
// whose lists still need its vote, and could not stand for election itself.
func (t *transport) awaitSendable(id raft.ServerID, req *raft.AppendEntriesRequest) bool {
	if len(req.Entries) == 0 {
		return true
	}
	for t.leads(req.Term) {
		if t.sendable(id, req) {
			return true
		}
		select {
		case <-t.closed:
			return false
		case <-time.After(commitPoll):
		}
	}
	return false
}

// sendable reads the voters at each call, because after a promotion the commit may need the member.
func (t *transport) sendable(id raft.ServerID, req *raft.AppendEntriesRequest) bool {
	r := t.raft.Load()
	committed := r.CommitIndex()
	votes := hasVote(r.GetConfiguration().Configuration(), id)
	for _, entry := range req.Entries {
		if entry.Index <= committed {
			continue
		}
		if !votes {
			return false
		}
		// The library begins to send its own change of the voters before it reports the new list.
		ownChange := entry.Type == raft.LogConfiguration && entry.Term == req.Term
		if ownChange && !hasVote(raft.DecodeConfiguration(entry.Data), id) {
			return false
		}
	}
	return true
}

func hasVote(c raft.Configuration, id raft.ServerID) bool {
	server, listed := find(c.Servers, string(id))
	return listed && server.Suffrage == raft.Voter
}
