// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"context"
	"errors"
	"fmt"
	"time"

	"margay.dev/controlplane"
	"margay.dev/transfer/disk"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file follows the primary's control plane.

const (
	catalogInterval = 400 * time.Millisecond
	// exportRest is how many times its own duration a poll is followed by a pause, up to retryPause. It
	// bounds the primary's work if its catalog is large and changes all the time.
	exportRest = 2
	retryPause = time.Second
)

// poll is the result of one reading of the control plane.
type poll struct {
	began   time.Time
	head    control.CatalogHead
	export  *control.CatalogExport // nil if the contents are those of the previous poll
	history control.CatalogHistory // history of the export
	brokers []control.NodeDocument // nil if they are unchanged
}

// pollPrimary reads what has changed since the last poll. held is the head of the standby's catalog.
func pollPrimary(ctx context.Context, rest *control.Client, last, held control.CatalogHead) (p poll, err error) {
	p.began = time.Now()
	if p.head, err = rest.CatalogHead(ctx); err != nil {
		return p, err
	}
	if p.head.Placement != last.Placement {
		if p.brokers, err = rest.Nodes(ctx); err != nil {
			return p, err
		}
	}
	if sameContents(p.head, last) {
		return p, nil
	}
	export, err := rest.ExportCatalog(ctx)
	if err != nil {
		return p, err
	}
	if err := checkPrimaryFormat(&export); err != nil {
		return p, err
	}
	p.export = &export
	// This follows the export, so that it has the mark of each log that the export lacks.
	if p.history, err = rest.CatalogHistory(ctx, held); err != nil {
		return p, err
	}
	return p, checkUnreplaced(ctx, rest, &p)
}

// checkUnreplaced fails unless the catalog still has the history with which a poll began. An export does not
// name its own.
func checkUnreplaced(ctx context.Context, rest *control.Client, p *poll) error {
	after, err := rest.CatalogHead(ctx)
	if err != nil {
		return err
	}
	since, err := rest.CatalogHistory(ctx, p.head)
	if err != nil {
		return err
	}
	replaced := p.export.Cluster != p.head.Cluster || after.RestoredVersion != p.head.RestoredVersion
	rolledBack := p.export.Version < p.head.Version || since.Forked
	if replaced || rolledBack {
		return code.New(code.Unavailable, "the primary was replaced during the export of its catalog")
	}
	return nil
}

func sameContents(a, b control.CatalogHead) bool {
	return a.Cluster == b.Cluster && a.RestoredVersion == b.RestoredVersion && a.Contents == b.Contents
}

// watchCatalog polls the control plane until ctx ends.
func (f *follower) watchCatalog(ctx context.Context) {
	var last control.CatalogHead
	for {
		// The loop replies once it has judged the previous poll, so this one is related to the right head.
		held := ask(ctx, f, func() control.CatalogHead { return f.catalog.Head })
		p, err := pollPrimary(ctx, f.Source.REST, last, held)
		pause := catalogInterval - time.Since(p.began)
		if p.export != nil {
			pause = max(pause, min(exportRest*time.Since(p.began), retryPause))
		}
		if err == nil {
			last = p.head
			f.post(ctx, func() error { return f.onPoll(ctx, p) })
		} else {
			pause = retryPause
			f.post(ctx, func() error { return f.onPollError(err) })
		}
		if !wait.Sleep(ctx, pause) {
			return
		}
	}
}

func (f *follower) onPollError(err error) error {
	refused := errors.Is(err, code.Unauthenticated) || errors.Is(err, code.PermissionDenied)
	// A key that has worked may work again, for example once a lost catalog is restored.
	if (refused && f.offered == nil) || errors.Is(err, ErrOldPrimary) {
		return err
	}
	if f.unreachable == "" {
		f.Logger.Warn("cannot read the primary's catalog; retrying", "error", err)
	}
	f.unreachable = "cannot read the primary's catalog: " + err.Error()
	return f.announceStart()
}

// announceStart calls [Options.Started] once.
func (f *follower) announceStart() error {
	started := f.Started
	if started == nil {
		return nil
	}
	f.Started = nil
	return started()
}

func (f *follower) onPoll(ctx context.Context, p poll) error {
	if held := f.catalog.Head.Cluster; held != "" && held != p.head.Cluster {
		return fmt.Errorf("%w: %s is a copy of %q, not of %q", ErrOtherCluster, f.root, held, p.head.Cluster)
	}
	if err := f.Trust.save(f.root); err != nil {
		return err
	}
	if f.unreachable != "" {
		f.Logger.Info("the primary's catalog can be read again")
		f.unreachable = ""
	}
	if p.export != nil {
		f.offered = &catalog{Format: format, Created: f.catalog.Created, Head: p.head, Export: *p.export, history: p.history}
		if err := f.offered.decode(); err != nil {
			return err
		}
	}
	accepted := f.catalog.Diverged != "" && disk.Exists(f.root.fsys, f.root.own(acceptName))
	if p.export != nil || accepted {
		if err := f.judgeCatalog(accepted); err != nil {
			return err
		}
	}
	if f.catalog.Diverged == "" {
		f.catalogAsOf = p.began.UnixMicro()
	}
	if p.brokers != nil {
		f.setBrokers(ctx, p.brokers)
	}
	f.commitAfter(busyInterval)
	return f.announceStart()
}

