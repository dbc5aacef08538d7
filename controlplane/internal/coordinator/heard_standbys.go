// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"maps"
	"sync"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// A report is overdue once its successor should be known. Its age then counts as lag. Until then it does
// not, or a healthy standby's lag would show mostly the time between two reports.
const (
	// heardOverdue applies to a report that this instance has received. It allows for a slow request.
	heardOverdue = control.StandbyReportInterval + 2*time.Second
	// storedOverdue applies to any other, because its successors may have been too similar to be stored.
	storedOverdue = standbyRefresh + heardOverdue
)

// heardStandbys holds each standby's latest report to this instance, whether or not that was stored. The
// zero value is ready for use.
type heardStandbys struct {
	mu      sync.Mutex
	reports map[string]heardReport
}

type heardReport struct {
	store.Standby
	rowVersion uint64 // version of the standby's row once this report had been handled
}

func (h *heardStandbys) put(name string, r heardReport) {
	h.mu.Lock()
	defer h.mu.Unlock()
	// Other instances may forget standbys, so the catalog's limit does not bound this map.
	if h.reports == nil || len(h.reports) > maxStandbys {
		h.reports = map[string]heardReport{}
	}
	h.reports[name] = r
}

func (h *heardStandbys) all() map[string]heardReport {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.reports)
}

// latestReport returns the later of a stored and a received report, and the age at which it is overdue.
// It compares versions, because the instances' clocks may differ.
func latestReport(row store.Record[store.Standby], heard heardReport) (_ store.Standby, overdue time.Duration) {
	if heard.rowVersion == row.Version {
		return heard.Standby, heardOverdue
	}
	return row.Spec, storedOverdue
}
