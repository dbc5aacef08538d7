// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// A disk without any free space stores neither settlements nor attempts, so each delivery would be repeated
// without limit. The groups therefore wait from a write that it refuses until the next one that succeeds.
// A disk that is only below its reserve does not suspend them, because their acks free space.

const (
	spaceProbeInterval = time.Second
	// spaceProbeBytes is a disk block. A smaller probe could fit into the file's last block on a full disk.
	spaceProbeBytes = 4096
)

// spaceWait is the groups' wait for a successful write. The zero value means that they do not wait.
type spaceWait struct {
	length  uint64 // the log's written length when the write was refused
	probeAt int64  // when to try the next write (us)
}

func (w spaceWait) active() bool { return w.probeAt != 0 }

// awaitSpace suspends the groups if a write has failed for lack of disk space.
func (q *groupDriver) awaitSpace(now int64, err *code.Error, eff *Effects) {
	noSpace := q.log.full && err.Code == code.StorageFull
	if !noSpace || q.groups.Len() == 0 || q.spaceWait.active() {
		return
	}
	q.spaceWait = spaceWait{length: q.log.durable.written, probeAt: now + spaceProbeInterval.Microseconds()}
	q.updateSuspension(now, eff)
}

// resumeIfWritten ends the wait for space once a write has succeeded.
func (q *groupDriver) resumeIfWritten(now int64, eff *Effects) {
	if q.spaceWait.active() && q.log.durable.written > q.spaceWait.length {
		q.spaceWait = spaceWait{}
		q.updateSuspension(now, eff)
	}
}

// updateSuspension suspends the groups while the log cannot take their entries, and resumes them otherwise.
func (q *groupDriver) updateSuspension(now int64, eff *Effects) {
	q.step(now, eff, func() { q.groups.SetReadOnly(q.log.readOnly != nil || q.spaceWait.active()) })
}

// spaceProbeAt returns when the next probe is due (us), or 0 for never.
func (q *groupDriver) spaceProbeAt() int64 {
	if q.log.refusal() != nil {
		return 0
	}
	return q.spaceWait.probeAt
}

// probeSpace appends a batch that changes no state, if that is due. Suspended groups append nothing, and
// records are refused below the reserve, so no other write might end the wait.
func (q *groupDriver) probeSpace(now int64, eff *Effects) {
	if at := q.spaceProbeAt(); at == 0 || now < at {
		return
	}
	q.spaceWait.probeAt = now + spaceProbeInterval.Microseconds()
	q.log.beginControl(now, spaceProbeBytes, eff)
	table := q.log.gens.entry() // after beginControl, which may add this generation
	copies := spaceProbeBytes/len(table.AppendTo(nil)) + 1
	q.log.control(now, eff, slices.Repeat([]batch.Entry{table}, copies)...)
}
