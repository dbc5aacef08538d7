// SPDX-License-Identifier: Apache-2.0

package spool

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"margay.dev/internal/audit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	resultUnknown  = "outcome_unknown"
	resultOverflow = "overloaded"
)

type entryState int

const (
	open     entryState = iota // parts may join the entry, and its result is unknown
	counting                   // the result is final, and the entry counts later commands
	sealed                     // the entry is final, and waits for the sender
	sent                       // the control plane has committed the entry, or another entry counts it
)

// entry is an audit entry in the spool. The spool's lock guards its fields.
type entry struct {
	stored  control.AuditEntry
	state   entryState
	size    int  // bytes that count against maxHeld
	changed bool // the entry is in [Spool.changed]

	written chan struct{} // closed after the first attempt to flush the entry; nil if it needs none
	durable bool          // the first flush succeeded; readable without the lock once written is closed

	running   int // parts that have begun and not finished
	results   results
	heldSince time.Time   // when the entry began to count
	timer     *time.Timer // ends the states open and counting; nil until a part has finished

	// These fields are zero for an overflow, and if an earlier process made the entry.
	series    *series
	seriesKey seriesKey
	parts     *parts
}

// isCounting accepts a nil receiver.
func (e *entry) isCounting() bool { return e != nil && e.state == counting }

func (e *entry) stopTimer() {
	if e.timer != nil {
		e.timer.Stop()
	}
}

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
	unchanged           int // parts that have succeeded without changing anything
	temporary           int // failed parts that a client may retry
	firstFailure        string
}

func (r *results) add(err error) {
	switch result := audit.Result(err); {
	case errors.Is(err, audit.ErrUnchanged):
		r.unchanged++
	case result == control.AuditOK:
		r.ok++
	case result == resultUnknown:
		r.unknown++
	default:
		r.failed++
		r.firstFailure = cmp.Or(r.firstFailure, result)
		if code.From(err).Class == code.ClassRefused {
			r.temporary++
		}
	}
}

// futile reports whether some parts have finished, and all of those have certainly changed nothing.
func (r *results) futile() bool { return r.ok+r.unknown == 0 && r.unchanged+r.failed > 0 }

// retryable reports whether all parts have met a refusal that a client may retry.
func (r *results) retryable() bool { return r.futile() && r.unchanged == 0 && r.temporary == r.failed }

// describe sets an entry's result. That is a refusal only if no part can have changed anything.
func (r *results) describe(e *control.AuditEntry) {
	switch {
	case r.unknown > 0:
		e.Result = resultUnknown
	case r.ok+r.unchanged > 0:
		e.Result = control.AuditOK
	default:
		e.Result = r.firstFailure
		return
	}
	if r.failed > 0 { // first, so that a cut leaves it
		e.Detail = audit.CleanDetail(fmt.Sprintf("failed=%d %s", r.failed, e.Detail))
	}
}
