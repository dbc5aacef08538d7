// SPDX-License-Identifier: Apache-2.0

package host

import "margay.dev/wire/control"

// noteReadOnly adopts the catalog's read-only mode. It must precede the opening of any shard of the
// change, which would otherwise push its overdue ticks.
func (h *Host) noteReadOnly(order control.ReadOnly) {
	switch changed := h.replicas.SetReadOnly(order); {
	case !changed:
	case order.Version == 0:
		h.log.Info("the read-only mode has ended; accepting writes")
	default:
		h.log.Warn("an operator has made this site read-only; refusing writes", "since", order.Since, "new_site", order.NewSite)
	}
}
