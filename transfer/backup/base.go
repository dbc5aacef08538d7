// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"maps"
	"path"
	"path/filepath"
	"slices"

	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/shardcopy"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file continues the shards of an earlier backup, through the feed that a standby uses.

// pipelinedRounds is the number of rounds that are requested ahead, to keep a distant link busy.
const pipelinedRounds = 3

// errNeedsFullCopy means that the base cannot be continued.
var errNeedsFullCopy = errors.New("the shard must be copied from its beginning")

// takeShard continues the base's copy of a shard if that is possible, and otherwise copies all of it.
func (t *taking) takeShard(ctx context.Context, leader string, ref control.ShardRef, kind wire.CopyKind) error {
	if base := t.options.Base; base != nil && int(ref.Shard) < len(base.manifest.Logs[ref.Log]) {
		c := &continuation{
			taking: t, ref: ref, baseDir: shardDir(base.dir, ref), newDir: shardDir(t.dir, ref),
			shared: map[string]file{}, rows: map[tier.Name]int64{},
		}
		if err := c.run(ctx, leader, base.manifest.Logs[ref.Log][ref.Shard]); !errors.Is(err, errNeedsFullCopy) {
			return err
		}
	}
	return t.copyShard(ctx, leader, ref, kind)
}

// continuation is one attempt to continue a shard.
type continuation struct {
	*taking
	ref             control.ShardRef
	baseDir, newDir string
	shared          map[string]file     // the files that are the base's, unchanged
	rows            map[tier.Name]int64 // the sizes of the leader's objects
}

func (c *continuation) run(ctx context.Context, leader string, base []file) error {
	if err := errors.Join(disk.RemoveAll(c.fsys, c.newDir), vfs.MakeDir(c.fsys, c.dir, c.newDir)); err != nil {
		return err
	}
	w, err := c.takeSegments(ctx, base)
	if err != nil {
		return err
	}
	if err := c.follow(ctx, leader, w); err != nil {
		return err
	}
	if err := shardcopy.Settle(c.fsys, c.newDir, w.Range()); err != nil {
		return err
	}
	names, err := c.fsys.List(c.newDir) // the segments in order, and then the gaps
	if err != nil {
		return err
	}
	var files []file
	for _, name := range names {
		f, err := c.describe(ctx, name)
		if err != nil {
			return err
		}
		files = append(files, f)
	}
	objects, err := c.takeObjects(ctx, leader, base)
	c.manifest.Logs[c.ref.Log][c.ref.Shard] = append(files, objects...)
	return errors.Join(err, disk.Flush(c.fsys, c.newDir))
}

// takeSegments takes over the base's segments, and returns a writer at their end.
func (c *continuation) takeSegments(ctx context.Context, base []file) (*shardcopy.Writer, error) {
	base = slices.DeleteFunc(slices.Clone(base), func(f file) bool { return isObject(f.Name) })
	for _, f := range base {
		if err := c.share(ctx, f); err != nil {
			return nil, err
		}
	}
	at, err := shardcopy.Scan(c.fsys, c.newDir)
	if err != nil {
		return nil, err
	}
	// The newest segment will grow, so it must not be a link to the base's. Later files are written again.
	tail := segment.Name(at.Tail)
	for _, f := range base {
		if f.Name >= tail {
			delete(c.shared, f.Name)
			err = errors.Join(err, c.fsys.Remove(filepath.Join(c.newDir, f.Name)))
		}
	}
	if err == nil && at.Size > 0 {
		err = disk.Copy(c.fsys, filepath.Join(c.baseDir, tail), filepath.Join(c.newDir, tail), at.Size)
	}
	if err != nil {
		return nil, err
	}
	bases, err := shardcopy.Segments(c.fsys, c.newDir)
	return shardcopy.NewWriter(c.fsys, c.newDir, c.ref, at, bases), err
}

