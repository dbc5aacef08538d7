// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"time"

	"margay.dev/wire/control"
)

// compactPatience is how long [Client.Compact] waits for an obstacle to pass.
const compactPatience = 30 * time.Second

// Compaction is the outcome of [Client.Compact], and counts what stays in the log.
type Compaction = control.Compaction

// Compact erases the deleted data of a cache or a queue from all brokers' disks: values that were replaced, deleted
// or expired, and messages that every group has settled. It requires the manage grant. A standby follows after its
// lag, and backups keep the data.
//
// A nil error means that the data is gone. If a compaction lag or a transaction keeps some of it, the error is
// code.Conflict. If a broker has been down or behind for 30 s, it is code.Unavailable, and names the broker. On a
// full disk it is code.StorageFull. No error loses a record, and Compact is safe to repeat.
func (c *Client) Compact(ctx context.Context, name string) (Compaction, error) {
	tenant, namespace, base, err := c.place(name)
	if err != nil {
		return Compaction{}, err
	}
	return c.http.CompactAndWait(ctx, tenant, namespace, base, compactPatience)
}
