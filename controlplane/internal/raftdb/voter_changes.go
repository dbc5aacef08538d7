// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// This file lets a majority elect a leader if the previous one has died during a change of the voters. The
// library departs from Raft's dissertation (chapter 4) in two ways, and each can prevent that permanently.

// admitCandidate makes the library judge a request for a vote without the list of voters.
//
// The library refuses a candidate that has no vote in this member's list. That list may be outdated, and only
// a leader could update it. Granting the vote is safe, because the candidate counts votes by its own list, and
// the [gate] has refused removed members. The library uses the id for nothing else: it records a vote by address.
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

// awaitDemotion delays a request until the entries that leave its receiver without a vote have committed. It
// reports false once this member no longer leads in the request's term.
//
// If the receiver alone had such an entry, the library would not let it stand for election. With the longest
// log, it would also refuse the others its vote, which their list still needs.
func (t *transport) awaitDemotion(id raft.ServerID, req *raft.AppendEntriesRequest) bool {
	for _, entry := range req.Entries {
		// An earlier leader's entry may be followed by a promotion, so its commit may need the receiver.
		if entry.Type != raft.LogConfiguration || entry.Term != req.Term {
			continue
		}
		server, listed := find(raft.DecodeConfiguration(entry.Data).Servers, string(id))
		if listed && server.Suffrage == raft.Voter {
			continue
		}
		for !t.hasCommitted(entry.Index) {
			select {
			case <-t.closed:
				return false
			case <-time.After(retryPause):
			}
			if !t.leads(req.Term) {
				return false
			}
		}
	}
	return true
}

func (t *transport) hasCommitted(index uint64) bool {
	r := t.raft.Load()
	return r != nil && r.CommitIndex() >= index
}
