// SPDX-License-Identifier: Apache-2.0

package host

import "margay.dev/wire/control"

// appointedTooEarly reports whether the control plane has named this process as the leader of a
// replicated shard before the broker knows the time. The replica would begin to lead at once.
func (h *Host) appointedTooEarly(a control.Assignment) bool {
	if a.Elects() || a.Replication == nil { // a replica that elects waits for the time by itself
		return false
	}
	named := a.Leader == h.cfg.Node && a.Replication.LeaderStart == h.cluster.Incarnation().StartID
	return named && !h.time.HasTime()
}
