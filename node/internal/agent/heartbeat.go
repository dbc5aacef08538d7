// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// contactLife is below a heartbeat's life: by the time the control plane stops waiting for this
	// broker to apply changes, the broker knows that it may be missing some.
	contactLife = brokerapi.HeartbeatLife * 3 / 4
	// maxSkew is the clock difference beyond which a broker leads only if no other can.
	maxSkew = 500 * time.Millisecond
	// minHeartbeatGap batches the votes of many shards into few requests and commits.
	minHeartbeatGap = 20 * time.Millisecond
	fewShards       = 16 // reports on up to this many shards skip minHeartbeatGap

	statusInterval = time.Second
	// unwellInterval replaces statusInterval while the broker is not healthy, to show recovery promptly.
	unwellInterval = 250 * time.Millisecond
	orphanInterval = 5 * time.Second
	maxOrphans     = 100
)

// sample is the part of a report that may need the disk, and so is gathered apart from heartbeats.
type sample struct {
	status  *control.Status
	orphans []control.Orphan
}

// clockObserver is a [Broker] that compares the control plane's clocks with those of its peers.
type clockObserver interface {
	ObserveClock(instance string, t time.Time, roundTrip time.Duration) (confirmed bool)
}

// CatalogCurrent reports whether an instance has recently accepted a heartbeat, and no instance has
// reported a later catalog than the broker has. It does not block.
func (a *Agent) CatalogCurrent() bool {
	version, current := a.catalog.position().Version, false
	for _, in := range a.instances() {
		if c := in.contact.Load(); time.Since(c.sent) < contactLife {
			if c.version > version {
				return false
			}
			current = true
		}
	}
	return current
}

// InContact reports whether an instance has recently accepted a heartbeat. Unlike
// [Agent.CatalogCurrent], it stays true while a change is in flight, as it often is during moves.
func (a *Agent) InContact() bool {
	return slices.ContainsFunc(a.instances(), func(in *instance) bool { return time.Since(in.contact.Load().sent) < contactLife })
}

// Rejected reports whether an instance responds, but does not accept this broker.
func (a *Agent) Rejected() bool {
	return slices.ContainsFunc(a.instances(), func(in *instance) bool { return in.rejects.Load() })
}

func (a *Agent) wakeHeartbeats() {
	for _, in := range a.instances() {
		wait.Signal(in.wake)
	}
}

