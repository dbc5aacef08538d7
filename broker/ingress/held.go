// SPDX-License-Identifier: Apache-2.0

package ingress

import "margay.dev/broker/host"

// CursorHeld reports whether a subscription has the cursor open in a shard.
func (s *Server) CursorHeld(ref host.Ref, cursor string) bool {
	return s.holders.Held(ref.Log, cursor, ref.Shard)
}
