// SPDX-License-Identifier: Apache-2.0

package tier

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync/atomic"

	"margay.dev/storage/vfs"
)

const (
	copyBytes = 256 << 10
	// flushBytes bounds the unflushed bytes of an upload. One large flush would delay those of the
	// logs on the same disk.
	flushBytes = 8 << 20
	// createTries bounds the attempts to create or find a file whose directory vanishes.
	createTries = 10
)

// Dir is a [Store] in a directory, which several brokers may share.
//
// It starts no goroutine, so a call lasts as long as the file system blocks. See [Interruptible].
type Dir struct {
	fs       vfs.FS
	root     string
	attempts atomic.Uint64 // numbers the unfinished files
}

// NewDir returns the store in root, without any I/O. The store never creates root, because that
// could hide a missing mount; see [Dir.Create].
func NewDir(fsys vfs.FS, root string) *Dir { return &Dir{fs: fsys, root: path.Clean(root)} }

// Create durably creates the store's directory, unless it exists. Its parent must exist.
func (d *Dir) Create() error {
	parent := path.Dir(d.root)
	if _, err := d.fs.Stat(parent); err != nil {
		return fmt.Errorf("create %s: %w", d, err)
	}
	return vfs.MakeDir(d.fs, parent, d.root)
}

func (d *Dir) String() string { return "file://" + d.root }

// path returns the file of a name, which must be inside the store.
func (d *Dir) path(ctx context.Context, name string) (string, error) {
	if name == "." || !fs.ValidPath(name) {
		return "", errors.New("the name is invalid")
	}
	return path.Join(d.root, name), ctx.Err()
}

// Put implements [Store].
func (d *Dir) Put(ctx context.Context, name string, body io.Reader, size int64, sum MD5) error {
	if err := d.put(ctx, name, body, size, sum); err != nil {
		return fmt.Errorf("put %s in %s: %w", name, d, err)
	}
	return nil
}

func (d *Dir) put(ctx context.Context, name string, body io.Reader, size int64, sum MD5) error {
	file, err := d.path(ctx, name)
	if err != nil {
		return err
	}
	f, temp, err := d.createUnfinished(file)
	// A Delete, perhaps by another broker, removes the directories while they are empty. If that happens
	// just after MkdirAll has met one, it reports that the directory exists.
	for try := 1; try < createTries && (errors.Is(err, vfs.ErrNotExist) || errors.Is(err, vfs.ErrExist)); try++ {
		_, _ = lookUp(d, path.Dir(file), d.fs.Stat) // NFS may hide a directory that exists; the next try reports any fault
		f, temp, err = d.createUnfinished(file)
	}
	if err != nil {
		return err
	}
	err = errors.Join(fill(ctx, f, body, size, sum), f.Close())
	if err == nil {
		err = d.fs.Rename(temp, file)
	}
	if err != nil {
		_ = d.fs.Remove(temp) // a sweep removes a leftover
		return err
	}
	// The parents are flushed last, because a Delete may remove and recreate them while they are empty.
	for dir := file; dir != d.root; {
		dir = path.Dir(dir)
		if err := d.fs.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// createUnfinished creates a file that no other upload writes to, in this process or another. It also
// creates the file's directories, except the root.
func (d *Dir) createUnfinished(file string) (f vfs.File, name string, err error) {
	if _, err := d.fs.Stat(d.root); err != nil {
		return nil, "", err
	}
	if err := d.fs.MkdirAll(path.Dir(file)); err != nil {
		return nil, "", err
	}
	for {
		name = unfinishedName(file, d.attempts.Add(1))
		f, err = d.fs.Create(name)
		if !errors.Is(err, vfs.ErrExist) {
			return f, name, err
		}
	}
}

// fill durably writes the size bytes of body to f, if they match sum.
func fill(ctx context.Context, f vfs.File, body io.Reader, size int64, sum MD5) error {
	hash := md5.New()
	_, checked := body.(CheckedBody)
	buf := make([]byte, min(size, copyBytes))
	for written := int64(0); written < size; {
		if err := ctx.Err(); err != nil {
			return err
		}
		piece := buf[:min(size-written, copyBytes)]
		if _, err := io.ReadFull(body, piece); err != nil {
			return fmt.Errorf("read the body after %d of %d bytes: %w", written, size, err)
		}
		if !checked {
			hash.Write(piece)
		}
		if _, err := f.WriteAt(piece, written); err != nil {
			return err
		}
		written += int64(len(piece))
		if written%flushBytes == 0 {
			if err := f.Sync(); err != nil {
				return err
			}
		}
	}
	if !checked && MD5(hash.Sum(nil)) != sum {
		return fmt.Errorf("the body does not match its MD5: %w", ErrDamaged)
	}
	return f.Sync()
}

// Get implements [Store].
func (d *Dir) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	data, err := d.get(ctx, name, offset, length)
	if errors.Is(err, vfs.ErrNotExist) {
		err = ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("get %s from %s: %w", name, d, err)
	}
	return data, nil
}

func (d *Dir) get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	file, err := d.path(ctx, name)
	if err != nil {
		return nil, err
	}
	if offset < 0 || length <= 0 {
		return nil, fmt.Errorf("the range of %d bytes at %d is invalid", length, offset)
	}
	f, err := lookUp(d, file, d.fs.OpenRead)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // nothing was written through it
	size, err := f.Size()
	if err != nil || offset >= size {
		return nil, err
	}
	data := make([]byte, min(length, size-offset))
	if n, err := f.ReadAt(data, offset); n < len(data) {
		return nil, err
	}
	return data, nil
}

