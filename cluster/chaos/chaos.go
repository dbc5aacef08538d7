// SPDX-License-Identifier: Apache-2.0

// Package chaos starts a local cluster, injects faults while clients use it, and checks what the
// clients observed. It implements `margay cluster chaos`; see docs/guide/testing.md.
//
// A run is a series of rounds. Each round injects one or two faults into a healthy cluster, ends
// them, and waits until every replica is current and the clients make progress. No round destroys
// a majority, so every guarantee must hold throughout. Some rounds run without the control plane.
package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"margay.dev/cluster/internal/site"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

const (
	// patience bounds each wait for recovery. The only other limit is that of a thin link.
	patience = 2 * time.Minute
	// calm is the time without faults before each round.
	calm = time.Second
)

// run is the state of [Run].
type run struct {
	cfg     Config
	cluster *local.Cluster
	load    load
	report  *Report
	stop    <-chan struct{} // closed to end the faults early
	// after holds the checks that the current round's faults need once the cluster has recovered.
	after      []func(context.Context) error
	supervisor *supervisor // supervisor of the current round, if it has one
	usage      []usage     // one sample for each round; empty without Config.Leaks
	markers    int         // the number of those that were named; see [markers]

	site *site.Standby // nil without Config.SecondSite

	bucket     *bucket // nil without Config.Tiered
	stopReplay func()  // stops the latest round's replay, if it has one
	replaying  sync.WaitGroup
}

// Run performs a run and returns its report. It returns an error only if the run could not start.
// If ctx ends, Run ends the current fault and checks the histories so far.
func Run(ctx context.Context, cfg Config) (_ *Report, err error) {
	if err := cfg.Resolve(); err != nil {
		return nil, err
	}
	report := &Report{Seed: cfg.Seed, Arguments: cfg.arguments(), Dir: cfg.Dir, Faults: []Fault{}, Violations: []string{}}
	report.Omitted = cfg.omissions()
	if cfg.Dir == "" {
		if report.Dir, err = os.MkdirTemp("", "margay-chaos-"); err != nil {
			return nil, err
		}
	}
	if report.Dir, err = filepath.Abs(report.Dir); err != nil {
		return nil, err
	}
	r := &run{cfg: cfg, report: report}
	if err := r.perform(ctx); err != nil {
		return nil, fmt.Errorf("%w (the logs are in %s)", err, report.Dir)
	}
	if report.Verdict == Passed && cfg.Dir == "" && os.RemoveAll(report.Dir) == nil {
		report.Dir = ""
	}
	return report, nil
}

func (r *run) perform(ctx context.Context) (err error) {
	cfg := r.cfg.cluster(r.report.Dir)
	if r.cfg.Tiered {
		if r.bucket, err = startBucket(ctx, filepath.Join(r.report.Dir, "bucket")); err != nil {
			return err
		}
		defer r.bucket.close()
		cfg.Settings = slices.Concat(cfg.Settings, r.bucket.settings())
	}
	if r.cluster, err = local.Up(ctx, cfg); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.cluster.Down()) }()
	defer r.load.close()
	defer r.endReplay()
	if r.cfg.Tiered {
		if err := r.claimBucket(ctx); err != nil {
			return err
		}
	}
	active, stop := context.WithCancel(ctx)
	defer stop()
	if err := r.load.start(ctx, &r.cfg, r.cluster, stop); err != nil {
		return err
	}
	if r.cfg.Tiered {
		if err := r.tierStreams(ctx); err != nil {
			return err
		}
	}
	if r.cfg.SecondSite {
		if err := r.startSite(ctx); err != nil {
			return err
		}
		defer r.site.Kill()
	}
	r.stop, r.report.began = active.Done(), time.Now()
	detached := context.WithoutCancel(ctx) // an interrupt must not look like a failure to recover
	failure := r.rounds(detached)
	interrupted := ctx.Err() != nil
	if failure == nil && !interrupted {
		failure = r.awaitUploads(detached)
	}
	if failure == nil && !interrupted {
		failure = r.drillSite(detached)
	}
	r.report.Seconds = r.report.elapsed()
	r.report.Requests = r.load.proxies.finish()
	found := r.load.check(detached)
	if failure == nil && len(found) == 0 {
		// The copies are read one after another, which can take longer than from one tick to the next.
		failure = r.load.withoutTicks(detached, r.compareReplicas)
	}
	if failure == nil && len(found) == 0 && !interrupted {
		failure = r.switchSite(detached)
	}
	if r.cfg.Leaks && failure == nil && !interrupted {
		found = append(found, r.report.judgeGrowth(r.usage, len(r.cluster.Brokers()))...)
	}
	r.report.conclude(append([]error{cmp.Or(r.cluster.Crashes(), failure)}, found...), interrupted)
	for _, w := range r.load.workloads {
		r.report.addSeries(w.name, w.Operations())
	}
	return nil
}

