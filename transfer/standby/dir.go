// SPDX-License-Identifier: Apache-2.0

// Package standby keeps a copy of a node or cluster current, at a second site.
//
// [Run] follows the primary. [Read], [Clone] and [Resync] work while it runs. A promotion uses [Open] and
// [Dir.Settle]. The follower type explains the steps, and docs/formats/standby.md the files.
//
// This package is not an API: it changes freely between releases.
package standby

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"margay.dev/node"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/shardcopy"
	"margay.dev/wire/control"
)

// Errors that need an operator.
var (
	ErrNotStandby   = errors.New("not the directory of a standby")
	ErrOtherCluster = errors.New("the context names another cluster")
	ErrDiverged     = errors.New("the copy has diverged from the primary")
)

// Files in the directory "standby".
const (
	catalogName = "catalog.json"
	ledgerName  = "ledger"
	trustName   = "ca.json"
	resyncName  = "resync-shards"
	acceptName  = "resync-catalog"
)

// root is a standby's directory.
type root struct {
	fsys vfs.FS
	dir  string
}

func (r root) String() string { return r.dir }

func (r root) path(name string) string { return filepath.Join(r.dir, name) }
func (r root) own(name string) string  { return filepath.Join(r.dir, "standby", name) }

func (r root) shard(ref control.ShardRef) string {
	return filepath.Join(r.dir, "shards", ref.Log.String(), strconv.Itoa(int(ref.Shard)))
}

func (r root) objects(ref control.ShardRef) string {
	return filepath.Join(node.DefaultTierDir(r.dir), tier.ShardPrefix(ref.Log, ref.Shard))
}

func (r root) object(name tier.Name) string {
	return filepath.Join(node.DefaultTierDir(r.dir), name.String())
}

// lost returns a new place for files that are set aside. It has the layout of r.
func (r root) lost() root {
	return root{r.fsys, filepath.Join(r.dir, storage.LostName, "standby-"+time.Now().UTC().Format("20060102T150405.000Z"))}
}

func (r root) makeDir(dir string) error { return vfs.MakeDir(r.fsys, r.dir, dir) }

// promoted reports whether the directory is a node's, or is becoming one.
func (r root) promoted() bool {
	return disk.Exists(r.fsys, r.path("promotion.json")) || disk.Exists(r.fsys, r.path("identity.json"))
}

// checkUsable refuses a directory that is neither a standby's nor empty.
func (r root) checkUsable() error {
	if r.promoted() {
		return fmt.Errorf("%s is %w: it belongs to a node, or was promoted", r, ErrNotStandby)
	}
	if disk.Exists(r.fsys, r.own(ledgerName)) {
		return nil
	}
	// An interrupted start leaves empty directories, and the store may be a mount point.
	harmless := []string{"LOCK", "lost+found", "standby", "shards", "tier", ledgerName + vfs.TempSuffix}
	for _, dir := range []string{r.dir, r.own(""), r.path("shards"), node.DefaultTierDir(r.dir)} {
		names, err := disk.List(r.fsys, dir)
		if err != nil {
			return err
		}
		for _, name := range names {
			if !slices.Contains(harmless, name) {
				return fmt.Errorf("%s is %w, and is not empty: it has %s", r, ErrNotStandby, filepath.Join(dir, name))
			}
		}
	}
	return nil
}

// create makes the directories that are missing. Only their owner may read the catalog's secrets.
func (r root) create() error {
	if err := disk.MakeRoot(r.fsys, r.dir); err != nil {
		return err
	}
	if err := errors.Join(disk.MkdirAll(r.fsys, r.own("")), disk.MkdirAll(r.fsys, r.path("shards"))); err != nil {
		return err
	}
	return r.fsys.SyncDir(r.dir)
}

// Dir is a standby's directory, locked against other processes.
type Dir struct {
	root    root
	lock    io.Closer
	ledger  *ledger
	catalog *catalog
}

// Open locks an existing standby's directory. If a standby runs in it, the error is [vfs.ErrLocked].
func Open(fsys vfs.FS, dir string) (*Dir, error) {
	r := root{fsys, dir}
	if err := r.checkStandby(); err != nil {
		return nil, err
	}
	return lock(r)
}

func (r root) checkStandby() error {
	_, err := r.fsys.Stat(r.own(catalogName))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s is %w", r, ErrNotStandby)
	}
	return err
}

func lock(r root) (*Dir, error) {
	held, err := r.fsys.Lock(r.path("LOCK"))
	if err != nil {
		return nil, err
	}
	if err := r.flushLedger(); err != nil {
		return nil, errors.Join(err, held.Close())
	}
	d := &Dir{root: r, lock: held}
	if d.ledger, d.catalog, err = r.load(); err != nil {
		return nil, errors.Join(err, held.Close())
	}
	return d, nil
}

