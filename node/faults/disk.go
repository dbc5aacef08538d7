// SPDX-License-Identifier: Apache-2.0

package faults

import (
	"syscall"
	"time"

	"margay.dev/storage/vfs"
)

const slowFlush, remoteFlush = 200 * time.Millisecond, 2 * time.Millisecond

// FS returns fsys with the table's disk faults applied.
func (t Table) FS(fsys vfs.FS) vfs.FS { return disk{fsys, t} }

// delayFlush withholds the result of a flush.
func (t Table) delayFlush(result error) error {
	if t.has(Disk, SlowFlush) {
		time.Sleep(slowFlush)
	}
	if t.has(Disk, RemoteFlush) {
		time.Sleep(remoteFlush)
	}
	for t.has(Disk, StallFlush) {
		time.Sleep(pollInterval)
	}
	return result
}

// BeforeCatalogWrite blocks or fails as the [CatalogDisk] entry directs.
func (t Table) BeforeCatalogWrite() error {
	for t.has(CatalogDisk, StallFlush) {
		time.Sleep(pollInterval)
	}
	if t.has(CatalogDisk, NoSpace) {
		return syscall.ENOSPC // the catalog does not use package vfs
	}
	return nil
}

type disk struct {
	vfs.FS
	table Table
}

func (d disk) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &file{f, d.table}, nil
}

func (d disk) Create(name string) (vfs.File, error) {
	if d.table.has(Disk, NoSpace) {
		return nil, vfs.ErrFull
	}
	return d.wrap(d.FS.Create(name))
}

func (d disk) OpenFile(name string) (vfs.File, error) { return d.wrap(d.FS.OpenFile(name)) }

func (d disk) SyncDir(dir string) error { return d.table.delayFlush(d.FS.SyncDir(dir)) }

func (d disk) Free(dir string) (uint64, error) {
	if d.table.has(Disk, NoSpace) {
		return 0, nil
	}
	return d.FS.Free(dir)
}

type file struct {
	vfs.File
	table Table
}

func (f *file) Sync() error { return f.table.delayFlush(f.File.Sync()) }

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	if f.table.has(Disk, NoSpace) {
		if size, err := f.Size(); err == nil && off+int64(len(p)) > size {
			return 0, vfs.ErrFull
		}
	}
	return f.File.WriteAt(p, off)
}
