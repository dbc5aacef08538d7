// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/controlplane"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/copies"
	"margay.dev/transfer/disk"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// parallel is the number of shards that are copied at once.
const parallel = 4

// Options select what a backup copies.
type Options struct {
	Exclude    []string // full names of logs
	SkipRemote bool     // list the objects of tiered logs, and do not copy them
	Base       *Backup  // an earlier backup, whose files need no transfer; may be nil
}

// taking is one run of [Take].
type taking struct {
	from     *copies.Client
	fsys     vfs.FS
	dir      string
	options  Options
	progress *Progress
	manifest manifest
	deleted  sync.Map // ids of the logs that were deleted before they were copied
}

// Take writes a backup to dir, which must be missing or empty. The backup holds every write that
// was committed before the call, except in memory logs and in what the options leave out.
// After an error, it removes the files that it wrote.
func Take(ctx context.Context, from *copies.Client, fsys vfs.FS, dir string, o Options, p *Progress) (*Backup, error) {
	if err := storage.CheckEmpty(fsys, dir); err != nil {
		return nil, err
	}
	t := &taking{from: from, fsys: fsys, dir: dir, options: o, progress: p}
	t.manifest = manifest{Time: time.Now().UTC(), Logs: map[batch.LogID][][]file{}}
	logs, err := t.readCatalog(ctx)
	if err != nil {
		return nil, err
	}
	if o.Base != nil && o.Base.manifest.Catalog.Cluster != t.manifest.Catalog.Cluster {
		return nil, fmt.Errorf("the base is a backup of cluster %q, not of %q", o.Base.manifest.Catalog.Cluster, t.manifest.Catalog.Cluster)
	}
	for _, name := range o.Exclude {
		if !slices.ContainsFunc(logs, func(l control.Log) bool { return l.FullName() == name }) {
			return nil, code.New(code.NotFound, "cannot exclude %s: there is no such log", name)
		}
	}
	logs = slices.DeleteFunc(logs, func(l control.Log) bool { return slices.Contains(o.Exclude, l.FullName()) })
	if err := disk.MakeRoot(fsys, dir); err != nil {
		return nil, err
	}
	shards := filepath.Join(dir, "shards")
	if err := disk.Mkdir(fsys, shards); err != nil { // fails if another backup is writing here
		return nil, err
	}
	if err = t.copyLogs(ctx, logs); err == nil {
		err = t.finish(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, disk.RemoveAll(fsys, filepath.Join(dir, manifestName)), disk.RemoveAll(fsys, shards))
	}
	return Open(fsys, dir)
}

func (t *taking) readCatalog(ctx context.Context) (_ []control.Log, err error) {
	if t.manifest.Catalog, err = t.from.REST.ExportCatalog(ctx); err != nil {
		return nil, err
	}
	return controlplane.ExportedLogs(&t.manifest.Catalog)
}

func (t *taking) copyLogs(ctx context.Context, logs []control.Log) error {
	// Kafka's committed offsets come first, so that none is beyond the end of its restored topic. A
	// consumer would otherwise skip the records that get those offsets after the restore.
	offsets := slices.DeleteFunc(slices.Clone(logs), func(l control.Log) bool { return l.FullName() != control.KafkaGroupsLog })
	if err := t.copyConcurrently(ctx, offsets); err != nil {
		return err
	}
	return t.copyConcurrently(ctx, slices.DeleteFunc(logs, func(l control.Log) bool { return l.System() }))
}