// judgeCatalog adopts the offered catalog, or records why not. accepted is the operator's consent.
func (f *follower) judgeCatalog(accepted bool) error {
	held, next := f.catalog, *f.offered
	reason := held.divergence(&next)
	if reason == "" && !sameContents(held.Head, next.Head) {
		reason = held.Diverged // a catalog that was rolled back soon passes the copy's version
	}
	switch {
	case reason == "", accepted:
		next.Deleted = held.deletedBy(&next, reason == "", time.Now())
	case held.Diverged != "":
		return nil
	default:
		f.Logger.Error("the standby has stopped copying; `margay standby resync` accepts the primary's history", "reason", reason)
		next = *held
		next.Diverged = reason
	}
	if err := disk.RemoveAll(f.root.fsys, f.root.own(acceptName)); err != nil { // consent covers one divergence
		return err
	}
	if err := next.write(f.root); err != nil {
		return err
	}
	f.catalog = &next
	if accepted {
		for _, s := range f.shards {
			s.waived = true
		}
	}
	// A shard that the previous catalog lacked was empty at that catalog's time.
	emptyAsOf := f.catalogAsOf
	if reason != "" {
		emptyAsOf = 0
	}
	return f.listShards(emptyAsOf)
}

// report sends the standby's lag to the primary until ctx ends.
func (f *follower) report(ctx context.Context) {
	failing := false
	for wait.SleepOrWake(ctx, control.StandbyReportInterval, f.reportNow) {
		r := ask(ctx, f, func() *control.StandbyReport {
			if f.offered == nil { // the primary may be the wrong one
				return nil
			}
			s := f.State()
			return new(s.Report(time.Now()))
		})
		if r == nil {
			continue
		}
		err := f.Source.REST.ReportStandby(ctx, f.Name, *r)
		if err != nil && !failing && ctx.Err() == nil {
			f.Logger.Warn("cannot report the lag to the primary", "error", err)
		}
		failing = err != nil
	}
}

// reportFault reports to the primary why the standby ends.
func (f *follower) reportFault(ctx context.Context, fault error) {
	if f.Name == "" || f.offered == nil || errors.Is(fault, ErrOtherCluster) {
		return
	}
	s := f.State()
	r := s.Report(time.Now())
	r.Fault = fault.Error()
	_ = f.Source.REST.ReportStandby(ctx, f.Name, r) // otherwise the primary notices the silence
}

// ErrOldPrimary means that the primary's format version is below [control.FormatMinimum].
var ErrOldPrimary = errors.New("the primary's format version is too low")

func checkPrimaryFormat(e *control.CatalogExport) error {
	if version := controlplane.ExportFormat(e); version < control.FormatMinimum {
		return fmt.Errorf("%w: it is %d, and this release needs at least %d", ErrOldPrimary, version, control.FormatMinimum)
	}
	return nil
}

// checkFirstContact runs before the first write, so that a wrong key leaves nothing behind, and a primary that
// cannot be followed leaves the directory as it was.
func (r root) checkFirstContact(ctx context.Context, rest *control.Client) error {
	isNew := !disk.Exists(r.fsys, r.own(catalogName))
	if held, err := readCatalog(r.fsys, r.own(catalogName)); err == nil && checkPrimaryFormat(&held.Export) == nil {
		return nil // an export is audited and may be large, and a version never falls
	}
	export, err := rest.ExportCatalog(ctx)
	switch {
	case err == nil:
		return checkPrimaryFormat(&export)
	case isNew:
		return err
	}
	return nil // the standby waits for its primary, and checks each export
}

// CheckPrimary returns [ErrOtherCluster] unless rest reaches the history that the directory has copied.
// Following a drill or a promoted copy by mistake would instead mark the directory as diverged.
func (d *Dir) CheckPrimary(ctx context.Context, rest *control.Client) error {
	head, err := rest.CatalogHead(ctx)
	switch held := d.catalog.Head; {
	case err != nil:
		return err
	case head.Cluster != held.Cluster:
		return fmt.Errorf("%w: %s is a copy of %q, not of %q", ErrOtherCluster, d.root.dir, held.Cluster, head.Cluster)
	case d.catalog.Diverged != "": // the operator may have accepted the new history
		return nil
	case head.RestoredVersion != held.RestoredVersion:
		return fmt.Errorf("%w: %s is a copy of %q from before or after a restore or promotion", ErrOtherCluster, d.root.dir, held.Cluster)
	}
	return nil
}
