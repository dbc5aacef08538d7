// SPDX-License-Identifier: Apache-2.0

// Package tiering connects a node to the store of tiered logs. [Config] names the store, and [Tier]
// opens it, watches it, and carries out the control plane's orders for it.
package tiering

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker"
	"margay.dev/broker/host"
	"margay.dev/internal/brokerapi"
	"margay.dev/node/internal/s3"
	"margay.dev/node/internal/tiercheck"
	"margay.dev/router"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

// Host describes the node to its [Tier].
type Host struct {
	Node       string
	DataDir    string
	FS         vfs.FS
	Single     bool // the node is in no cluster, so it has a private store by default
	Registerer prometheus.Registerer
	// Broker returns the node's broker, which is created after the Tier.
	Broker func() *broker.Broker
}

// Tier is a node's access to the store of tiered logs.
type Tier struct {
	cfg    Config
	broker func() *broker.Broker
	usage  atomic.Pointer[usage] // the last result of inUse

	// The remaining fields are nil if the node has no store.
	store   tier.Store
	checker *tiercheck.Checker
	pruner  *tiercheck.Pruner
	// private is a single node's default store. It is created for the first tiered log, so that a node
	// without such logs has no trace of tiering. Its owner is read on demand.
	private *tier.Dir
}

// Open sends no request: a broker must start, and serve its files, while the store is down.
func Open(cfg Config, h Host) (_ *Tier, err error) {
	t := &Tier{cfg: cfg, broker: h.Broker}
	h.Registerer.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "margay_tier_store_unusable",
		Help: "1 while logs are tiered, and this broker fails its check of the store.",
	}, func() float64 {
		if t.inUse() && t.storeProblem() != nil {
			return 1
		}
		return 0
	}))
	switch {
	case cfg.URL != "":
		err = t.openConfigured(h)
	case h.Single:
		err = t.openPrivate(h)
	default:
		return t, nil
	}
	if err != nil {
		return nil, err
	}
	var unused tier.Store
	if h.Single && t.private == nil {
		if unused, err = defaultStore(h); err != nil {
			return nil, err
		}
	}
	t.checker = tiercheck.New(tiercheck.Config{
		Store:      t.store,
		Unused:     unused,
		Node:       h.Node,
		InUse:      t.inUse,
		Owner:      func() (tier.Owner, bool) { return t.broker().TierOwner() }, // the broker does not exist yet
		Suspect:    func() bool { return t.broker().StoreSuspect() },
		OwnerFound: func() { t.broker().ReviewTier() },
	})
	t.pruner = tiercheck.NewPruner(t.checker, t.prune)
	return t, nil
}

func defaultStore(h Host) (*tier.Dir, error) {
	dir, err := filepath.Abs(DefaultDir(h.DataDir))
	if err != nil {
		return nil, err
	}
	return tier.NewDir(h.FS, filepath.ToSlash(dir)), nil
}

func (t *Tier) openConfigured(h Host) (err error) {
	if t.store, err = t.cfg.Open(h.FS); err != nil {
		return err
	}
	if bucket, ok := t.store.(*s3.Store); ok {
		return bucket.RememberRulesIn(h.FS, filepath.ToSlash(filepath.Join(h.DataDir, "lifecycle.json")))
	}
	return nil
}

func (t *Tier) openPrivate(h Host) (err error) {
	if t.private, err = defaultStore(h); err != nil {
		return err
	}
	t.store = tier.Private(tier.Interruptible(t.private))
	return nil
}

// Configure gives the broker the store, if there is one.
func (t *Tier) Configure(cfg *broker.Config) {
	if t.store == nil {
		return
	}
	cfg.Tier = host.TierConfig{
		Store:      t.store,
		UploadRate: t.cfg.UploadRate,
		CacheBytes: t.cfg.CacheBytes,
		Describe:   true,
	}
	if t.watched() {
		cfg.Tier.Access = t.checker
	}
}

// Run checks the store, searches it for unused objects and carries out the orders to prune it, until
// ctx ends. It keeps the broker's presence in the store until brokerRuns ends, and then returns.
func (t *Tier) Run(ctx, brokerRuns context.Context) {
	if t.store == nil {
		return
	}
	var jobs sync.WaitGroup
	jobs.Go(func() { t.broker().SurveyTier(ctx) })
	jobs.Go(func() { t.pruner.Run(ctx) })
	jobs.Go(func() { t.checker.KeepPresence(brokerRuns) })
	if t.watched() {
		jobs.Go(func() { t.checker.Run(ctx) })
	}
	jobs.Wait()
}

