// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker"
	"margay.dev/broker/host"
	"margay.dev/node/internal/tiercheck"
	"margay.dev/storage/tier"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

// tiering is a node's access to the store of tiered logs. Its fields are nil if it has no store.
type tiering struct {
	store   tier.Store
	checker *tiercheck.Checker
	pruner  *tiercheck.Pruner
	// private is a single node's default store. It is created for the first tiered log, so that a node
	// without such logs has no trace of tiering. Its owner is read on demand.
	private *tier.Dir
}

// openTier sends no request: a broker must start, and serve its files, while the store is down.
func (n *node) openTier(cfg *broker.Config) (err error) {
	n.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "margay_tier_store_unusable", Help: "1 while logs are tiered, and this broker fails its check of the store.",
	}, func() float64 {
		if n.tierInUse() && n.storeProblem() != nil {
			return 1
		}
		return 0
	}))
	t := &n.tier
	switch _, single := n.role.(*standalone); {
	case n.cfg.Tier.URL != "":
		t.store, err = n.cfg.Tier.Open(n.cfg.FS)
	case single:
		err = t.openPrivate(n)
	}
	if t.store == nil {
		return err
	}
	t.checker = tiercheck.New(tiercheck.Config{
		Store: t.store, Node: n.id.Node, InUse: n.tierInUse,
		Owner:   func() (tier.Owner, bool) { return n.broker.TierOwner() }, // the broker does not exist yet
		Suspect: func() bool { return n.broker.StoreSuspect() },
		Claimed: func() { n.broker.ReviewTier() },
	})
	t.pruner = tiercheck.NewPruner(t.checker, n.pruneTier)
	cfg.Tier = host.TierConfig{Store: t.store, UploadRate: n.cfg.Tier.UploadRate, CacheBytes: n.cfg.Tier.CacheBytes, Describe: true}
	if t.watched() {
		cfg.Tier.Access = t.checker
	}
	return nil
}

func (t *tiering) openPrivate(n *node) error {
	dir, err := filepath.Abs(DefaultTierDir(n.cfg.Dir))
	if err != nil {
		return err
	}
	t.private = tier.NewDir(n.cfg.FS, filepath.ToSlash(dir))
	t.store = tier.Private(tier.Interruptible(t.private))
	return nil
}

func (t *tiering) watched() bool { return t.checker != nil && t.private == nil }

func (t *tiering) close() error {
	if closer, ok := t.store.(io.Closer); ok {
		return closer.Close()
	}
	return nil
}

// tierInUse reports whether the catalog has a tiered log.
func (n *node) tierInUse() bool {
	for l := range n.broker.Routes().Load().All() {
		if info, ok := l.Info.(*control.Log); ok && info.Tiered {
			return true
		}
	}
	return false
}

// examineTier carries out an order of a single node's own control plane.
func (n *node) examineTier(ctx context.Context, order brokerapi.TierOrder) brokerapi.TierReport {
	t := &n.tier
	report := brokerapi.TierReport{Store: t.store.String()}
	if order.Prune != nil {
		report.Results = []brokerapi.TierResult{t.pruner.Prune(ctx, order)}
		return report
	}
	// If logs are tiered already, a directory without a claim has lost their objects. An operator must decide.
	if t.private != nil && (order.Force || !n.tierInUse()) {
		order.Claim = true
		if err := t.private.Create(); err != nil {
			report.Results = []brokerapi.TierResult{{ID: order.ID, Problem: err.Error()}}
			return report
		}
	}
	report.Results = []brokerapi.TierResult{t.checker.Examine(ctx, order)}
	return report
}

// storeJob implements [brokerapi.StoreJobs] for parts that are configured before the broker exists.
func (n *node) storeJob(job brokerapi.StoreJob, ended func()) (brokerapi.StoreResult, bool) {
	return n.broker.StoreJob(job, ended)
}

// storeProblem returns why the broker cannot use its store, as far as it knows.
func (n *node) storeProblem() error {
	switch t := &n.tier; {
	case t.store == nil:
		return errors.New("streams are tiered, and tier.url is not set")
	case t.watched():
		return t.checker.Problem()
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return n.tier.checker.Reread(ctx)
}

// addTierStatus adds nothing unless a log is tiered or has left objects, so that a store that has yet to be
// claimed leaves a new cluster healthy. The check is not among [node.checks], because probes need no token.
func (n *node) addTierStatus(s *control.Status) {
	stats := n.broker.TierStats()
	if stats.Shards == 0 && stats.Failure == nil && len(stats.Warnings) == 0 && !n.tierInUse() {
		return
	}
	check := control.StatusCheck{Name: control.CheckTier, OK: true, Advisory: true}
	err := n.storeProblem()
	if err == nil {
		err = stats.Failure
	}
	if err != nil {
		check.OK, check.Reason = false, err.Error()
	}
	s.Checks = append(s.Checks, check)
	for _, w := range stats.Warnings[:min(len(stats.Warnings), maxUnwell-len(s.Warnings))] {
		s.Warnings = append(s.Warnings, control.StatusWarning{Name: control.WarningTier, Log: w.Log, Reason: w.Message})
	}
	if n.tier.store != nil {
		s.Tier = &control.StatusTier{
			Store: n.tier.store.String(), RemoteBytes: stats.RemoteBytes, BacklogBytes: stats.BacklogBytes,
			BacklogAge: control.Duration(stats.BacklogAge.Truncate(time.Second)),
		}
	}
}
