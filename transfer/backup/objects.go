// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/controlplane"
	"margay.dev/storage/tier"
	"margay.dev/transfer/disk"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file restores the objects of tiered logs.

const (
	compareBytes = 8 << 20 // size of one read from the store

	// A request to the store gets storeTimeout, and the time that its bytes take at minStoreRate.
	// Progress restarts that time, but a directory reports none.
	storeTimeout  = time.Minute
	minStoreRate  = 256 << 10 // bytes per second
	storeAttempts = 4
)

// object is an object that a shard's rows name.
type object struct {
	file
	shard control.ShardRef
}

// name returns the name in a store.
func (o object) name() string { return tier.ShardPrefix(o.shard.Log, o.shard.Shard) + o.Name }

func (b *Backup) objects() (all []object) {
	for ref, files := range b.shards {
		for _, f := range files {
			if isObject(f.Name) {
				all = append(all, object{file: f, shard: ref})
			}
		}
	}
	return all
}

// Tiered reports whether the backup has a tiered log.
func (b *Backup) Tiered() bool { return b.manifest.hasObjects() || anyTiered(b.logs) }

func anyTiered(logs []control.Log) bool {
	return slices.ContainsFunc(logs, func(l control.Log) bool { return l.Tiered })
}

func (to *Target) warn(format string, args ...any) {
	if to.Warn != nil {
		to.Warn(format, args...)
	}
}

// ownerOf returns the restored cluster as the owner of a store. The plan must have written its catalog.
func ownerOf(plan *controlplane.RestorePlan, to *Target) tier.Owner {
	return tier.Owner{Cluster: to.Cluster, RestoredVersion: plan.RestoredVersion()}
}

// prepareStore makes sure that the target's store has the objects. It deletes nothing, and without
// [Target.ClaimStore] it writes nothing either: the store may be unmounted, or a running cluster's.
func (b *Backup) prepareStore(ctx context.Context, to *Target, single bool, p *Progress) error {
	objects := b.objects()
	if to.Store == nil {
		switch {
		case to.ClaimStore:
			return errors.New("--claim-store needs tier.url, in --config or as MARGAY_TIER_URL")
		case slices.ContainsFunc(objects, func(o object) bool { return o.InStore }):
			return errors.New("the backup was taken with --skip-remote: set tier.url to the store that has its objects")
		case len(objects) > 0 && !single:
			return errors.New("the backup has tiered logs: set tier.url to the brokers' store, in --config or as MARGAY_TIER_URL")
		}
		return nil
	}
	if err := to.checkOwnerStopped(ctx); err != nil {
		return err
	}
	absent, lost, err := findAbsent(ctx, to.Store, objects)
	if err != nil {
		return err
	}
	if len(lost) > 0 {
		if err := b.checkLost(ctx, to, lost); err != nil {
			return err
		}
	}
	if len(absent) > 0 && !to.ClaimStore {
		return fmt.Errorf("%s lacks %d of the backup's objects: check that it is the right store and that no running cluster "+
			"uses it, and add --claim-store", to.Store, len(absent))
	}
	return b.putObjects(ctx, to.Store, absent, p)
}

// checkLost judges objects that neither the backup nor the store has. That is normal if retention has
// passed them since, which can only have happened in a store that the backup's cluster owns.
func (b *Backup) checkLost(ctx context.Context, to *Target, lost []object) error {
	what := fmt.Sprintf("the backup was taken with --skip-remote, and %s lacks %d of its objects, such as %s", to.Store, len(lost), lost[0].name())
	owner, err := to.storeOwner(ctx)
	switch {
	case err != nil && !errors.Is(err, tier.ErrUnclaimed):
		return err
	case err != nil, owner.Cluster != b.manifest.Catalog.Cluster && owner.Cluster != to.Cluster:
		return fmt.Errorf("%s: set tier.url to the store of the cluster that was backed up", what)
	}
	to.warn("%s. Retention or a trim may have deleted them. Reads of their records fail until you run `margay tier accept-loss`.", what)
	return nil
}

// findAbsent returns the objects that a store lacks or has with other bytes. Those that the backup lacks
// too are in lost.
func findAbsent(ctx context.Context, store tier.Store, objects []object) (absent, lost []object, _ error) {
	intact := make([]bool, len(objects))
	err := forEach(ctx, objects, func(ctx context.Context, i int) (err error) {
		intact[i], err = objects[i].intactIn(ctx, store)
		return err
	})
	for i, o := range objects {
		switch {
		case intact[i]:
		case o.InStore:
			lost = append(lost, o)
		default:
			absent = append(absent, o)
		}
	}
	return absent, lost, err
}

// intactIn reports whether a store has the object. It compares all bytes, or only the size if the backup
// has none.
func (o object) intactIn(ctx context.Context, store tier.Store) (bool, error) {
	if o.InStore {
		last, err := o.get(ctx, store, o.Bytes-1, 2)
		return len(last) == 1, err
	}
	sum := sha256.New()
	for at := int64(0); ; at += compareBytes {
		data, err := o.get(ctx, store, at, compareBytes)
		if err != nil {
			return false, err
		}
		sum.Write(data)
		if len(data) < compareBytes || at > o.Bytes {
			return hex.EncodeToString(sum.Sum(nil)) == o.SHA256, nil
		}
	}
}

// get is [tier.Store.Get] with retries. A missing object counts as empty.
func (o object) get(ctx context.Context, store tier.Store, at, length int64) (data []byte, err error) {
	err = request(ctx, length, func(ctx context.Context) (err error) {
		data, err = store.Get(ctx, o.name(), at, length)
		return err
	})
	if errors.Is(err, tier.ErrNotFound) {
		return nil, nil
	}
	return data, err
}

func (b *Backup) putObjects(ctx context.Context, store tier.Store, objects []object, p *Progress) error {
	p.TotalObjects.Store(int64(len(objects)))
	return forEach(ctx, objects, func(ctx context.Context, i int) error {
		o, sum := objects[i], md5.New()
		dir := shardDir(b.dir, o.shard)
		err := o.read(ctx, b.fsys, dir, func(data []byte) error {
			sum.Write(data)
			return nil
		})
		if err != nil {
			return err
		}
		err = request(ctx, o.Bytes, func(ctx context.Context) error {
			body, err := b.fsys.OpenRead(filepath.Join(dir, o.Name))
			if err != nil {
				return err
			}
			defer body.Close() //nolint:errcheck // only read
			return store.Put(ctx, o.name(), disk.Reader(body), o.Bytes, tier.MD5(sum.Sum(nil)))
		})
		p.Objects.Add(1)
		p.Bytes.Add(o.Bytes)
		return err
	})
}

// forEach calls f for the index of each object, for several at once, until one fails.
func forEach(ctx context.Context, objects []object, f func(ctx context.Context, i int) error) error {
	g, running := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for i := 0; i < len(objects) && running.Err() == nil; i++ {
		g.Go(func() error { return f(running, i) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

// request calls the store with a deadline that fits the bytes that it moves, and retries a failure.
func request(ctx context.Context, bytes int64, call func(context.Context) error) error {
	for attempt := 1; ; attempt++ {
		limited, cancel := wait.WithStallTimeout(ctx, storeTimeout+time.Duration(bytes/minStoreRate)*time.Second)
		err := call(limited)
		cancel()
		responded := err == nil || errors.Is(err, tier.ErrNotFound) || errors.Is(err, tier.ErrUnclaimed) || errors.Is(err, tier.ErrOwnerRunning)
		if responded || attempt == storeAttempts || !wait.Sleep(ctx, 100*time.Millisecond<<attempt) {
			return err
		}
	}
}
