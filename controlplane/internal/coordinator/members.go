// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"fmt"
	"slices"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file holds the rules that apply only to a cluster of joined nodes.

// Silent reports whether this instance should have heard from a broker, but has not.
func (c *Coordinator) Silent(st *store.State, node string) bool {
	_, up := c.fleet().live(st)[node]
	return !up && !c.expected(st.Nodes[node])
}

// votes reports whether a node is one of the catalog's voters.
func (s *clusterState) votes(node string) bool { return slices.Contains(s.voters, s.Member(node).ID) }

// checkVoteCanMove refuses to drain the last member that could vote.
func (s *clusterState) checkVoteCanMove(node string) error {
	stays := func(m store.NamedMember) bool { return m.Name != node && s.HasRun(m.Name) && !s.Nodes[m.Name].Draining }
	if s.votes(node) && !slices.ContainsFunc(s.Members(), stays) {
		return code.New(code.Conflict, "cannot drain %s: no other node could take over the catalog; invite one first", node)
	}
	return nil
}

// checkVoteHasMoved refuses to remove a running member that votes, or could be about to. It exits as
// soon as it is removed, and might take the catalog's majority with it.
func (s *clusterState) checkVoteHasMoved(node string) error {
	if s.Member(node).ID == "" || s.brokers[node].Down || (s.Nodes[node].Draining && !s.votes(node)) {
		return nil
	}
	return code.New(code.Conflict, "cannot remove %s: it may be running and hold a vote on the catalog; run `margay node drain %[1]s --wait` first", node)
}

func (c *Coordinator) behind(ctx context.Context) []string {
	if c.Behind == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, refreshWait)
	defer cancel()
	return c.Behind(ctx)
}

// memberChecks reports members that have not started or are behind, and what would not survive the loss
// of a node.
func (s *clusterState) memberChecks(behind []string) []control.StatusCheck {
	if !s.Joined() {
		return nil
	}
	faults := uninvited(s.State)
	staying := 0
	for _, m := range s.Members() {
		if !s.HasRun(m.Name) {
			faults = append(faults, m.Name+" was admitted but has not started; the others must be able to reach it at "+m.Address)
		} else if !s.Nodes[m.Name].Draining {
			staying++
		}
		// A node that is down is reported as such.
		if _, up := s.live[m.Name]; up && slices.Contains(behind, m.ID) {
			faults = append(faults, m.Name+" does not follow the catalog; check its disk, and that the others reach it at "+m.Address)
		}
	}
	if staying >= 3 && len(s.voters) < 3 {
		faults = append(faults, "the catalog has fewer than three voters, so it may not survive the loss of a node")
	}
	if n := len(defaultSingleCopies(s.State)); n > 0 && staying == 2 {
		faults = append(faults, fmt.Sprintf("logs that have one copy until a third node joins: %d", n))
	}
	return []control.StatusCheck{check("members", true, "", faults)}
}

// checkMember refuses a caller that is not the member that the catalog lists under its name. With a
// separate control plane, neither the catalog nor any certificate names a member.
func (from caller) checkMember(st *store.State) error {
	_, registered := st.Nodes[from.node]
	switch m := st.Member(from.node); {
	case m.ID != from.member: // removed, or replaced after a wipe
		return refusalError(brokerapi.Removed)
	case m.ID != "" && st.Expelled(m.ID): // a recovered catalog lists it again
		return refusalError(brokerapi.Removed)
	case m.Key != "" && m.Key != from.key:
		return code.New(code.PermissionDenied, "the certificate does not have the key with which node %s was admitted", from.node)
	case m.ID == "" && st.Joined() && !registered: // a stored catalog may list such brokers, and they may hold last copies
		if st.Removed[from.node].Removed {
			return refusalError(brokerapi.Removed)
		}
		return code.New(code.PermissionDenied, "broker %s was not invited to this cluster: start it with `margay serve --join`", from.node)
	}
	return nil
}

// uninvited describes the brokers of a joined cluster that are not members.
func uninvited(st *store.State) (faults []string) {
	for _, n := range st.NodeList() {
		if m := st.Member(n.ID); m.ID == "" || st.Expelled(m.ID) {
			faults = append(faults, n.ID+" is registered but is not a member: drain and remove it")
		}
	}
	return faults
}
