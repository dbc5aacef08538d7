// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file removes whole shards: those of deleted logs, and those that an operator has given up.

// upkeep is the state of [follower.tidy].
type upkeep struct {
	purges   bool // deleted logs expire in this run
	last     time.Time
	caughtUp bool // this run has announced a complete copy
}

// Resync records the operator's decision to follow the primary wherever the copy has diverged from it, and
// returns the state that the decision covers. A standby acts on it within seconds, or at its next start: it
// moves those shards to lost/, and copies them again.
func Resync(fsys vfs.FS, dir string) (State, error) {
	r := root{fsys, dir}
	s, err := Read(fsys, dir)
	if err != nil {
		return s, err
	}
	if s.CatalogDiverged {
		if err := r.request(acceptName, nil); err != nil {
			return s, err
		}
	}
	var refs []control.ShardRef
	for _, shard := range s.Shards {
		if shard.Diverged {
			refs = append(refs, shard.Ref)
		}
	}
	if len(refs) == 0 {
		return s, nil
	}
	return s, r.request(resyncName, refs)
}

// request writes a file that the standby can read even if it runs as another user.
func (r root) request(name string, refs []control.ShardRef) error {
	text, _ := json.Marshal(refs) // ids and numbers always encode
	temp := r.own(name + vfs.TempSuffix)
	if err := errors.Join(disk.WriteUnflushed(r.fsys, temp, text), disk.MakePublic(r.fsys, temp), disk.Flush(r.fsys, temp)); err != nil {
		return err
	}
	return errors.Join(r.fsys.Rename(temp, r.own(name)), r.fsys.SyncDir(r.own("")))
}

// takeResync consumes the operator's request, so that it cannot apply to a later divergence.
func (r root) takeResync() (refs []control.ShardRef, _ error) {
	text, err := disk.ReadFile(r.fsys, r.own(resyncName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = errors.Join(json.Unmarshal(text, &refs), r.fsys.Remove(r.own(resyncName)))
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", r.own(resyncName), err)
	}
	return refs, nil
}

// tidy runs between two commits, so that none refers to the files that it removes.
func (f *follower) tidy() error {
	// Without a primary, even a diverged or deleted copy may be the best that is left.
	if time.Since(f.upkeep.last) < time.Second || f.offered == nil || f.unreachable != "" {
		return nil
	}
	f.upkeep.last = time.Now()
	f.announce()
	requested, err := f.root.takeResync()
	if err != nil {
		return err
	}
	deleted := map[batch.LogID]bool{}
	for _, d := range f.catalog.Deleted {
		deleted[d.ID] = true
	}
	var abandoned []*shard
	inDoubt := f.catalog.Diverged != ""
	for _, s := range f.shards {
		switch {
		case deleted[s.ref.Log]:
		case s.name == "": // the operator has accepted a catalog without it
			abandoned = append(abandoned, s)
		case s.diverged && s.waived, s.diverged && slices.Contains(requested, s.ref):
			abandoned = append(abandoned, s)
		case s.diverged: // a rollback of the primary may also explain the logs that it lacks
			inDoubt = true
		}
	}
	if len(abandoned) > 0 {
		return f.setAside(abandoned)
	}
	if inDoubt || !f.upkeep.purges {
		return nil
	}
	return f.purge()
}

// announce logs when the copy has first become current in this run.
func (f *follower) announce() {
	if f.upkeep.caughtUp {
		return
	}
	if s := f.State(); s.AsOf().After(f.began) {
		f.upkeep.caughtUp = true
		f.Logger.Info("the copy has caught up; following the primary", "cluster", s.Catalog.Cluster, "shards", len(s.Shards))
		wait.Signal(f.reportNow)
	}
}

// setAside moves shards to lost/. Those that the catalog lists begin again.
func (f *follower) setAside(shards []*shard) error {
	lost := f.root.lost()
	// The files move first: a start deletes those that the ledger does not know.
	for _, s := range shards {
		if err := f.root.moveShard(s.ref, lost); err != nil {
			return err
		}
		f.forget(s)
		if s.name != "" {
			f.ledger.shards[s.ref] = record{Log: s.ref.Log, Shard: s.ref.Shard}
		}
	}
	f.Logger.Warn("moved diverged shards aside", "shards", len(shards), "to", lost.dir)
	f.upkeep.caughtUp = false
	if err := f.rewriteLedger(); err != nil {
		return err
	}
	return f.listShards(0)
}

// move durably moves a directory of files, if it exists. The store may be on another file system.
func (r root) move(from, to string) error {
	names, err := disk.List(r.fsys, from)
	if err != nil {
		return err
	}
	if len(names) == 0 { // an interrupted call may have left the directory, which a node would report
		return disk.RemoveDurably(r.fsys, from)
	}
	if err := r.makeDir(to); err != nil {
		return err
	}
	for _, name := range names {
		if err := disk.Share(r.fsys, filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	if err := disk.Flush(r.fsys, to); err != nil {
		return err
	}
	return disk.RemoveDurably(r.fsys, from)
}

func (f *follower) forget(s *shard) {
	f.detach(s)
	delete(f.shards, s.ref)
	delete(f.ledger.shards, s.ref)
	delete(f.commits.dirty, s)
	delete(f.space.starved, s)
	delete(f.commits.unflushed, f.root.objects(s.ref))
}

// purge removes the logs that were deleted long enough ago. It erases only those whose deletion the primary
// has marked, and moves the others to lost/.
func (f *follower) purge() error {
	expired, unmarked := map[batch.LogID]bool{}, map[batch.LogID]bool{}
	for _, d := range f.catalog.Deleted {
		if time.Since(d.At) >= f.KeepDeleted {
			expired[d.ID], unmarked[d.ID] = true, !d.Marked
			f.Logger.Info("removing a deleted log", "log", d.Name, "deleted", d.At, "erased", d.Marked)
		}
	}
	if len(expired) == 0 {
		return nil
	}
	lost := f.root.lost()
	for _, s := range f.shards {
		if unmarked[s.ref.Log] {
			if err := f.root.moveShard(s.ref, lost); err != nil {
				return err
			}
		}
	}
	for _, s := range f.shards {
		if expired[s.ref.Log] {
			f.forget(s)
		}
	}
	if err := f.rewriteLedger(); err != nil {
		return err
	}
	for id := range expired {
		ref := control.ShardRef{Log: id}
		segments, objects := filepath.Dir(f.root.shard(ref)), filepath.Dir(f.root.objects(ref))
		if err := errors.Join(disk.RemoveDurably(f.root.fsys, segments), disk.RemoveDurably(f.root.fsys, objects)); err != nil {
			return err
		}
	}
	next := *f.catalog // last, so that an interrupted purge is repeated
	next.Deleted = slices.DeleteFunc(slices.Clone(next.Deleted), func(d DeletedLog) bool { return expired[d.ID] })
	f.catalog = &next
	return next.write(f.root)
}
