// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/router"
	"margay.dev/wire/control"
)

// A system log may take records until one part in so many of the disk's reserve is left. The rest stays
// for the control batches that free space. Followers go further, so that they accept what a leader with
// an equal disk has accepted.
const (
	leaderFloor   = 4
	followerFloor = 8
)

// mayUseReserve reports whether a shard may take records on a full disk. The records of a system log
// are the state of Kafka groups. Like the control batches of native groups, they let a backlog drain.
func (h *Host) mayUseReserve(ref Ref, floor int64) bool {
	l, found := h.cfg.Table.Load().ByID(router.LogID(ref.Log))
	if !found {
		return false
	}
	info, _ := l.Info.(*control.Log)
	return info != nil && info.System() && h.space.free.Load()-h.space.since.Load() > int64(h.space.reserve)/floor
}
