// SPDX-License-Identifier: Apache-2.0

// Package peers forms a cluster from a list of nodes that share a secret.
//
// A node that is not a member asks every other peer for its [State], and [decide] tells it whether to
// join, to found the cluster or to wait. It founds one only if every other peer says that it is empty.
// So as long as one listed node has its data, or merely does not respond, no second cluster can arise.
package peers

import (
	"fmt"
	"slices"
	"strings"
)

// Peer is an entry of the list.
type Peer struct {
	Name    string
	Address string // HOST:PORT of its control port
}

// State is a node's relation to the cluster.
type State string

const (
	stateEmpty   State = "empty"   // it has no data, and knows of no cluster
	stateSingle  State = "single"  // it has the data of a single node
	stateJoining State = "joining" // it has no data, but has met a member
	stateMember  State = "member"
)

// greeting is what a node says about itself.
type greeting struct {
	Name  string   `json:"name"`
	State State    `json:"state"`
	Names []string `json:"names,omitempty"` // its list, sorted; a member omits it
	// Run is random, and tells a node that is not a member from any other with its name.
	Run string `json:"run,omitempty"`
	// Unreached is why the node that asked is not at its [question.Address], or "".
	Unreached string `json:"unreached,omitempty"`
}

// reply is the result of asking one peer.
type reply struct {
	Peer
	greeting greeting
	err      error
}

// decision is what a node does next. If no field is set, it founds the cluster.
type decision struct {
	members []Peer   // join through one of these
	waits   []string // ask again, for these reasons
	err     error    // stop
}

func (d decision) founds() bool { return len(d.members) == 0 && len(d.waits) == 0 && d.err == nil }

// decide takes the node's own greeting, and one reply for each other peer.
func decide(self greeting, noCreate bool, replies []reply) (d decision) {
	for _, r := range replies {
		if r.err == nil && r.greeting.State == stateMember {
			d.members = append(d.members, r.Peer)
		} else if why := obstacle(self, r); why != "" {
			d.waits = append(d.waits, r.Name+": "+why)
		}
	}
	switch {
	case len(d.members) > 0 && self.State == stateSingle:
		return decision{err: fmt.Errorf("%s is in a cluster, and this node has data of its own: nodes cannot merge, so join with an empty directory", d.members[0].Name)}
	case len(d.members) > 0:
		return decision{members: d.members}
	}
	// The peers' reasons come first: if one of them is a member, no node founds a cluster.
	if why := mustNotFound(self, noCreate); why != "" && len(d.waits) == 0 {
		d.waits = append(d.waits, why)
	}
	return d
}

// obstacle returns why a peer that is not known to be a member keeps this node from founding, or "".
func obstacle(self greeting, r reply) string {
	switch {
	case r.err != nil: // it may be a member
		return r.err.Error()
	case r.greeting.Name != r.Name: // containers reuse addresses, and DNS caches lag
		return fmt.Sprintf("node %.64q has its address", r.greeting.Name)
	case r.greeting.State == stateSingle && self.State == stateSingle:
		return "it has data, and so has this node; nodes cannot merge, so start one of them with an empty directory"
	case r.greeting.State == stateSingle:
		return "it has data, so it founds the cluster once all others are empty"
	case r.greeting.State != stateEmpty: // this includes the states of later releases
		return "it has met a member of an existing cluster"
	case !slices.Equal(r.greeting.Names, self.Names): // each list could have its own founder
		return fmt.Sprintf("it lists other peers, %.200q", strings.Join(r.greeting.Names, ","))
	}
	return r.greeting.Unreached
}

// mustNotFound returns why the node is not the founder even if all other peers are empty, or "".
func mustNotFound(self greeting, noCreate bool) string {
	switch {
	case self.State == stateJoining: // volumes that are lost one after another are not a new installation
		return "this node has met a member; restart it only if you want a new, empty cluster"
	case !slices.Contains(self.Names, self.Name):
		return "this node is not among the peers, so it only joins"
	case self.State == stateSingle: // the others wait for it
		return ""
	case noCreate:
		return "--no-create forbids this node to found a cluster"
	case self.Name != self.Names[0]:
		return "a new cluster is founded by " + self.Names[0]
	}
	return ""
}
