// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"context"
	"crypto/md5"
	"encoding/binary"
	"errors"
	"path"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	exportRange = 4 << 20
	exportPiece = 256 << 10 // fits in a frame
	// exportPatience is the time allowed for one range, with its retries. A backup waits at least 30 s for
	// the next piece.
	exportPatience = 20 * time.Second
)

// Export passes the object of a row to emit, in pieces, under its name within the shard. If sizeOnly is
// set, the only piece is the object's size, as a little-endian uint64. If Export fails, the pieces must be
// discarded. The caller must have called [Shard.Hold] before it loaded the row.
func (s *Shard) Export(ctx context.Context, row batch.TierRow, sizeOnly bool, emit func(file string, data []byte) error) error {
	name := tier.NameOf(s.ID, s.Log.Shard, row).String()
	if sizeOnly {
		return emit(path.Base(name), binary.LittleEndian.AppendUint64(nil, uint64(row.Size())))
	}
	store := s.Writer.store
	if store == nil {
		return code.New(code.Unavailable, "read %s: %w", name, ErrNoStore)
	}
	hash := md5.New()
	length := int64(exportPiece)
	for at := int64(0); at < row.Size(); {
		start := time.Now()
		data, err := getPatiently(ctx, store, name, at, min(row.Size()-at, length))
		if err != nil {
			return s.exportError(ctx, row, err)
		}
		at += length
		length = nextRange(length, time.Since(start))
		hash.Write(data)
		for ; len(data) > 0; data = data[min(len(data), exportPiece):] {
			if err := emit(path.Base(name), data[:min(len(data), exportPiece)]); err != nil {
				return err
			}
		}
	}
	if tier.HashOf(tier.MD5(hash.Sum(nil))) != row.Hash {
		return s.exportError(ctx, row, tier.ErrDamaged)
	}
	return nil
}

// nextRange returns a length that arrives well within exportPatience at the rate of the last range. A
// longer timeout would not help, because the backup receives nothing until a range is complete.
func nextRange(last int64, took time.Duration) int64 {
	fits := last * int64(exportPatience/4) / max(int64(took), 1)
	return min(max(fits, exportPiece), exportRange)
}

// exportError returns the error for an object that cannot be read. It is fatal if copying the shard again
// would end at the same object.
func (s *Shard) exportError(ctx context.Context, row batch.TierRow, cause error) error {
	ctx, cancel := context.WithTimeout(ctx, exportPatience)
	defer cancel()
	lasting, err := s.Log.Archive.Report(ctx, row, cause)
	failure := code.New(code.Unavailable, "%w", err)
	switch {
	case !lasting:
	case s.Tasks.Closing(): // the next leader may have deleted the object
	case !s.Log.Archive.Lists(row): // the next attempt does not need it
	default:
		return failure.WithClass(code.ClassFatal)
	}
	return failure
}

// getPatiently retries a range, because a failure makes the backup copy the whole shard again.
func getPatiently(ctx context.Context, store tier.Store, name string, at, length int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, exportPatience)
	defer cancel()
	backoff := wait.Backoff{First: firstBackoff, Max: exportPatience}
	for {
		data, err := tier.GetExact(ctx, store, name, at, length)
		if err == nil || errors.Is(err, tier.ErrNotFound) || errors.Is(err, tier.ErrDamaged) || errors.Is(err, tier.ErrArchived) || !backoff.Sleep(ctx) {
			return data, err
		}
	}
}