// Private reports whether the store is a single node's default one.
func (t *Tier) Private() bool { return t.private != nil }

// watched reports whether the store is checked in the background.
func (t *Tier) watched() bool { return t.checker != nil && t.private == nil }

// Close closes the store.
func (t *Tier) Close() error {
	if closer, ok := t.store.(io.Closer); ok {
		return closer.Close()
	}
	return nil
}

// usage records whether a routing snapshot has a tiered log.
type usage struct {
	routes *router.Map
	tiered bool
}

// inUse reports whether the catalog has a tiered log. It is polled every second, so it scans each
// snapshot only once.
func (t *Tier) inUse() bool {
	routes := t.broker().Routes().Load()
	u := t.usage.Load()
	if u == nil || u.routes != routes {
		u = &usage{routes, hasTieredLog(routes)}
		t.usage.Store(u)
	}
	return u.tiered
}

func hasTieredLog(routes *router.Map) bool {
	for l := range routes.All() {
		if info, ok := l.Info.(*control.Log); ok && info.Tiered {
			return true
		}
	}
	return false
}

// storeProblem returns why the broker cannot use its store, as far as it knows.
func (t *Tier) storeProblem() error {
	switch {
	case t.store == nil:
		return errors.New("streams are tiered, and tier.url is not set")
	case t.watched():
		return t.checker.Problem()
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return t.checker.Reread(ctx)
}

// AddStatus adds nothing unless a log is tiered or has left objects, so that a store that has no
// owner yet leaves a new cluster healthy. The check is not among those of /readyz, because
// probes need no token.
func (t *Tier) AddStatus(s *control.Status, maxWarnings int) {
	stats := t.broker().TierStats()
	if stats.Shards == 0 && stats.Failure == nil && len(stats.Warnings) == 0 && !t.inUse() {
		return
	}
	check := control.StatusCheck{Name: control.CheckTier, OK: true, Advisory: true}
	err := t.storeProblem()
	if err == nil {
		err = stats.Failure
	}
	if err != nil {
		check.OK = false
		check.Reason = err.Error()
	}
	s.Checks = append(s.Checks, check)
	if bucket, ok := t.store.(*s3.Store); ok {
		for _, reason := range []string{bucket.PastRuleWarning(), bucket.Warning()} {
			if reason != "" && len(s.Warnings) < maxWarnings {
				s.Warnings = append(s.Warnings, control.StatusWarning{Name: control.WarningTier, Reason: reason})
			}
		}
	}
	for _, w := range stats.Warnings[:min(len(stats.Warnings), maxWarnings-len(s.Warnings))] {
		s.Warnings = append(s.Warnings, control.StatusWarning{
			Name:   control.WarningTier,
			Log:    w.Log,
			Reason: w.Message,
		})
	}
	if t.store != nil {
		s.Tier = &control.StatusTier{
			Store:        t.store.String(),
			RemoteBytes:  stats.RemoteBytes,
			BacklogBytes: stats.BacklogBytes,
			BacklogAge:   control.Duration(stats.BacklogAge.Truncate(time.Second)),
		}
	}
}

// Pruner returns the executor of a cluster's orders, or nil if the node has no store.
func (t *Tier) Pruner() *tiercheck.Pruner { return t.pruner }

// Examine carries out an order of a single node's own control plane.
func (t *Tier) Examine(ctx context.Context, order brokerapi.TierOrder) brokerapi.TierReport {
	report := brokerapi.TierReport{Store: t.store.String()}
	if order.Prune != nil {
		report.Results = []brokerapi.TierResult{t.pruner.Prune(ctx, order)}
		return report
	}
	// If logs are tiered already, a directory without an owner has lost their objects. An operator must decide.
	if t.private != nil && (order.Force || !t.inUse()) {
		order.Claim = true
		if err := t.private.Create(); err != nil {
			report.Results = []brokerapi.TierResult{{ID: order.ID, Problem: err.Error()}}
			return report
		}
	}
	report.Results = []brokerapi.TierResult{t.checker.Examine(ctx, order)}
	return report
}

// StoreJob implements [brokerapi.StoreJobs] for parts that are configured before the broker exists.
func (t *Tier) StoreJob(job brokerapi.StoreJob, ended func()) (brokerapi.StoreResult, bool) {
	return t.broker().StoreJob(job, ended)
}

func (t *Tier) prune(ctx context.Context, order brokerapi.PruneOrder) (brokerapi.PruneResult, error) {
	result, err := t.broker().PruneTier(ctx, order)
	if errors.Is(err, tier.ErrUnclaimed) && t.private != nil && !t.inUse() { // the node has not created its store
		return result, nil
	}
	return result, err
}