// copyConcurrently copies those shards of the logs that the manifest lacks.
func (t *taking) copyConcurrently(ctx context.Context, logs []control.Log) error {
	copied := map[batch.LogID]int{}
	for _, l := range logs { // before any goroutine reads the map
		files := t.manifest.Logs[l.ID]
		copied[l.ID] = len(files)
		t.manifest.Logs[l.ID] = append(files, make([][]file, l.Shards-len(files))...)
		t.progress.TotalShards.Add(int64(l.Shards - len(files)))
	}
	g, running := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for _, l := range logs {
		located := t.from.Locate(running, &l)
		for i := copied[l.ID]; i < l.Shards && running.Err() == nil; i++ {
			g.Go(func() error {
				defer t.progress.Shards.Add(1)
				err := located.Retry(running, i, func(s control.ShardDocument) error {
					if l.Storage == control.StorageMemory {
						return nil
					}
					return t.takeShard(running, s.Leader, control.ShardRef{Log: l.ID, Shard: s.Shard}, t.kindOf(&l))
				})
				if errors.Is(err, copies.ErrDeleted) {
					t.deleted.Store(l.ID, true)
				} else if err != nil {
					return fmt.Errorf("back up shard %d of %s: %w", i, l.FullName(), err)
				}
				return nil
			})
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

// kindOf returns the request for a log's shards. A broker that knows no tiering refuses the other kind.
func (t *taking) kindOf(l *control.Log) wire.CopyKind {
	if l.Tiered && t.options.SkipRemote {
		return wire.CopyLocalFiles
	}
	return wire.CopyFiles
}

// copyShard copies a shard from its beginning. It cannot resume an earlier attempt, because the
// segments were not held in between.
func (t *taking) copyShard(ctx context.Context, leader string, ref control.ShardRef, kind wire.CopyKind) (err error) {
	s, err := t.from.Open(ctx, leader, wire.ReadCopy{Log: ref.Log, Shard: ref.Shard, Kind: kind})
	if err != nil {
		return err
	}
	defer s.Close()
	w := &fileWriter{fsys: t.fsys, dir: shardDir(t.dir, ref)}
	if err := errors.Join(disk.RemoveAll(t.fsys, w.dir), vfs.MakeDir(t.fsys, t.dir, w.dir)); err != nil {
		return err
	}
	var inStore []file
	defer func() {
		err = errors.Join(err, w.close())
		t.manifest.Logs[ref.Log][ref.Shard] = slices.Concat(w.files, inStore)
	}()
	for {
		var f wire.CopyData
		if more, err := s.Next(ctx, &f); !more {
			return err
		}
		if !validName(f.File) {
			return fmt.Errorf("broker %s sent an unknown file %q", leader, f.File)
		}
		if kind == wire.CopyLocalFiles && isObject(f.File) {
			if len(f.Data) != 8 {
				return fmt.Errorf("broker %s sent no size for the object %s", leader, f.File)
			}
			inStore = append(inStore, file{Name: f.File, Bytes: int64(binary.LittleEndian.Uint64(f.Data)), InStore: true})
			continue
		}
		if err := w.write(f.File, f.Data); err != nil {
			return err
		}
		t.progress.Bytes.Add(int64(len(f.Data)))
	}
}

// finalCatalog reads the catalog until it lists no added shard that the backup lacks. It copies those,
// because a backup must hold every shard of its logs. It copies the schemas after all of them.
func (t *taking) finalCatalog(ctx context.Context) (logs []control.Log, _ error) {
	schemasDue := !slices.Contains(t.options.Exclude, control.SchemasLog)
	for schemasCopied := false; ; {
		err := t.from.Retry(ctx, func(bool) (err error) {
			logs, err = t.readCatalog(ctx)
			return err
		})
		if err != nil {
			return nil, err
		}
		grown := slices.DeleteFunc(slices.Clone(logs), func(l control.Log) bool {
			files, included := t.manifest.Logs[l.ID]
			return !included || len(files) >= l.Shards
		})
		// The registry may have been turned on since the backup began.
		schemas := slices.IndexFunc(logs, func(l control.Log) bool { return l.FullName() == control.SchemasLog })
		switch {
		case len(grown) > 0:
			schemasCopied = false
			err = t.copyConcurrently(ctx, grown)
		case schemas >= 0 && schemasDue && !schemasCopied:
			schemasCopied = true
			err = t.copySchemas(ctx, logs[schemas])
		default:
			return logs, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// copySchemas replaces any earlier copy of the schema registry's cache. A producer registers a schema before it
// uses the id, so a copy that follows all records has the schema of each.
func (t *taking) copySchemas(ctx context.Context, l control.Log) error {
	delete(t.manifest.Logs, l.ID)
	return t.copyConcurrently(ctx, []control.Log{l})
}

// finish reads the catalog again, so that no record is newer than its log's settings, and writes the
// manifest.
func (t *taking) finish(ctx context.Context) error {
	logs, err := t.finalCatalog(ctx)
	if err != nil {
		return err
	}
	live := map[batch.LogID]bool{}
	for _, l := range logs {
		if _, skipped := t.deleted.Load(l.ID); skipped {
			return fmt.Errorf("log %s is in the catalog, but was not found under that name", l.FullName())
		}
		live[l.ID] = true
	}
	for id := range t.manifest.Logs {
		if !live[id] {
			delete(t.manifest.Logs, id)
			if err := disk.RemoveAll(t.fsys, filepath.Dir(shardDir(t.dir, control.ShardRef{Log: id}))); err != nil {
				return err
			}
		}
	}
	return t.manifest.write(t.fsys, t.dir)
}
