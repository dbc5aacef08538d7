// SPDX-License-Identifier: Apache-2.0

package shardcopy

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"

	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/copies"
	"margay.dev/transfer/disk"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// ObjectOf returns the object that an event names.
func ObjectOf(e *wire.CopyEvent) (tier.Name, error) {
	name, ok := tier.ParseName(string(e.Data))
	if !ok || name.Log != e.Log || name.Shard != e.Shard {
		return name, fmt.Errorf("%w: %.200q is not an object of the shard", ErrInvalid, e.Data)
	}
	return name, nil
}

// FetchObject reads an object from its shard's leader into a file, which appears once it is verified and
// flushed. It reports each piece's size to progress. After an error, the caller must close the stream.
func FetchObject(ctx context.Context, s *copies.Stream, name tier.Name, fsys vfs.FS, file string, progress func(int)) error {
	if err := s.Send(&wire.ReadCopy{Log: name.Log, Shard: name.Shard, Kind: wire.CopyObject, From: name.From}); err != nil {
		return err
	}
	temp := file + vfs.TempSuffix
	w, err := disk.Replace(fsys, temp)
	if err != nil {
		return err
	}
	err = receiveObject(ctx, s, name, io.NewOffsetWriter(w, 0), progress)
	if err := errors.Join(err, w.Sync(), w.Close()); err != nil {
		return errors.Join(err, disk.RemoveAll(fsys, temp))
	}
	return fsys.Rename(temp, file)
}

func receiveObject(ctx context.Context, s *copies.Stream, name tier.Name, w io.Writer, progress func(int)) error {
	sum := md5.New()
	for {
		var piece wire.CopyData
		more, err := s.Next(ctx, &piece)
		if err != nil {
			return err
		}
		if !more {
			break
		}
		if _, err := w.Write(piece.Data); err != nil {
			return err
		}
		sum.Write(piece.Data)
		progress(len(piece.Data))
	}
	if tier.HashOf(tier.MD5(sum.Sum(nil))) != name.Hash {
		return code.New(code.Unavailable, "the leader has replaced the object %s", name)
	}
	return nil
}
