// SPDX-License-Identifier: Apache-2.0

package shardcopy

import (
	"errors"
	"io"
	"slices"

	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/wire/batch"
)

// piece is a run of batches in a segment.
type piece struct {
	base       uint64 // sequence of the first
	start, end int64  // positions in the file
}

// MoveExcess moves the batches that follow a range in its newest segment to segments of their own in an
// existing directory. It works from the end, in pieces of about pieceBytes, so that it needs no more free
// space than that. It can be repeated after a crash, with another directory.
func MoveExcess(fsys vfs.FS, dir string, r Range, to string, pieceBytes int64) error {
	var pieces []piece
	scan, err := scanFile(fsys, dir, r.Tail, func(b batch.Batch, pos int64) error {
		if pos < r.Size {
			return nil
		}
		end := pos + int64(len(b))
		if n := len(pieces); n > 0 && end-pieces[n-1].start <= pieceBytes {
			pieces[n-1].end = end
		} else {
			pieces = append(pieces, piece{b.Sequence(), pos, end})
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, p := range slices.Backward(pieces) {
		header := segment.Header{ID: scan.Header.ID, Shard: scan.Header.Shard, Base: p.base}
		if err := copyPiece(fsys, segmentPath(dir, r.Tail), p, header, to); err != nil {
			return err
		}
		if err := disk.Truncate(fsys, segmentPath(dir, r.Tail), p.start); err != nil {
			return err
		}
	}
	return nil
}

// copyPiece durably writes a piece of a file as a segment in a directory.
func copyPiece(fsys vfs.FS, from string, p piece, header segment.Header, to string) error {
	f, err := fsys.OpenRead(from)
	if err != nil {
		return err
	}
	data := append(header.Append(nil), make([]byte, p.end-p.start)...)
	_, err = io.ReadFull(io.NewSectionReader(f, p.start, p.end-p.start), data[segment.HeaderSize:])
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return vfs.WriteFile(fsys, segmentPath(to, p.base), data)
}
