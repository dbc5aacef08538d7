// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"context"
	"crypto/md5"
	"fmt"
	"time"

	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/wait"
)

const (
	fetchRange   = 4 << 20
	fetchTimeout = time.Minute // for each request
)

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
		limited, cancel := wait.WithStallTimeout(ctx, fetchTimeout)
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
