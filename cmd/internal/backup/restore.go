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
	"time"

	"margay.dev/controlplane"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

// clockSlack is how far this machine's clock may be behind the time of the backup.
const clockSlack = time.Minute

// Target is the destination of a restore. Without Brokers it is a single node.
type Target struct {
	Dir string // the data directory to create

	Cluster  string
	Brokers  []control.Node
	Replicas int    // zero keeps each log's number
	Broker   string // the broker whose directory to restore; if empty, the catalog is restored
	Postgres string // for the catalog, instead of Dir

	NewTrust bool   // as in [controlplane.RestoreConfig]
	Certs    string // the directory with the CA of Brokers
}

// Check verifies every file against the manifest.
func (b *Backup) Check(ctx context.Context, p *Progress) error {
	p.TotalShards.Store(int64(b.Summary().Shards))
	for ref, files := range b.shards {
		for _, f := range files {
			err := f.read(ctx, shardDir(b.dir, ref), func(data []byte) error {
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
	if single {
		to.Cluster, to.Broker, to.Replicas = b.manifest.Catalog.Cluster, "node-"+b.id[:8], 1
		to.Brokers = []control.Node{{ID: to.Broker}}
	}
	plan, err := controlplane.PlanRestore(controlplane.RestoreConfig{
		Backup: b.id, Catalog: &b.manifest.Catalog, Logs: b.logs,
		Cluster: to.Cluster, Brokers: to.Brokers, Single: single, Replicas: to.Replicas,
		NewTrust: to.NewTrust, Certs: to.Certs,
	})
	if err != nil {
		return err
	}
	if time.Until(b.manifest.Time) > clockSlack { // generations are derived from the clock
		return fmt.Errorf("the backup was taken at %s, which is in the future: correct the clock",
			b.manifest.Time.Format(time.RFC3339))
	}
	if to.Dir != "" {
		if err := storage.CheckEmpty(vfs.OS(), to.Dir); err != nil {
			return err
		}
	}
	if err := b.Check(ctx, checked); err != nil {
		return err
	}
	if err := b.checkGaps(to.Replicas); err != nil {
		return err
	}
	if to.Broker == "" {
		return plan.WriteCatalog(ctx, to.Dir, to.Postgres)
	}
	held := map[control.ShardRef][]file{}
	for ref, files := range b.shards {
		if plan.Holds(to.Broker, ref) && len(files) > 0 {
			held[ref] = files
		}
	}
	written.TotalShards.Store(int64(len(held)))
	disk := io.MultiReader(bytes.NewReader(plan.DiskPrefix()), rand.Reader)
	id := storage.Identity{Node: to.Broker, Cluster: to.Cluster, Random: disk}
	return storage.InstallDir(vfs.OS(), to.Dir, id, func(d *storage.Dir) error {
		if err := d.RaiseFormat(int(plan.Format())); err != nil {
			return err
		}
		for ref, files := range held {
			if err := b.restoreShard(ctx, d, ref, files, written); err != nil {
				return err
			}
			written.Shards.Add(1)
		}
		if single {
			return plan.WriteCatalog(ctx, filepath.Join(d.Path(), "control"), "")
		}
		return nil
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
			gaps, err := storage.ReadGaps(vfs.OS(), shardDir(b.dir, control.ShardRef{Log: l.ID, Shard: uint32(i)}))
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
	w := &fileWriter{dir: d.ShardDir(ref.Log, ref.Shard)}
	err := vfs.MakeDir(d.FS(), d.Path(), w.dir)
	for i := 0; i < len(files) && err == nil; i++ {
		err = files[i].read(ctx, shardDir(b.dir, ref), func(data []byte) error {
			p.Bytes.Add(int64(len(data)))
			return w.write(files[i].Name, data)
		})
	}
	if err := errors.Join(err, w.close()); err != nil {
		return err
	}
	// Opening the log builds its indexes, and shows that this release can read it.
	log, _, err := storage.Open(storage.Options{FS: d.FS(), Dir: w.dir, ID: ref.Log, Shard: ref.Shard}, nil)
	if errors.Is(err, storage.ErrNotExist) { // it ended within its first checkpoint
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(log.Close(), d.SetMade(ref.Log, ref.Shard))
}
