// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// FileName is the saved catalog in the data directory.
const FileName = "catalog.snapshot"

// After a save, the next one waits for saveGap plus saveGapPerShard for each shard. Saving thus costs
// at most a constant share of a core, even if each save writes the whole catalog. Changes to logs, brokers
// and access wait only for as long as the last save took.
const (
	saveGap         = 100 * time.Millisecond
	saveGapPerShard = time.Millisecond
)

type savedCatalog struct {
	Head     brokerapi.Head     `json:"head"`
	Disk     string             `json:"disk"`
	Snapshot brokerapi.Snapshot `json:"snapshot"`
}

const catalogFormat = "margay-catalog 1"

// load reads the saved catalog and reports whether the broker may start from it.
func (a *Agent) load() (bool, error) {
	path := filepath.Join(a.cfg.Dir, FileName)
	saved, file, err := readSaved(path)
	a.catalogFile = file
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		a.log.Warn("ignoring the saved catalog", "file", path, "error", err)
		return false, nil
	case saved.Snapshot.Cluster != a.cfg.Cluster:
		return false, fmt.Errorf("%w: %s belongs to cluster %q, not %q", ErrRejected, path, saved.Snapshot.Cluster, a.cfg.Cluster)
	case saved.Disk != a.cfg.Node.Incarnation.Disk:
		// The replicas that the file describes are gone, so the broker must register before it serves.
		a.log.Warn("ignoring the saved catalog of another data directory", "file", path)
		return false, nil
	}
	a.catalog.apply(brokerapi.Head{}, saved.asChanges())
	// An earlier version still serves as the base of changes and of a recovery. Only the control plane may
	// migrate it: two brokers that converted a stale copy could hold elections in a replaced set.
	return saved.Snapshot.Format >= control.FormatMinimum, nil
}

func (s *savedCatalog) asChanges() brokerapi.Changes {
	return brokerapi.Changes{Head: s.Head, Change: &brokerapi.Change{Snapshot: s.Snapshot, Full: true}}
}

// Saved returns the catalog that a broker has last saved in its data directory.
func Saved(dir string) (brokerapi.Snapshot, error) {
	path := filepath.Join(dir, FileName)
	saved, _, err := readSaved(path)
	if err != nil {
		return brokerapi.Snapshot{}, fmt.Errorf("read %s: %w", path, err)
	}
	return saved.Snapshot, nil
}

// readSaved returns the file's copy with its changes applied.
func readSaved(path string) (saved savedCatalog, _ savedFile, _ error) {
	changes, file, err := readFile[brokerapi.Changes](path, catalogFormat, &saved)
	if err != nil || len(changes) == 0 {
		return saved, file, err
	}
	c := newCatalog()
	c.apply(brokerapi.Head{}, saved.asChanges())
	for _, change := range changes {
		c.apply(c.position(), change)
	}
	saved.Head, saved.Snapshot = c.snapshot()
	return saved, file, nil
}

// keepSaved saves the catalog after changes, and once more when ctx ends.
func (a *Agent) keepSaved(ctx context.Context) error {
	var version uint64
	for failing := false; ; {
		stopping := a.catalog.wait(ctx, version)
		began := time.Now()
		compact := stopping != nil && a.catalogFile.hasChanges()
		if compact || a.catalog.position().Version != version {
			attempted, err := a.save(stopping != nil)
			if err == nil {
				version = attempted
				a.saved.Store(version)
				if a.catalog.isAddingShards() {
					a.wakeHeartbeats() // the control plane waits for this before it adds the shards
				}
			} else if !failing {
				a.log.Warn("cannot save the catalog; retrying", "error", err)
			}
			failing = err != nil
			a.saveAttempted.Store(attempted)
		}
		if stopping != nil {
			return stopping
		}
		wait.Sleep(ctx, min(time.Since(began), saveGap)) // wait reports the end
		wait.SleepOrWake(ctx, saveGap+time.Duration(a.catalog.shardCount())*saveGapPerShard, a.catalog.urgent)
	}
}

// SaveAttempted implements host.CatalogSaver.
func (a *Agent) SaveAttempted() uint64 { return a.saveAttempted.Load() }

// save makes the catalog durable, and returns the version that it has tried to save. If whole is set, it
// leaves no changes in the file.
func (a *Agent) save(whole bool) (version uint64, err error) {
	path := filepath.Join(a.cfg.Dir, FileName)
	head, unsaved := a.catalog.takeUnsaved()
	if !whole && a.catalogFile.append(path, unsaved, a.saveContact) {
		return head.Version, nil
	}
	saved := savedCatalog{Disk: a.cfg.Node.Incarnation.Disk}
	saved.Head, saved.Snapshot = a.catalog.takeWhole()
	return saved.Head.Version, a.catalogFile.replace(path, catalogFormat, saved, a.saveContact)
}
