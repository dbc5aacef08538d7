// SPDX-License-Identifier: Apache-2.0

package shardcopy

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"margay.dev/cmd/internal/copies"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// IsFull reports whether an error of package os or vfs means that the disk or a quota is full.
func IsFull(err error) bool {
	return vfs.IsFull(err) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// Flush makes a file's contents, or a directory's entries, durable.
func Flush(name string) error {
	info, err := os.Stat(name)
	if err != nil {
		return err
	}
	if info.IsDir() {
		return vfs.OS().SyncDir(name)
	}
	f, err := vfs.OS().OpenFile(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Share gives a file that never changes a second name. Across file systems it copies the file.
func Share(from, to string) error {
	err := os.Link(from, to)
	if err == nil || errors.Is(err, fs.ErrExist) {
		return err
	}
	return Duplicate(from, to)
}

// Duplicate is [CopyFile] for a whole file.
func Duplicate(from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	return CopyFile(from, to, info.Size())
}

// CopyFile writes the first bytes of a file to a new one, and flushes that.
func CopyFile(from, to string, size int64) error {
	r, err := os.Open(from)
	if err != nil {
		return err
	}
	defer r.Close() //nolint:errcheck // only read
	w, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.CopyN(w, r, size)
	return errors.Join(err, w.Sync(), w.Close())
}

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
func FetchObject(ctx context.Context, s *copies.Stream, name tier.Name, file string, progress func(int)) error {
	if err := s.Send(&wire.ReadCopy{Log: name.Log, Shard: name.Shard, Kind: wire.CopyObject, From: name.From}); err != nil {
		return err
	}
	w, err := os.OpenFile(file+vfs.TempSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = receiveObject(ctx, s, name, w, progress)
	if err := errors.Join(err, w.Sync(), w.Close()); err != nil {
		return errors.Join(err, os.RemoveAll(w.Name()))
	}
	return os.Rename(w.Name(), file)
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
