// SPDX-License-Identifier: Apache-2.0

package host

import "margay.dev/internal/brokerapi"

// StoreChecker watches a broker's access to the store of tiered logs.
type StoreChecker interface {
	// Access must not block or call the host.
	Access() brokerapi.StoreAccess
}

func (t TierConfig) access() brokerapi.StoreAccess {
	switch {
	case t.Store == nil:
		return brokerapi.StoreLost
	case t.Access == nil:
		return brokerapi.StoreUsable
	}
	return t.Access.Access()
}

// StoreSuspect reports whether this broker fails to change the store, or a live peer cannot use it. It is
// safe for concurrent use, and does not block.
func (h *Host) StoreSuspect() bool {
	return h.TierStats().Failure != nil || h.cluster != nil && h.cluster.PeerLacksStore()
}
