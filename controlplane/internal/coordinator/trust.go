// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control/brokerapi"
)

// checkMember refuses a caller that is not the member that the catalog lists under its name. With a
// separate control plane, neither the catalog nor any certificate names a member.
func (from caller) checkMember(st *store.State) error {
	switch m := st.Member(from.node); {
	case m.ID != from.member: // removed, or replaced after a wipe
		return refusalError(brokerapi.Removed)
	case m.ID != "" && st.Expelled(m.ID): // a recovered catalog lists it again
		return refusalError(brokerapi.Removed)
	}
	return nil
}
