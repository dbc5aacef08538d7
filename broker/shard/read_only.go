// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"

	"margay.dev/wire/code"
)

// ReadOnly begins the read-only mode, or ends it if Refusal is nil. During the mode:
//
//   - Pending batches still commit, and transactions that have committed are still released.
//   - A client's change fails with Refusal. The check follows that for retries, so that a write
//     which is stored is acknowledged again.
//   - Ticks, last wills, deliveries, expiry and retention wait.
//   - Upkeep that takes no offset and acknowledges nothing may still append: an opening, a tier's row,
//     an adoption, or a compaction that has begun. A copy without those batches has lost nothing.
//   - So may the skip to [Config.SkipTo], because the leader of such a copy would repeat it.
type ReadOnly struct{ Refusal *code.Error }

func (ReadOnly) shardEvent() {}

// Drained reports whether the core is read-only, and all its changes are below the high-water mark.
func (c *Core) Drained() bool {
	committed := c.log.lost == nil && c.log.mark == c.log.length // lost batches may reappear in a replay
	return c.log.readOnly != nil && committed && len(c.slots.releases.queue) == 0
}

func (c *Core) setReadOnly(now int64, ev ReadOnly, eff *Effects) {
	c.log.readOnly = ev.Refusal
	c.queue.updateSuspension(now, eff)
}

// refusal returns why the log takes no change, or nil.
func (seq *sequencer) refusal() *code.Error { return cmp.Or(seq.lost, seq.readOnly) }
