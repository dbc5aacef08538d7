// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"margay.dev/controlplane"
	"margay.dev/controlplane/offsets"
	"margay.dev/internal/brokerapi"
	"margay.dev/node"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/wire/control"
)

// clockSlack is how far this machine's clock may be behind the time of the backup.
const clockSlack = time.Minute

// controlName is the directory of a single node's catalog and CA.
const controlName = "control"

// Target is the destination of a restore. Without Brokers it is a single node.
type Target struct {
	Dir string // the data directory to create

	Cluster  string
	Brokers  []brokerapi.Node
	Replicas int    // zero keeps each log's number
	Broker   string // the broker whose directory to restore; if empty, the catalog is restored
	Postgres string // for the catalog, instead of Dir

	// SkipOffsets is [Skip.Least]. The restore of a broker does not use it.
	SkipOffsets uint64

	NewTrust bool   // as in [controlplane.RestoreConfig]
	Certs    string // the directory with the CA of Brokers

	// Store is the restored cluster's store for tiered logs. If it is nil, a single node gets its default
	// one. The restore of a broker does not use it.
	Store tier.Store
	// ClaimStore permits changes to Store, and makes the restored cluster its owner.
	ClaimStore bool
	// ForceClaim lets ClaimStore take the store from an owner that still runs.
	ForceClaim bool
	// Warn, if set, is told what the operator has yet to do.
	Warn func(format string, args ...any)

	complete bool // as in [controlplane.RestoreConfig]
}

// plan places the logs on the target's brokers. If it has none, plan names a single node after id.
func (to *Target) plan(id string, catalog *control.CatalogExport, logs []control.Log) (*controlplane.RestorePlan, error) {
	single := len(to.Brokers) == 0
	if single {
		to.Cluster, to.Broker, to.Replicas = catalog.Cluster, "node-"+id[:8], 1
		to.Brokers = []brokerapi.Node{{ID: to.Broker}}
	}
	return controlplane.PlanRestore(controlplane.RestoreConfig{
		Backup: id, Catalog: catalog, Logs: logs,
		Cluster: to.Cluster, Brokers: to.Brokers, Single: single, Replicas: to.Replicas,
		NewTrust: to.NewTrust, Certs: to.Certs, Complete: to.complete,
	})
}

func (to *Target) identity(plan *controlplane.RestorePlan) storage.Identity {
	random := io.MultiReader(bytes.NewReader(plan.DiskPrefix()), rand.Reader)
	return storage.Identity{Node: to.Broker, Cluster: to.Cluster, Random: random}
}

// CheckClock refuses a clock that is evidently wrong, because generations and offsets are derived from it.
func CheckClock(what string, taken time.Time) error {
	if now := time.Now(); offsets.Floor(now) == offsets.Limit {
		return fmt.Errorf("this machine's clock shows the year %d: correct the clock", now.Year())
	}
	if time.Until(taken) > clockSlack {
		return fmt.Errorf("%s was taken at %s, which is in the future: correct the clock", what, taken.Format(time.RFC3339))
	}
	return nil
}

// Check verifies every file against the manifest.
func (b *Backup) Check(ctx context.Context, p *Progress) error {
	p.TotalShards.Store(int64(b.Summary().Shards))
	for ref, files := range b.shards {
		for _, f := range files {
			if f.InStore {
				continue
			}
			err := f.read(ctx, b.fsys, shardDir(b.dir, ref), func(data []byte) error {
				p.Bytes.Add(int64(len(data)))
				return nil
			})
			if err != nil {
				return err
			}
		}
		p.Shards.Add(1)
	}
	return nil
}

// Restore checks the whole backup, and then writes the target's part of it. The destination must be
// empty. checked and written count the two phases.
func (b *Backup) Restore(ctx context.Context, to Target, checked, written *Progress) error {
	single := len(to.Brokers) == 0
	if err := CheckClock("the backup", b.manifest.Time); err != nil {
		return err
	}
	logs, err := b.logsSkipping(&to)
	if err != nil {
		return err
	}
	plan, err := to.plan(b.id, &b.manifest.Catalog, logs)
	if err != nil {
		return err
	}
	if to.Dir != "" {
		if err := storage.CheckEmpty(b.fsys, to.Dir); err != nil {
			return err
		}
	}
	if err := b.Check(ctx, checked); err != nil {
		return err
	}
	if err := b.checkGaps(to.Replicas); err != nil {
		return err
	}
	if to.Broker != "" && !single {
		return b.restoreBroker(ctx, plan, &to, written, func(*storage.Dir) error { return nil })
	}
	// The objects come first, so that no catalog exists whose logs lack them.
	if err := b.prepareStore(ctx, &to, single, written); err != nil {
		return err
	}
	if single {
		err = b.restoreBroker(ctx, plan, &to, written, func(d *storage.Dir) error { return b.completeNode(ctx, plan, &to, d, written) })
	} else {
		err = plan.WriteCatalog(ctx, to.Dir, to.Postgres)
	}
	if err != nil {
		return err
	}
	b.claimStore(ctx, &to, ownerOf(plan, &to))
	return nil
}