func (a *Agent) relayChanges(ctx context.Context) error {
	for {
		select {
		case <-a.broker.HeartbeatChanged():
			a.wakeHeartbeats()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// sendHeartbeats reports to one instance. It ignores failures: the poll of the same instance logs
// them and resolves refusals.
func (a *Agent) sendHeartbeats(ctx context.Context, in *instance) error {
	interval, degraded := brokerapi.HeartbeatInterval, 0
	var jobs []brokerapi.StoreJob // the jobs in the last receipt
	for {
		sequence := a.reports.Add(1)
		head, s, last := a.catalog.position(), a.sample.Load(), in.contact.Load()
		r := brokerapi.Report{
			Heartbeat: a.broker.Heartbeat(), Sequence: sequence, ClockSkew: last.skew,
			Status: s.status, Orphans: s.orphans, Usage: a.quotaUsage(), Saved: a.saved.Load(), Volume: a.cfg.Volume,
		}
		a.reportFormats(&r)
		if a.cfg.Tier != nil {
			r.Tier = a.cfg.Tier.Report()
		}
		if a.cfg.Spool != nil {
			r.AuditEntries = a.cfg.Spool().Awaited()
		}
		r.RunsStoreJobs, r.StoreResults = a.cfg.StoreJobs != nil, a.runStoreJobs(jobs)
		_, r.Measures = a.broker.(measurer)
		r.Node, r.Incarnation = a.cfg.Node.ID, a.cfg.Node.Incarnation
		if r.Unfit == "" && r.ClockSkew.Abs() > maxSkew && !last.confirmed {
			r.Unfit = fmt.Sprintf("the clock differs from the control plane's by %v", r.ClockSkew.Round(100*time.Millisecond))
		}
		var receipt brokerapi.Receipt
		sent, wall := time.Now(), a.cfg.Wall()
		err := a.call(ctx, in, brokerapi.HeartbeatPath, head, r, &receipt)
		in.rejects.Store(errors.Is(err, ErrRejected))
		jobs = receipt.StoreJobs
		a.runStoreJobs(jobs) // the next heartbeat takes the results
		if err == nil && (!a.cfg.HostsInstance || !in.stale.Load()) {
			// The instance read its clock during the request, so only the excess is certainly skew.
			skew := max(wall.Sub(receipt.Time), 0) + min(a.cfg.Wall().Sub(receipt.Time), 0)
			observer, ok := a.broker.(clockObserver)
			confirmed := ok && observer.ObserveClock(in.url, receipt.Time, time.Since(sent))
			in.contact.Store(&contact{
				sent: sent, version: receipt.Version, skew: skew, confirmed: confirmed, formats: receipt.Formats, stale: in.stale.Load(),
			})
			in.vouch(last, r.Applied) // in case changes are so frequent that one is always in flight
			in.vouch(in.contact.Load(), r.Applied)
			a.applyReceipt(&receipt)
		}
		if err != nil || len(r.Assignments)+len(r.Votes)+len(r.Degraded)+len(r.Progress)+len(r.Deleted) > fewShards {
			wait.Sleep(ctx, minHeartbeatGap) // checked below
		}
		// A shard that has just opened recovers within milliseconds, which the broker does not signal.
		interval = wait.Double(interval, minHeartbeatGap, brokerapi.HeartbeatInterval)
		if len(r.Degraded) > degraded {
			interval = minHeartbeatGap
		}
		if degraded = len(r.Degraded); degraded == 0 {
			interval = brokerapi.HeartbeatInterval
		}
		wait.SleepOrWake(ctx, interval-time.Since(sent), in.wake)
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// applyReceipt passes on what an instance that counts as contact has responded.
func (a *Agent) applyReceipt(receipt *brokerapi.Receipt) {
	a.shareQuotas(receipt.Usage)
	if receipt.Tier != nil && a.cfg.Tier != nil {
		a.cfg.Tier.Submit(*receipt.Tier, a.wakeHeartbeats)
	}
	if a.cfg.Spool != nil {
		a.cfg.Spool().SetDraining(receipt.Draining)
	}
}

func (a *Agent) sampleStatus(ctx context.Context) error {
	var listed time.Time
	started := time.Now()
	for {
		s, interval := *a.sample.Load(), statusInterval
		before := s.status
		if a.cfg.Status != nil {
			if s.status = new(a.cfg.Status()); s.status.Verdict != control.Healthy {
				interval = unwellInterval
				if before == nil && time.Since(started) < startWait {
					s.status = nil // "still starting" would be out of date when it is read
				}
			}
		}
		switch {
		case a.cfg.Stored == nil || (s.status != nil && s.status.Shards.Unknown == 0):
			s.orphans = nil
		case time.Since(listed) > orphanInterval || (before != nil && before.Shards.Unknown != s.status.Shards.Unknown):
			stored, err := a.cfg.Stored()
			if err != nil {
				a.log.Warn("cannot list the shards on disk", "error", err)
			}
			all := brokerapi.GroupOrphans(a.catalog.unknown(stored))
			s.orphans, listed = all[:min(len(all), maxOrphans)], time.Now()
		}
		if a.sample.Store(&s); s.status != nil && (before == nil || before.Verdict != s.status.Verdict) {
			a.wakeHeartbeats()
		}
		wait.Sleep(ctx, interval)
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// contactSaveInterval is how often the time of the last contact is saved.
const contactSaveInterval = 5 * time.Second

// Outage returns the time since an instance last accepted a heartbeat, also from an earlier process
// of this broker. It returns zero while the broker is in contact.
func (a *Agent) Outage() time.Duration {
	if a.InContact() {
		return 0
	}
	last := a.earlierContact
	for _, in := range a.instances() {
		if sent := in.contact.Load().sent; sent.After(last) {
			last = sent
		}
	}
	return time.Since(last)
}

// loadContact reads the time of the previous process's last contact, which is the modification time
// of the saved catalog.
func (a *Agent) loadContact() {
	a.earlierContact = time.Now()
	if info, err := os.Stat(filepath.Join(a.cfg.Dir, FileName)); err == nil {
		a.earlierContact = a.earlierContact.Add(-max(a.cfg.Wall().Sub(info.ModTime()), 0))
	}
}

// saveContact records the time of the last contact in a saved catalog.
func (a *Agent) saveContact(path string) {
	_ = os.Chtimes(path, time.Time{}, a.cfg.Wall().Add(-a.Outage())) // the token grace is bounded without it
}

func (a *Agent) keepContactSaved(ctx context.Context) error {
	for {
		wait.Sleep(ctx, contactSaveInterval)
		if err := ctx.Err(); err != nil {
			return err
		}
		if a.InContact() {
			a.saveContact(filepath.Join(a.cfg.Dir, FileName))
		}
	}
}

// reportFormats adds to a heartbeat what the control plane needs to raise the format version.
func (a *Agent) reportFormats(r *brokerapi.Report) {
	r.Formats = a.cfg.Formats
	if a.cfg.RecordedFormat != nil {
		r.RecordedFormat = a.cfg.RecordedFormat()
	}
	// An instance that is down keeps its last range, so that restarting it does not release its hold.
	for _, in := range a.instances() {
		last := in.contact.Load()
		r.Instances = append(r.Instances, brokerapi.Instance{
			URL: in.url, Responded: !last.sent.IsZero(), Formats: last.formats,
			Silence: new(time.Since(cmp.Or(last.sent, in.added))),
		})
	}
}

// QuotaSharer is a [Broker] that divides quotas with the other brokers through its heartbeats.
type QuotaSharer interface {
	QuotaUsage() []brokerapi.Usage
	ShareQuotas(others []brokerapi.Usage)
}

func (a *Agent) quotaUsage() []brokerapi.Usage {
	if s, ok := a.broker.(QuotaSharer); ok {
		return s.QuotaUsage()
	}
	return nil
}

func (a *Agent) shareQuotas(others []brokerapi.Usage) {
	if s, ok := a.broker.(QuotaSharer); ok {
		s.ShareQuotas(others)
	}
}

// CatalogVouched reports whether the broker has applied a catalog that an instance recently reported
// as current. If so, the control plane waits for this broker before it confirms a deletion. Unlike
// [Agent.CatalogCurrent], it stays true while a change is in flight, unless that takes long. It does
// not block.
func (a *Agent) CatalogVouched() bool {
	return slices.ContainsFunc(a.instances(), func(in *instance) bool {
		c := in.vouched.Load()
		return c != nil && time.Since(c.sent) < contactLife
	})
}

// vouch records a heartbeat that the instance accepted, if the broker has applied the version that was
// current then. An instance without its database cannot know that version.
func (in *instance) vouch(c *contact, applied uint64) {
	if c.version <= applied && !c.stale {
		in.vouched.Store(c)
	}
}

// runStoreJobs starts those of an instance's jobs that are new, and returns the results of those that have
// ended. A result may be large, so it goes only to the instance that asks for it.
func (a *Agent) runStoreJobs(jobs []brokerapi.StoreJob) (results []brokerapi.StoreResult) {
	if a.cfg.StoreJobs == nil {
		return nil
	}
	for _, job := range jobs {
		if result, done := a.cfg.StoreJobs(job, a.wakeHeartbeats); done {
			results = append(results, result)
		}
	}
	return results
}

// Tier examines a broker's store for the control plane. Its methods must not block.
type Tier interface {
	// Report returns the store's URL and the latest results. The caller does not modify them.
	Report() *brokerapi.TierReport
	// Submit starts an order, unless it is known. It calls done once Report has the result.
	Submit(order brokerapi.TierOrder, done func())
}