// lookUp calls find on a file or directory in the store, and believes that it is missing only if a listing
// agrees. An NFS client remembers a missing name for up to a minute, even if another broker has created it
// since. Opening the directory makes it ask the server again.
func lookUp[T any](d *Dir, file string, find func(string) (T, error)) (T, error) {
	found, err := find(file)
	if !errors.Is(err, vfs.ErrNotExist) || file == d.root {
		return found, err
	}
	for range createTries { // other brokers may create and delete it between the two calls
		names, err := lookUp(d, path.Dir(file), d.fs.List)
		if err != nil {
			return found, err
		}
		if !slices.Contains(names, path.Base(file)) {
			return found, vfs.ErrNotExist
		}
		if found, err := find(file); !errors.Is(err, vfs.ErrNotExist) {
			return found, err
		}
	}
	return found, fmt.Errorf("%w: %s is listed but cannot be opened; mount NFS with lookupcache=positive", ErrUnavailable, file)
}

// List implements [Store].
func (d *Dir) List(ctx context.Context, prefix string) ([]Object, error) {
	objects, err := d.listFresh(ctx, strings.TrimSuffix(prefix, "/"))
	if err != nil {
		return nil, fmt.Errorf("list %s in %s: %w", prefix, d, err)
	}
	slices.SortFunc(objects, func(a, b Object) int { return strings.Compare(a.Name, b.Name) })
	return objects, nil
}

// listFresh returns the objects at or below name. Only that name needs [lookUp], because the others come
// from listings.
func (d *Dir) listFresh(ctx context.Context, name string) ([]Object, error) {
	if name == "" {
		return d.list(ctx, nil, "")
	}
	file, err := d.path(ctx, name)
	if err != nil {
		return nil, err
	}
	if _, err := lookUp(d, file, d.fs.Stat); err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return nil, err
	}
	return d.list(ctx, nil, name)
}

// list appends the objects at or below name. It skips those that are deleted meanwhile.
func (d *Dir) list(ctx context.Context, objects []Object, name string) ([]Object, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	file := path.Join(d.root, name)
	info, err := d.fs.Stat(file)
	if err == nil && !info.Dir {
		return append(objects, Object{Name: name, Size: info.Size}), nil
	}
	var entries []string
	if err == nil {
		entries, err = d.fs.List(file)
	}
	if err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return nil, err
	}
	for _, entry := range entries {
		if name == "" && entry == "lost+found" { // a volume's root has it, and only root may read it
			continue
		}
		if objects, err = d.list(ctx, objects, path.Join(name, entry)); err != nil {
			return nil, err
		}
	}
	return objects, nil
}

// Delete implements [Store]. It also removes the directories that become empty.
func (d *Dir) Delete(ctx context.Context, name string) error {
	if err := d.delete(ctx, name); err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return fmt.Errorf("delete %s from %s: %w", name, d, err)
	}
	return nil
}

func (d *Dir) delete(ctx context.Context, name string) error {
	file, err := d.path(ctx, name)
	if err != nil {
		return err
	}
	if err := d.fs.Remove(file); err != nil {
		return err
	}
	dir := path.Dir(file)
	for dir != d.root && d.fs.Remove(dir) == nil { // it fails unless the directory is empty
		dir = path.Dir(dir)
	}
	return d.fs.SyncDir(dir) // nothing would delete a deleted log's object a second time
}
