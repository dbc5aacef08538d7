// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"cmp"
	"fmt"
	"time"

	"margay.dev/internal/audit"
	"margay.dev/wire/control"
)

const (
	resultUnknown  = "outcome_unknown"
	resultOverflow = "overloaded"
)

type entryState int

const (
	open   entryState = iota // parts may join the entry, and its result is unknown
	sealed                   // the entry is final, and waits for the sender
	sent                     // the control plane has committed the entry
)

// entry is an audit entry in the outbox. The outbox's lock guards its fields.
type entry struct {
	stored  control.AuditEntry
	state   entryState
	size    int  // bytes that count against maxHeld
	changed bool // the entry is in [Outbox.changed]

	written chan struct{} // closed after the first attempt to flush the entry; nil if an earlier process made it
	durable bool          // the first flush succeeded; readable without the lock once written is closed

	running   int // parts that have begun and not finished
	results   results
	holdUntil time.Time   // set if the entry is a summary, which counts equal commands until then
	timer     *time.Timer // seals the entry; nil until a part has finished
}

func (e *entry) isSummary() bool { return !e.holdUntil.IsZero() }

// maxSize returns the most bytes that an open entry's line can have.
func (e *entry) maxSize() int {
	const resultAndCount = 80
	return lineSize(e.stored) + audit.MaxDetail + resultAndCount
}

// awaitsFlush reports whether the writer has yet to try to flush the entry.
func (e *entry) awaitsFlush() bool {
	select {
	case <-e.written:
		return false
	default:
		return e.written != nil
	}
}

// awaitFlush reports whether the entry has become durable in time. The caller holds no lock.
func (e *entry) awaitFlush(patience time.Duration) bool {
	if e.awaitsFlush() {
		timer := time.NewTimer(patience)
		defer timer.Stop()
		select {
		case <-e.written:
		case <-timer.C:
			return false
		}
	}
	return e.durable
}

// results collects the results of an entry's parts.
type results struct {
	ok, unknown, failed int
	firstFailure        string
}

func (r *results) add(result string) {
	switch result {
	case control.AuditOK:
		r.ok++
	case resultUnknown:
		r.unknown++
	default:
		r.failed++
		r.firstFailure = cmp.Or(r.firstFailure, result)
	}
}

// describe sets an entry's result. That is a refusal only if no part can have changed anything.
func (r *results) describe(e *control.AuditEntry) {
	switch {
	case r.unknown > 0:
		e.Result = resultUnknown
	case r.ok > 0:
		e.Result = control.AuditOK
	default:
		e.Result = r.firstFailure
		return
	}
	if r.failed > 0 { // first, so that a cut leaves it
		e.Detail = audit.CleanDetail(fmt.Sprintf("failed=%d %s", r.failed, e.Detail))
	}
}
