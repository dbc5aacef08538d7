// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"time"

	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
)

// hasSegmentAge reports whether a log gets a segment age once it is tiered. Those with the most ticks do, so
// that they reach the number of rows from which segments are uploaded in parts.
func (l *logPlan) hasSegmentAge() bool {
	return l.tiered && l.localMaxAge == 100*time.Millisecond && l.MaxAge == 0
}

// partsSettled reports whether the store has every record of a log with a segment age, and no part that an
// object has replaced.
func (l *ledger) partsSettled(v shard.View, objects []tier.Object) bool {
	if !l.plan.hasSegmentAge() {
		return true
	}
	var parts []tier.Part
	for _, o := range objects {
		p, ok := tier.ParsePart(o.Name)
		if !ok || !v.Lineage().Holds(p.Name.Generation, shard.LogStart{Sequence: p.Name.To, Offset: p.ToOffset}) {
			continue
		}
		if _, replaced := v.Manifest.Row(p.Name.From); replaced {
			if l.archive.late[o.Name] {
				continue
			}
			return false
		}
		parts = append(parts, p)
	}
	stored := max(v.Manifest.End().Offset, v.LocalStart().Offset)
	for _, chain := range tier.Chains(parts) {
		stored = max(stored, chain[len(chain)-1].ToOffset)
	}
	return stored == v.Ceiling
}
