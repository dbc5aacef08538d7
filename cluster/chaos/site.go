// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/site"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file holds the standby of [Config.SecondSite]: its faults, and its promotions at the end.

// compareAttempts allows for reading a leader's files while it writes. A real difference persists.
const compareAttempts = 20

func siteKinds() []kind {
	serves := target.awaitProgress
	return []kind{
		{name: "site-kill", inject: target.killSite, await: serves, site: true, offline: true, background: true},
		{name: "site-cut", inject: target.cutSite, await: serves, site: true, offline: true, overlaps: true, links: true},
		{name: "site-slow", inject: target.slowSite, await: serves, site: true, offline: true, background: true, links: true},
	}
}

func (t target) killSite(ctx context.Context) (string, error) {
	s := t.run.site
	if err := s.Crash(); err != nil {
		return "", err
	}
	s.Kill()
	if t.rng.IntN(2) == 0 {
		return "the standby", nil
	}
	return "the standby, restarted at once", s.Start(ctx)
}

func (t target) cutSite(context.Context) (string, error) {
	return "the standby's link", t.CutSecondSite()
}

func (t target) slowSite(context.Context) (string, error) {
	l := local.Link{Delay: 40 * time.Millisecond, Rate: pick(t.rng, []int64{128e3, 1e6}), Loss: 0.02}
	return "the standby's link: " + l.String(), t.SetLink(l, local.SecondSite, slices.Concat(t.Brokers(), t.ControlPlanes())...)
}

func (r *run) startSite(ctx context.Context) error {
	r.site = &site.Standby{
		Binary: r.cfg.Binary, Dir: filepath.Join(r.report.Dir, local.SecondSite),
		Operator: r.cluster.ContextFile(), Place: r.cluster.PlaceAtSecondSite,
	}
	return r.site.Start(ctx)
}

// recoverSite requires that the standby catches up without an operator.
func (r *run) recoverSite(ctx context.Context) error {
	if r.site == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := r.site.Start(ctx); err != nil {
		return err
	}
	return r.site.CatchUp(ctx)
}

// drillSite promotes a copy while the clients write, so its shards end as after the loss of the primary.
func (r *run) drillSite(ctx context.Context) error {
	if err := r.recoverSite(ctx); err != nil || r.site == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	dir := r.site.Dir + "-drill"
	report, err := r.site.Promote(ctx, "--drill", dir)
	if err != nil {
		return err
	}
	return r.checkPromoted(ctx, dir, &report)
}

// switchSite ends the run with a planned switch, which leaves the cluster read-only.
func (r *run) switchSite(ctx context.Context) error {
	if err := r.recoverSite(ctx); err != nil || r.site == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	report, err := r.site.Switch(ctx)
	if err != nil {
		return err
	}
	return r.checkPromoted(ctx, r.site.Dir, &report)
}

// checkPromoted compares a promoted directory with the cluster, and then serves it.
func (r *run) checkPromoted(ctx context.Context, dir string, report *site.Report) error {
	var logs []control.LogDocument
	for _, name := range r.load.logs() {
		log, err := r.findLog(ctx, name)
		if err != nil {
			return err
		}
		if log.Storage == control.StorageMemory {
			continue
		}
		for range compareAttempts {
			err = report.CompareFiles(ctx, dir, r.cluster, log)
			if err == nil || !wait.Sleep(ctx, 100*time.Millisecond) {
				break
			}
		}
		if err != nil {
			return err
		}
		logs = append(logs, log)
	}
	return r.site.Serve(ctx, dir, func(contextFile string) error {
		cc, err := control.LoadContext(contextFile)
		if err != nil {
			return err
		}
		cc.APIKey = r.cluster.Context().APIKey
		promoted, err := client.Internal.Connect(ctx, "", client.WithContext(*cc))
		if err != nil {
			return err
		}
		defer promoted.Close()
		for _, log := range logs {
			if err := r.checkServed(ctx, promoted, log, report); err != nil {
				return fmt.Errorf("%s on the node in %s: %w", log.Name, dir, err)
			}
		}
		return nil
	})
}

// checkServed reads a log on a promoted node, and writes to it. It compares the records of a tiered log,
// because the files hold only the newest.
func (r *run) checkServed(ctx context.Context, promoted *client.Client, log control.LogDocument, report *site.Report) error {
	have, err := readReported(ctx, promoted, log.Name, report)
	if err != nil {
		return err
	}
	if log.Tiered && log.MaxAge == 0 && log.MaxBytes == 0 {
		want, err := readReported(ctx, r.load.client, log.Name, report)
		if err != nil || !slices.Equal(have, want) {
			return errors.Join(fmt.Errorf("its %d records differ from the primary's %d", len(have), len(want)), err)
		}
	}
	_, err = promoted.Publisher(log.Name).Publish(ctx, client.Record{Key: []byte("promoted"), Value: []byte("1")})
	return err
}

// readReported returns a log's records below the reported ends, as sorted text.
func readReported(ctx context.Context, c *client.Client, log string, report *site.Report) (records []string, _ error) {
	_, err := workload.ReadAll(ctx, c, log, func(rec *client.Record) {
		if end, _ := report.Shard(log, rec.Shard); rec.Offset < end.NextOffset {
			records = append(records, fmt.Sprintf("%d/%d %s %s", rec.Shard, rec.Offset, rec.Key, rec.Value))
		}
	})
	slices.Sort(records)
	return records, err
}
