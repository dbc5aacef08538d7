// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"time"

	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

const (
	fetchRange   = 4 << 20
	fetchTimeout = time.Minute // for each request
)

// Fetched is the result of [Fetch].
type Fetched struct {
	Files []string // the new segments, newest first
	// Incomplete means that a repair needs an earlier segment too, and the store does not have it.
	Incomplete bool
}

// Fetch copies from a store the segments that a damaged shard of a tiered log needs before a [Repair].
//
// A repair returns the shard to the state before its damage. Segments that have left the disk since then
// have no row in that state, so the log would lose them. If no checkpoint is readable, it would lose its
// whole history. With those segments back, the next leader uploads them again.
//
// Fetch only adds files, and changes nothing in the store. If it is interrupted, calling it again
// completes it.
func Fetch(ctx context.Context, fsys vfs.FS, dir string, store tier.Store) (*Fetched, error) {
	f, err := fetch(ctx, fsys, dir, store)
	if err != nil {
		return nil, fmt.Errorf("fetch segments for %s: %w", dir, err)
	}
	return f, nil
}

func fetch(ctx context.Context, fsys vfs.FS, dir string, store tier.Store) (*Fetched, error) {
	s, unlock, err := lookToChange(fsys, dir)
	if err != nil {
		return nil, err
	}
	defer unlock()
	p, err := s.plan()
	if err != nil {
		return nil, err
	}
	fetched := &Fetched{}
	if !p.needsOlder {
		return fetched, nil
	}
	objects, err := s.listObjects(ctx, store)
	if err != nil {
		return nil, err
	}
	// Newest first, so that the files are consecutive at any time.
	next, resume := s.found[0], p.resume
	for next.base > 0 && (resume == nil || next.base > resume.start.Start.Sequence) {
		name, ok := objects[next.base]
		if !ok {
			fetched.Incomplete = true
			break
		}
		if next, err = s.fetchBefore(ctx, store, name, next); err != nil {
			return nil, err
		}
		fetched.Files = append(fetched.Files, segment.Name(next.base))
		if resume == nil && next.scan.Checkpoint != 0 {
			resume = next
		}
	}
	return fetched, nil
}

// listObjects returns the shard's objects by the sequence after their last batch.
func (s *survey) listObjects(ctx context.Context, store tier.Store) (map[uint64]tier.Name, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	// An unmounted directory must not pass for a store without these objects.
	if _, err := tier.ReadOwner(ctx, store); err != nil {
		return nil, err
	}
	listed, err := store.List(ctx, tier.ShardPrefix(s.id, s.shard))
	if err != nil {
		return nil, err
	}
	objects := map[uint64]tier.Name{}
	for _, o := range listed {
		name, ok := tier.ParseName(o.Name)
		if !ok {
			continue
		}
		// After a forced promotion or a restore, objects of another history have the same sequences. Only
		// a row identifies the right one. Without a row, the latest leader's is the best choice.
		if row, known := s.rows[name.To]; known && name != tier.NameOf(s.id, s.shard, row) {
			continue
		}
		if name.Generation >= objects[name.To].Generation {
			objects[name.To] = name
		}
	}
	return objects, nil
}

// fetchBefore makes an object the segment file that precedes next.
func (s *survey) fetchBefore(ctx context.Context, store tier.Store, name tier.Name, next *file) (*file, error) {
	temp := s.path(name.From) + vfs.TempSuffix
	if err := s.fs.Remove(temp); err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return nil, err
	}
	dst, err := s.fs.Create(temp)
	if err != nil {
		return nil, err
	}
	f, err := downloadSegment(ctx, store, name, dst)
	if err == nil && next.offsetOK && f.scan.Summary.NextOffset != next.scan.Summary.BaseOffset {
		err = fmt.Errorf("%s ends at offset %d, but the next segment begins at %d", name, f.scan.Summary.NextOffset, next.scan.Summary.BaseOffset)
	}
	if err = errors.Join(err, dst.Close()); err != nil {
		return nil, errors.Join(err, s.fs.Remove(temp))
	}
	if err := s.fs.Rename(temp, s.path(name.From)); err != nil {
		return nil, err
	}
	return f, s.fs.SyncDir(s.dir)
}

// downloadSegment writes the segment of an object to dst, verifies it, and flushes it.
func downloadSegment(ctx context.Context, store tier.Store, name tier.Name, dst vfs.File) (*file, error) {
	size, err := download(ctx, store, name, dst)
	if err != nil {
		return nil, err
	}
	f := &file{base: name.From, offsetOK: true}
	f.scan, err = segment.Read(dst, size, segment.Options{
		Base: name.From, Stop: name.To, // the indexes follow
		Visit: func(b batch.Batch, _ int64) error { return f.start.Visit(b) },
	})
	if err != nil {
		return nil, err
	}
	h := f.scan.Header
	if f.scan.HeaderErr != nil || h.ID != name.Log || h.Shard != name.Shard || f.scan.Cursor.Sequence != name.To {
		return nil, fmt.Errorf("read %s from %s: %w: it has another segment than its name says", name, store, tier.ErrDamaged)
	}
	if err := dst.Truncate(f.scan.Summary.Size); err != nil {
		return nil, err
	}
	return f, dst.Sync()
}

// download writes a whole object to dst, and compares it with the hash in its name.
func download(ctx context.Context, store tier.Store, name tier.Name, dst vfs.File) (size int64, _ error) {
	sum := md5.New()
	for more := true; more; {
		limited, cancel := context.WithTimeout(ctx, fetchTimeout)
		data, err := store.Get(limited, name.String(), size, fetchRange)
		cancel()
		if err != nil {
			return 0, err
		}
		if _, err := dst.WriteAt(data, size); err != nil {
			return 0, err
		}
		sum.Write(data)
		size += int64(len(data))
		more = len(data) == fetchRange
	}
	if tier.HashOf(tier.MD5(sum.Sum(nil))) != name.Hash {
		return 0, fmt.Errorf("read %s from %s: %w", name, store, tier.ErrDamaged)
	}
	return size, nil
}