// completeNode adds the catalog to a single node's directory, and its default store if it uses that.
func (b *Backup) completeNode(ctx context.Context, plan *controlplane.RestorePlan, to *Target, d *storage.Dir, p *Progress) error {
	if err := writeNodeCatalog(ctx, plan, d.FS(), d.Path()); err != nil {
		return err
	}
	if to.Store != nil || !b.Tiered() {
		return nil
	}
	store := tier.NewDir(d.FS(), node.DefaultTierDir(d.Path()))
	if err := store.Create(); err != nil {
		return err
	}
	if err := b.putObjects(ctx, store, b.objects(), p); err != nil {
		return err
	}
	if b.manifest.hasObjects() {
		to.warn("tier.url is not set, so the objects of tiered streams are in %s: start the node without tier.url too.", node.DefaultTierDir(to.Dir))
	}
	return tier.Claim(ctx, tier.Private(store), ownerOf(plan, to))
}

// writeNodeCatalog durably creates the catalog and the CA in a single node's directory.
func writeNodeCatalog(ctx context.Context, plan *controlplane.RestorePlan, fsys vfs.FS, dir string) error {
	return disk.WriteWithOS(fsys, filepath.Join(dir, controlName), func(osDir string) error { return plan.WriteCatalog(ctx, osDir, "") })
}

// restoreBroker creates a broker's data directory. It calls complete before the directory becomes valid.
func (b *Backup) restoreBroker(
	ctx context.Context, plan *controlplane.RestorePlan, to *Target, written *Progress, complete func(*storage.Dir) error,
) error {
	held := map[control.ShardRef][]file{}
	for ref, files := range b.shards {
		files = slices.DeleteFunc(slices.Clone(files), func(f file) bool { return isObject(f.Name) })
		if plan.Holds(to.Broker, ref) && len(files) > 0 {
			held[ref] = files
		}
	}
	written.TotalShards.Store(int64(len(held)))
	return storage.InstallDir(b.fsys, to.Dir, to.identity(plan), func(d *storage.Dir) error {
		if err := d.RaiseFormat(int(plan.Format())); err != nil {
			return err
		}
		for ref, files := range held {
			if err := b.restoreShard(ctx, d, ref, files, written); err != nil {
				return err
			}
			written.Shards.Add(1)
		}
		return complete(d)
	})
}

// checkGaps refuses to replicate a shard with a gap from a repair that no other copy has shared yet.
// Every broker would report its copy as lost.
func (b *Backup) checkGaps(replicas int) error {
	for _, l := range b.logs {
		for i, files := range b.manifest.Logs[l.ID] {
			if cmp.Or(replicas, l.Replicas) == 1 || len(files) == 0 {
				continue
			}
			gaps, err := storage.ReadGaps(b.fsys, shardDir(b.dir, control.ShardRef{Log: l.ID, Shard: uint32(i)}))
			if err != nil {
				return err
			}
			start, _, _ := segment.ParseName(files[0].Name)
			if _, found := storage.UnsharedGap(gaps, start); found {
				return fmt.Errorf("shard %d of %s has a gap from a repair and must start with one copy: restore "+
					"with --replicas 1, and then raise the replicas of each log", i, l.FullName())
			}
		}
	}
	return nil
}

func (b *Backup) restoreShard(
	ctx context.Context, d *storage.Dir, ref control.ShardRef, files []file, p *Progress,
) error {
	w := &fileWriter{fsys: d.FS(), dir: d.ShardDir(ref.Log, ref.Shard)}
	err := d.FS().MkdirAll(w.dir)
	for i := 0; i < len(files) && err == nil; i++ {
		err = files[i].read(ctx, b.fsys, shardDir(b.dir, ref), func(data []byte) error {
			p.Bytes.Add(int64(len(data)))
			return w.write(files[i].Name, data)
		})
	}
	if err := errors.Join(err, w.close()); err != nil {
		return err
	}
	// Opening the log flushes the names of its directories, builds its indexes, and shows that this release can read it.
	log, _, err := storage.Open(storage.Options{FS: d.FS(), Dir: w.dir, ID: ref.Log, Shard: ref.Shard}, nil)
	if errors.Is(err, storage.ErrNotExist) { // it ended within its first checkpoint
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(log.Close(), d.SetMade(ref.Log, ref.Shard))
}
