// SPDX-License-Identifier: Apache-2.0

package election

import "margay.dev/wire/control"

// Due returns why [View.Decide] would replace the shard's leader, or "" if it would not.
func (v *View) Due(a control.Assignment) string {
	if a.Replication == nil || a.Leader == "" {
		return ""
	}
	return v.deposed(a)
}
