// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"slices"

	"margay.dev/wire/batch"
)

// env is what the groups of a shard share: the log, the limits and the current step.
type env struct {
	generation uint64
	log        logView
	limits     Limits
	memory     *Budget
	expiryScan *expiryScan
	tierIndex  *tierIndex
	delayIndex *delayIndex
	expiries   expiries
	router     *router
	calls      *calls
	dropped    dropped
	awake      awakeGroups

	share       share       // see [Groups.SetShare]
	predecessor uint64      // see [Groups.SetPredecessor]
	throttles   []*throttle // those that have a timer

	asOf     int64 // the shard's time when it was last stepped
	timeHeld bool  // asOf is unconfirmed; see [Groups.HoldTime]
	readOnly bool  // see [Groups.SetReadOnly]
	fx       *Effects
	dirty    bool             // Turn may have work
	expired  []expiredMessage // found expired, and not yet settled
	scans    uint64           // ID of the latest scan
	scanning int              // groups with a scan in flight, during Turn

	undo    undoLog
	mark    uint64   // high-water mark: batches below this sequence are committed
	awaited uint64   // the highest mark that a suspended group, a joining consumer or a report of damage waits for
	stalled uint64   // the mark at which delivery resumes after Stall
	freeing []*Group // groups with keys to unlock at a commit
}

// partBytes is the approximate size at which a step's entries continue in another control batch.
const partBytes = 1 << 20

// record adds an entry to the step's effects. The caller must then apply it.
func (v *env) record(e batch.Entry) {
	n := sizeOf(e)
	parts := len(v.fx.Entries)
	switch {
	case parts == 0:
		v.fx.Entries = append(v.fx.Entries, nil)
		parts = 1
	case v.fx.size+n > partBytes:
		v.fx.Entries = append(v.fx.Entries, nil)
		v.fx.size = 0
		v.undo.sequence++
		parts++
	}
	v.fx.size += n
	v.fx.Entries[parts-1] = append(v.fx.Entries[parts-1], e)
	v.dirty = true
}

// sizeOf returns an upper bound on an entry's encoded size.
func sizeOf(e batch.Entry) int {
	switch e := e.(type) {
	case batch.Group:
		return 1<<10 + e.Settings.Filter.Size() + len(e.Earlier)*2*batch.MaxFilterBytes
	case batch.Settled:
		return 32 + 20*len(e.Ranges)
	case batch.Attempt:
		return 96 + len(e.Error)
	case batch.Dead:
		return 96 + len(e.Error)
	case batch.Reply:
		return 32 + len(e.Value) + len(e.ErrorType)
	}
	return 1 << 10
}

// joined sorts ranges, and joins those that touch.
func joined(rs []batch.OffsetRange) []batch.OffsetRange {
	slices.SortFunc(rs, func(a, b batch.OffsetRange) int { return cmp.Compare(a.From, b.From) })
	out := rs[:0]
	for _, r := range rs {
		if n := len(out); n > 0 && r.From <= out[n-1].To {
			out[n-1].To = max(out[n-1].To, r.To)
			continue
		}
		out = append(out, r)
	}
	return out
}
