// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/group"
	"margay.dev/storage"
)

// deletedByRepairs returns the offsets that repairs have deleted from a log.
func deletedByRepairs(l storage.Log) (deleted []group.Span) {
	if d, ok := l.(*storage.Disk); ok {
		for _, g := range d.Gaps() {
			deleted = append(deleted, group.Span{From: g.FromOffset, To: g.ToOffset})
		}
	}
	return deleted
}