// flushLedger makes durable what a killed process has written to the ledger. The holder of the lock deletes
// what the ledger does not name, so a power cut must not bring back an earlier one.
func (r root) flushLedger() error {
	if !disk.Exists(r.fsys, r.own(ledgerName)) {
		return nil
	}
	return errors.Join(disk.Flush(r.fsys, r.own(ledgerName)), r.fsys.SyncDir(r.own("")))
}

// load reads the ledger and the catalog. Both are empty in a new directory.
func (r root) load() (*ledger, *catalog, error) {
	l, err := readLedger(r.fsys, r.own(ledgerName)) // first, so that the catalog is as recent as the ledger claims
	if errors.Is(err, fs.ErrNotExist) && !disk.Exists(r.fsys, r.own(catalogName)) {
		l, err = &ledger{shards: map[control.ShardRef]record{}}, nil
	}
	if err != nil {
		return nil, nil, err
	}
	c, err := readCatalog(r.fsys, r.own(catalogName))
	if errors.Is(err, fs.ErrNotExist) && len(l.shards) == 0 {
		c, err = &catalog{Format: format, Created: time.Now().UTC()}, nil
	}
	if err != nil || l.damage == nil {
		return l, c, err
	}
	for ref := range c.shards {
		if _, found := l.shards[ref]; !found {
			r := l.record(ref)
			r.markDamaged(l.damage)
			l.shards[ref] = r
		}
	}
	return l, c, nil
}

// Close unlocks the directory.
func (d *Dir) Close() error { return d.lock.Close() }

// State describes the copy.
func (d *Dir) State() State { return stateOf(d.ledger, d.catalog) }

// Settle cuts each shard's files to the position that [Dir.State] reports, so that storage can open
// them. An unfinished copy beyond it moves to lost/. A shard with a missing or short segment gets a
// [Shard.Problem]. The standby can still resume afterwards. Once a promotion has begun, Settle does nothing.
func (d *Dir) Settle() error {
	if d.root.promoted() {
		return nil
	}
	for ref := range d.catalog.shards { // a new shard may have files and no record yet
		d.ledger.shards[ref] = d.ledger.record(ref)
	}
	d.ledger.Settling = true
	if err := d.saveLedger(); err != nil { // before any file that it names is cut
		return err
	}
	lost := d.root.lost()
	for ref, r := range d.ledger.shards {
		if err := d.saveUnfinished(&r, lost); err != nil {
			return err
		}
		r.Written = nil
		d.ledger.shards[ref] = r
	}
	for ref, r := range d.ledger.shards {
		if r.Damaged {
			continue
		}
		err := shardcopy.Settle(d.root.fsys, d.root.shard(ref), r.Complete)
		if err == nil {
			err = shardcopy.CheckSealed(d.root.fsys, d.root.shard(ref), r.Complete)
		}
		if errors.Is(err, shardcopy.ErrDamaged) {
			r.markDamaged(err)
			d.ledger.shards[ref] = r
		} else if err != nil {
			return err
		}
	}
	d.ledger.Settling = false
	return d.saveLedger()
}

// SetAsideDeleted moves the shards that the catalog no longer lists to lost/, because a node would report
// them as a fault. The standby cannot resume afterwards. It can be repeated.
func (d *Dir) SetAsideDeleted() error {
	lost := d.root.lost()
	listed := maps.Collect(d.catalog.shards)
	for ref := range d.ledger.shards {
		if listed[ref] != nil {
			continue
		}
		if err := d.root.moveShard(ref, lost); err != nil {
			return err
		}
	}
	return nil
}

func (r root) moveShard(ref control.ShardRef, to root) error {
	return errors.Join(r.move(r.shard(ref), to.shard(ref)), r.move(r.objects(ref), to.objects(ref)))
}

func (d *Dir) saveLedger() error {
	return vfs.WriteFile(d.root.fsys, d.root.own(ledgerName), d.ledger.snapshot())
}

// excessPiece is how much of a segment [Dir.Settle] copies at a time.
const excessPiece = 4 << 20

// saveUnfinished keeps the batches beyond a complete copy, because the primary may be lost.
func (d *Dir) saveUnfinished(r *record, lost root) error {
	if r.Written == nil || r.Written.Length == r.Complete.Length {
		return nil
	}
	from, to := d.root.shard(r.ref()), lost.shard(r.ref())
	bases, err := shardcopy.Segments(d.root.fsys, from)
	if err = errors.Join(err, d.root.makeDir(to)); err != nil {
		return err
	}
	for _, base := range bases {
		if !r.Written.Has(base) || base < r.Complete.Tail {
			continue
		}
		if r.Complete.Has(base) { // it is about to be truncated, and a copy of it may not fit
			err = shardcopy.MoveExcess(d.root.fsys, from, r.Complete, to, min(excessPiece, d.root.free(d.root.dir)/2))
		} else {
			err = disk.Share(d.root.fsys, filepath.Join(from, segment.Name(base)), filepath.Join(to, segment.Name(base)))
		}
		if err != nil {
			return err
		}
	}
	return disk.Flush(d.root.fsys, to)
}
