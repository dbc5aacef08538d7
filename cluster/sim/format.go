// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"math/rand/v2"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// drawOldFormat starts the plan at format version 3. Two thirds of such plans reach the newest under load.
func (p *plan) drawOldFormat(rng *rand.Rand) {
	anytime := time.Duration(rng.Int64N(int64(p.length)))
	p.fieldsAt = oneOf(rng, anytime, anytime, never)
}

// scheduleFormat sets the catalog's first format version, and raises it later if the plan says so.
func (c *catalog) scheduleFormat() {
	at := c.w.plan.fieldsAt
	if at == 0 {
		c.snap.Format = control.NewestFormat()
		return
	}
	c.snap.Format = control.FormatTransactions
	if at == never {
		return
	}
	c.w.after(at, "format", func() {
		c.w.logf("the format version rises")
		c.snap.Format = control.NewestFormat()
		c.publish()
	})
}

// checkFormat checks that a committed batch has no entry that the cluster's format version forbids.
func (l *ledger) checkFormat(b batch.Batch) {
	if l.w.now >= l.w.plan.fieldsAt {
		return
	}
	entries, _ := b.Entries() // the log has verified the batch
	for _, e := range entries {
		if e.Type() > batch.TypeStaged {
			l.w.violate("%s: batch %d has an entry of type %d before format version 4", l.plan.Name, b.Sequence(), e.Type())
		}
	}
}
