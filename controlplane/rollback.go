// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	markName = "generation.mark"
	// minSkip covers generations that were granted in a burst, or while the clock stood still.
	minSkip = 1000
	// minTimeGeneration separates the generations that are times in microseconds from those that count.
	minTimeGeneration = 100_000_000_000_000
)

// grantor grants the generations of a single node without reusing one after its files have gone back in time.
//
// Clients detect lost records by the generation that comes with each offset, and a lock's fence begins with
// it. A catalog that was rolled back does not know which generations were granted since, and a snapshot of a
// file system looks like an ordinary restart. So generations follow the clock: the first grant after every
// start raises them by the milliseconds since the previous start.
//
// A mark reveals the rollbacks that copy files. It is the inode number and change time of an empty file. Each
// grant touches the file, and stores the new mark in the catalog. An operator who deletes the file declares a
// rollback, and all logs then skip offsets, also new ones. A mark that merely differs is no such proof: a move to
// another disk changes it, and so does a volume that gets a new owner at each start.
type grantor struct {
	store  *store.Store
	path   string
	opened uint64 // version of the catalog at start

	mu          sync.Mutex
	markChecked bool
	skipped     bool // the generations have followed the clock
}

func newGrantor(s *store.Store, dir string) *grantor {
	return &grantor{store: s, path: filepath.Join(dir, markName), opened: s.Head().Version}
}

// checkMark audits a rollback that the mark reveals, and reports whether the logs have changed. The server calls
// it before its broker reads the catalog. The caller holds mu, or is the only user.
func (g *grantor) checkMark(ctx context.Context) (changed bool, err error) {
	if g.markChecked {
		return false, nil
	}
	err = g.store.Transact(ctx, func(tx *store.Tx) error {
		if !g.isCopy(tx) {
			return nil
		}
		tx.AuditRestore(nil)
		if _, err := os.Stat(g.path); errors.Is(err, fs.ErrNotExist) {
			changed = tx.SkipOffsets()
			tx.NoteLostLogs()
		}
		return nil
	})
	g.markChecked = err == nil
	return changed, err
}

func (g *grantor) isCopy(tx *store.Tx) bool {
	return tx.Meta.Mark != "" && tx.Meta.Mark != fileMark(g.path)
}

func (g *grantor) lead(ctx context.Context, node string, refs []control.ShardRef) (granted []brokerapi.Assignment, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	// A grant renews the mark, so it must wait if the start has failed to act on that, as with a full disk.
	switch changed, err := g.checkMark(ctx); {
	case err != nil:
		return nil, err
	case changed: // the broker would open the shards with the settings that it has already read
		return nil, code.New(code.Unavailable, "assign leader generations: the logs have just changed, so read them again")
	}
	if !g.skipped {
		if err := g.store.Transact(ctx, g.skip); err != nil {
			return nil, err
		}
		g.skipped = true
	}
	err = g.store.Transact(ctx, func(tx *store.Tx) error {
		if granted = tx.Lead(node, refs); len(granted) > 0 {
			g.stamp(tx, tx.Meta)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return granted, nil
}

// skip raises the generations of the shards that existed at the start.
func (g *grantor) skip(tx *store.Tx) error {
	elapsed := tx.Now().Sub(tx.Meta.Granted)
	// Any addition to the elapsed time accumulates over restarts, and a rollback would take it back. So there
	// is one only if the clock has gone back, or to give a copy a new Kafka epoch.
	var extra uint64
	if elapsed < 0 || g.isCopy(tx) {
		extra = minSkip
	}
	skipped := false
	for _, s := range tx.Shards {
		if s.Version <= g.opened {
			since := min(elapsed, tx.Now().Sub(tx.Logs[s.Log].CreatedAt))
			s.Generation += extra + uint64(max(since.Milliseconds()-1, 0)) // the grant adds one
			// A generation that is a time gets another Kafka epoch only if it becomes a later time. A system
			// log has no epoch, and its coordinators would take the jump for a restore.
			if l := tx.Logs[s.Log]; s.Generation >= minTimeGeneration && !l.System() {
				s.Generation = max(s.Generation, uint64(max(tx.Now().UnixMicro(), 0)))
			}
			tx.Assign(s.Assignment)
			skipped = true
		}
	}
	if skipped {
		meta := tx.Meta
		meta.Granted = tx.Now()
		g.stamp(tx, meta)
	}
	return nil
}

// stamp renews the mark, and stores meta with it. If only the file or only the catalog keeps the new mark
// through a crash, the next start takes the directory for a copy.
func (g *grantor) stamp(tx *store.Tx, meta store.Meta) {
	meta.Mark = ""
	if os.WriteFile(g.path, nil, 0o600) == nil {
		meta.Mark = fileMark(g.path)
	}
	tx.PutMeta(meta)
}
