// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
)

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