// share verifies a file of the base, so that its damage does not spread, and adds it to the new backup.
func (c *continuation) share(ctx context.Context, f file) error {
	if err := f.read(ctx, c.fsys, c.baseDir, func([]byte) error { return nil }); err != nil {
		return err
	}
	c.shared[f.Name] = f
	return disk.Share(c.fsys, filepath.Join(c.baseDir, f.Name), filepath.Join(c.newDir, f.Name))
}

// follow writes the shard's feed until it reaches its first target.
func (c *continuation) follow(ctx context.Context, leader string, w *shardcopy.Writer) error {
	s, err := c.from.Dial(ctx, leader)
	if err != nil {
		return err
	}
	defer s.Close()
	err = s.Send(w.Resume(1))
	for i := range uint64(pipelinedRounds) {
		err = errors.Join(err, s.Send(&wire.CopyRound{Stamp: i}))
	}
	for restarts := 0; err == nil; {
		var e wire.CopyEvent
		if err := s.NextEvent(ctx, &e); err != nil {
			return err
		}
		if err := w.Apply(&e); err != nil {
			return err
		}
		switch e.Kind {
		case wire.FeedReached:
			return nil
		case wire.FeedDiverged:
			return errNeedsFullCopy
		case wire.FeedEnded:
			return code.New(code.Unavailable, "%s", e.Data)
		case wire.FeedRestart:
			restarts++
			if restarts > 1 { // retention outruns the feed, but waits for a full copy
				return errNeedsFullCopy
			}
		case wire.FeedRoundEnd:
			err = s.Send(&wire.CopyRound{Stamp: e.Stamp + pipelinedRounds})
		case wire.FeedObject, wire.FeedObjectGone:
			err = c.noteRow(&e)
		default:
			c.progress.Bytes.Add(int64(len(e.Data)))
		}
	}
	return err
}

func (c *continuation) noteRow(e *wire.CopyEvent) error {
	name, err := shardcopy.ObjectOf(e)
	if e.Kind == wire.FeedObject {
		c.rows[name] = int64(e.Value)
	} else {
		delete(c.rows, name)
	}
	return err
}

// takeObjects takes the rows' objects from the base or the leader, oldest first, as retention deletes them.
func (c *continuation) takeObjects(ctx context.Context, leader string, base []file) (files []file, err error) {
	held := map[string]file{}
	for _, f := range base {
		held[f.Name] = f
	}
	for _, row := range slices.SortedFunc(maps.Keys(c.rows), func(a, b tier.Name) int { return cmp.Compare(a.From, b.From) }) {
		name := path.Base(row.String())
		f, found := held[name]
		switch {
		case c.options.SkipRemote:
			f = file{Name: name, Bytes: c.rows[row], InStore: true}
		case found && !f.InStore:
			err = c.share(ctx, f)
		default:
			f, err = c.fetch(ctx, leader, row)
		}
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return files, nil
}

func (c *continuation) fetch(ctx context.Context, leader string, row tier.Name) (file, error) {
	s, err := c.from.Dial(ctx, leader)
	if err != nil {
		return file{}, err
	}
	defer s.Close()
	name := path.Base(row.String())
	count := func(n int) { c.progress.Bytes.Add(int64(n)) }
	if err := shardcopy.FetchObject(ctx, s, row, c.fsys, filepath.Join(c.newDir, name), count); err != nil {
		return file{}, err
	}
	return c.describe(ctx, name)
}

// describe flushes a file of the new backup, and returns its entry for the manifest.
func (c *continuation) describe(ctx context.Context, name string) (file, error) {
	if f, ok := c.shared[name]; ok {
		return f, nil
	}
	f, err := c.fsys.OpenFile(filepath.Join(c.newDir, name))
	if err != nil {
		return file{}, err
	}
	sum := sha256.New()
	size, err := io.Copy(sum, disk.Reader(f))
	return file{Name: name, Bytes: size, SHA256: hex.EncodeToString(sum.Sum(nil))}, errors.Join(err, f.Sync(), f.Close(), ctx.Err())
}
