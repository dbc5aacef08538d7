// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	markName = "generation.mark"
	// markLife is how long a mark is trusted. Rolling back a file-system or VM snapshot preserves
	// inodes and their times, so only the clock can reveal it.
	markLife = 5 * time.Minute
	// minSkip covers generations that were granted in a burst, or while the clock stood still.
	minSkip = 1000
)

// grantor grants the generations of a single node without reusing one after a restore.
//
// Clients detect lost records by the generation that comes with each offset. A restored catalog does
// not know which generations were granted after the backup, but they rise by less than one per
// millisecond. So unless the catalog is evidently the latest, the first grant after a start skips as
// many generations as milliseconds have passed since the previous grant.
//
// The evidence is a mark: the inode number and change time of an empty file. Each grant touches the
// file and stores the new mark in the catalog. Copying files cannot reproduce it.
//
// A mark that differs also shows that offsets may repeat, so the logs are recorded as forked. A mark
// that is merely old does not: nearly every restart has one, and a fork changes the form of dedup ids.
type grantor struct {
	store  *store.Store
	path   string
	opened uint64 // version of the catalog at start

	mu            sync.Mutex
	forksRecorded bool
	checked       bool
}

func newGrantor(s *store.Store, dir string) *grantor {
	return &grantor{store: s, path: filepath.Join(dir, markName), opened: s.Head().Version}
}

// recordForks sets [control.Log.Forked] in all logs if the directory is a copy, and reports whether the catalog
// has changed. The server calls it before its broker reads the catalog. The caller holds mu, or is the only user.
func (g *grantor) recordForks(ctx context.Context) (changed bool, err error) {
	if g.forksRecorded {
		return false, nil
	}
	err = g.store.Transact(ctx, func(tx *store.Tx) error {
		if isCopy := tx.Meta.Mark != "" && tx.Meta.Mark != fileMark(g.path); isCopy {
			changed = tx.ForkLogs()
			tx.AuditRestore(nil)
		}
		return nil
	})
	g.forksRecorded = err == nil
	return changed, err
}

func (g *grantor) lead(ctx context.Context, node string, refs []control.ShardRef) (granted []control.Assignment, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	// A grant renews the mark, so it must wait if the start has failed to act on that, as with a full disk.
	switch changed, err := g.recordForks(ctx); {
	case err != nil:
		return nil, err
	case changed: // the broker would open the shards with the settings that it has already read
		return nil, code.New(code.Unavailable, "assign leader generations: the logs have just changed, so read them again")
	}
	if !g.checked {
		if err := g.store.Transact(ctx, g.skip); err != nil {
			return nil, err
		}
		g.checked = true
	}
	err = g.store.Transact(ctx, func(tx *store.Tx) error {
		if granted = tx.Lead(node, refs); len(granted) > 0 {
			g.stamp(tx)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return granted, nil
}

func (g *grantor) skip(tx *store.Tx) error {
	elapsed := tx.Now().Sub(tx.Meta.Granted)
	if tx.Meta.Mark != "" && tx.Meta.Mark == fileMark(g.path) && elapsed.Abs() < markLife {
		return nil
	}
	skipped := false
	for _, s := range tx.Shards {
		if s.Version <= g.opened {
			since := min(elapsed, tx.Now().Sub(tx.Logs[s.Log].CreatedAt))
			s.Generation += minSkip + uint64(max(since.Milliseconds(), 0))
			tx.Assign(s.Assignment)
			skipped = true
		}
	}
	if skipped {
		g.stamp(tx)
	}
	return nil
}

// stamp renews the mark. If that fails, the next start merely skips. If only the file or only the catalog
// keeps the new mark through a crash, it also forks the logs.
func (g *grantor) stamp(tx *store.Tx) {
	meta := tx.Meta
	meta.Granted, meta.Mark = tx.Now(), ""
	if os.WriteFile(g.path, nil, 0o600) == nil {
		meta.Mark = fileMark(g.path)
	}
	tx.PutMeta(meta)
}
