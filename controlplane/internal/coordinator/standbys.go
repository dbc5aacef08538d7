// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// The reports of standbys are in the catalog, so that every instance knows of one that has gone silent.
const (
	maxStandbys = 32
	// standbyRefresh is the age at which a stored report is replaced even by a similar one. Every broker
	// saves its catalog after each commit, so most reports are not stored.
	standbyRefresh = control.StandbySilence / 3
	// standbyLagWarning is the lag from which the status has a warning.
	standbyLagWarning = time.Minute
)

// CatalogHead summarizes the current catalog.
func (c *Coordinator) CatalogHead(ctx context.Context) (control.CatalogHead, error) {
	return c.store.Summary(ctx)
}

// CatalogHistory relates the current catalog to an earlier version and its tag.
func (c *Coordinator) CatalogHistory(ctx context.Context, version uint64, tag string) (control.CatalogHistory, error) {
	return c.store.History(ctx, store.Head{Version: version, Tag: tag})
}

// ReportStandby stores a report, unless the stored one is recent and similar. maxFormat is the standby's
// [control.MaxFormatHeader], or zero.
func (c *Coordinator) ReportStandby(ctx context.Context, name string, r control.StandbyReport, maxFormat control.Format) error {
	r.Stopped = max(r.Stopped, len(r.StoppedShards))
	var heard heardReport
	err := c.store.Transact(ctx, func(tx *store.Tx) error {
		record, known := tx.Standbys.Of("")[name]
		heard = heardReport{StandbyReport: r, ReportedAt: tx.Now(), MaxFormat: maxFormat, rowVersion: record.Version}
		switch {
		case !known && len(tx.Standbys.Of("")) >= maxStandbys:
			return code.New(code.TooMany, "there can be at most %d standbys: run `margay standby forget`", maxStandbys).WithClass(code.ClassFatal)
		case record.Spec.MaxFormat != maxFormat: // any instance may be asked to raise the version
		case known && tx.Now().Sub(record.Spec.ReportedAt).Abs() < standbyRefresh && similar(record.Spec.StandbyReport, r):
			return nil
		}
		record.Spec = heard.Standby
		heard.rowVersion = tx.Standbys.Put(tx, "", name, record).Version
		return nil
	})
	if err == nil {
		c.standbys.put(name, heard)
	}
	return err
}

func similar(a, b control.StandbyReport) bool {
	sameCounts := a.Shards == b.Shards && a.Copying == b.Copying && a.Stopped == b.Stopped
	return sameCounts && a.Fault == b.Fault && math.Abs(a.LagSeconds-b.LagSeconds) < 1
}

// ForgetStandby deletes a standby's report.
func (c *Coordinator) ForgetStandby(ctx context.Context, name string) error {
	return c.store.Transact(ctx, func(tx *store.Tx) error {
		if !tx.Standbys.Has("", name) {
			return code.New(code.NotFound, "no standby named %s has reported", name)
		}
		tx.Standbys.Remove(tx, "", name)
		return nil
	})
}

// Standbys describes the standbys at a time, from the current catalog and in order of name.
func (c *Coordinator) Standbys(ctx context.Context, now time.Time) (all []control.Standby, err error) {
	err = c.store.View(ctx, func(st *store.State) error {
		all = standbysOf(st, c.standbys.all(), now)
		return nil
	})
	return all, err
}

// DescribeSite adds the standbys, the read-only mode and their warnings to a status. It uses the cached
// catalog, so that it works while the database is down.
func (c *Coordinator) DescribeSite(status *control.Status, now time.Time) {
	var warnings []control.StatusWarning
	if mode := c.cachedReadOnly(); mode.Enabled {
		status.ReadOnly = &mode
		warnings = append(warnings, readOnlyWarning(mode))
	}
	c.store.Cached(func(st *store.State) { status.Standbys = standbysOf(st, c.standbys.all(), now) })
	for _, s := range status.Standbys {
		if trouble := troubleOf(s, now); trouble != "" {
			warnings = append(warnings, control.StatusWarning{Name: control.WarningStandby, Reason: "standby " + s.Name + " " + trouble})
		}
	}
	warnings = append(warnings, status.Warnings...)
	status.Warnings = warnings[:min(len(warnings), maxUnwell)]
}

func standbysOf(st *store.State, heard map[string]heardReport, now time.Time) (all []control.Standby) {
	records := st.Standbys.Of("")
	for _, name := range slices.Sorted(maps.Keys(records)) {
		latest, overdue := latestReport(records[name], heard[name])
		s := control.Standby{Name: name, State: control.StandbyFollowing, ReportedAt: latest.ReportedAt, StandbyReport: latest.StandbyReport}
		// A report from the future, after the clock was set back, must not count as fresh until then.
		age := now.Sub(s.ReportedAt).Abs()
		if age > overdue {
			s.LagSeconds += age.Seconds()
		}
		switch {
		case age >= control.StandbySilence:
			s.State = control.StandbySilent
		case s.Fault != "" || s.Stopped > 0:
			s.State = control.StandbyStopped
		case s.Copying > 0:
			s.State = control.StandbyCopying
		}
		all = append(all, s)
	}
	return all
}

// troubleOf continues a sentence about a standby, or returns "" if that needs no attention.
func troubleOf(s control.Standby, now time.Time) string {
	switch {
	case s.State == control.StandbySilent:
		return fmt.Sprintf("has not reported for %v: start it, or run `margay standby forget %s`", now.Sub(s.ReportedAt).Abs().Round(time.Second), s.Name)
	case s.Fault != "":
		return "has stopped: " + s.Fault
	case len(s.StoppedShards) > 0:
		first := s.StoppedShards[0]
		return fmt.Sprintf("has stopped %d of %d shards, including shard %d of %s: %s", s.Stopped, s.Shards, first.Shard, first.Log, first.Reason)
	case s.Stopped > 0:
		return fmt.Sprintf("has stopped %d of %d shards", s.Stopped, s.Shards)
	case s.LagSeconds >= standbyLagWarning.Seconds():
		return fmt.Sprintf("is %.0f s behind", s.LagSeconds)
	}
	return ""
}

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