// pause waits for d, and reports whether the run continues.
func (r *run) pause(d time.Duration) bool {
	select {
	case <-r.stop:
		return false
	case <-time.After(d):
		return true
	}
}

func (r *run) stopped() bool {
	select {
	case <-r.stop:
		return true
	default:
		return false
	}
}

func (r *run) rounds(ctx context.Context) error {
	if err := r.load.progress(ctx); err != nil {
		return fmt.Errorf("before the first fault: %w", err)
	}
	for next := range schedule(&r.cfg) {
		if !r.pause(calm) || (len(r.report.Faults) > 0 && time.Since(r.report.began) >= r.cfg.Duration) {
			break
		}
		if err := r.sampleUsage(ctx); err != nil {
			return err
		}
		r.load.setClocksStep(false) // an earlier round's steps have been undone
		first := len(r.report.Faults)
		// A crash must be noticed before restore starts the process again.
		err := errors.Join(r.inject(ctx, next), r.crashes(ctx), restore(ctx, r.cluster))
		r.load.proxies.disturb(nil)
		if r.bucket != nil {
			r.bucket.set(bucketHealthy)
		}
		ended := r.report.elapsed()
		if err == nil {
			err = r.load.progress(ctx)
		}
		if err == nil {
			err = r.cluster.Settle(ctx, r.load.logs()...)
		}
		if err == nil {
			err = r.checkCatalog(ctx, r.cluster.Brokers()...)
		}
		if err == nil {
			err = r.recoverSite(ctx)
		}
		err = errors.Join(err, r.endSupervision())
		for i := first; i < len(r.report.Faults); i++ {
			f := &r.report.Faults[i]
			if f.End = ended; err == nil {
				f.Recovery = r.report.elapsed() - ended
			}
		}
		if err != nil {
			return fmt.Errorf("no recovery from fault %d (%s): %w", first+1, next.kinds[0].name, err)
		}
		for _, check := range r.after {
			if err := check(ctx); err != nil {
				return fmt.Errorf("after fault %d (%s): %w", first+1, next.kinds[0].name, err)
			}
		}
		r.after = nil
	}
	return nil
}

// inject starts the faults of a round, and returns when they have lasted long enough.
func (r *run) inject(ctx context.Context, next round) error {
	logs, rng := r.load.logs(), next.rand()
	if err := r.cluster.Settle(ctx, logs...); err != nil {
		return err
	}
	t := target{Cluster: r.cluster, run: r, rng: rng, log: cmp.Or(next.kinds[0].log, pick(rng, logs))}
	shards, err := r.cluster.Await(ctx, t.log, local.Online)
	if err != nil {
		return err
	}
	t.shard = pick(rng, shards)
	t.broker = t.shard.Leader
	var victims []string
	for i, k := range slices.Concat(next.background, next.outage, next.kinds) {
		if i > len(next.background)+len(next.outage) {
			r.pause(next.gap)
			t.broker = t.secondVictim()
		}
		f := Fault{Number: len(r.report.Faults) + 1, Kind: k.name, Start: r.report.elapsed()}
		if f.Detail, err = k.inject(t, ctx); errors.Is(err, errNotApplicable) {
			err = nil
			continue
		} else if err != nil {
			return err
		}
		victims = append(victims, t.broker)
		if r.report.Faults = append(r.report.Faults, f); r.cfg.OnFault != nil {
			r.cfg.OnFault(f)
		}
	}
	r.startReplay(ctx)
	switch {
	case !r.pause(next.hold):
	case len(next.outage) == 0 && len(next.kinds) == 1 && next.kinds[0].deposes && len(t.shard.Replicas) > 2:
		_, err = r.cluster.Await(ctx, t.log, local.LedWithout(t.broker))
	default:
		err = r.outlast(ctx, next)
	}
	if err == nil && len(next.kinds) == 1 && next.kinds[0].await != nil {
		err = next.kinds[0].await(t, ctx)
	}
	if err == nil {
		err = r.checkCatalog(ctx, r.wellNodes(next, victims)...)
	}
	return err
}

func (r *run) compareReplicas(ctx context.Context) error {
	for _, name := range r.load.logs() {
		log, err := r.findLog(ctx, name)
		if err == nil && log.Storage != control.StorageMemory {
			err = r.cluster.Converge(ctx, log)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *run) findLog(ctx context.Context, name string) (log control.LogDocument, err error) {
	for _, preset := range presets {
		log, err = r.cluster.Control().Logs(preset).Get(ctx, control.DefaultTenant, control.DefaultNamespace, name)
		if err == nil {
			break
		}
	}
	return log, err
}
