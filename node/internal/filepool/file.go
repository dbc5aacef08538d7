// SPDX-License-Identifier: Apache-2.0

package filepool

import (
	"container/list"
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"

	"margay.dev/storage/vfs"
)

// file is a segment that may be parked between two calls.
type file struct {
	pool    *Pool
	name    string
	used    atomic.Bool   // set by each call, and cleared by the search for an idle file
	element *list.Element // the file's entry in pool.open, or nil; guarded by pool.mu

	// mu is held for reading during each call, and for writing to change the fields below.
	mu       sync.RWMutex
	inner    vfs.File // nil while the file is parked, and after Close
	pinned   bool
	closed   bool
	flushErr error // the failure of park's flush, which every later Sync reports
}

// open gives the file a descriptor. The caller holds mu for writing. Locking the idle file as well
// cannot deadlock: that file is open, so no holder of its lock waits for a descriptor.
func (f *file) open(open func(string) (vfs.File, error)) error {
	if idle := f.pool.take(); idle != nil {
		f.pool.warned.Do(f.pool.warn)
		idle.park()
	}
	inner, err := open(f.name)
	if err != nil {
		f.pool.put(nil)
		return err
	}
	f.inner = inner
	f.pool.put(f)
	return nil
}

func (f *file) park() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed || f.pinned {
		return
	}
	if err := f.inner.Sync(); err != nil {
		f.flushErr = err
	}
	_ = f.inner.Close() // the flush has reported any failed write
	f.inner = nil
}

func (f *file) pin() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return nil
	}
	if f.inner == nil {
		if err := f.open(f.pool.FS.OpenFile); err != nil {
			return err
		}
	}
	f.pinned = true
	f.pool.unregister(f)
	return nil
}

// lock opens the file if it is parked, and keeps it open until the caller unlocks the result.
func (f *file) lock() (sync.Locker, error) {
	f.used.Store(true)
	f.mu.RLock()
	if f.inner != nil {
		return f.mu.RLocker(), nil
	}
	f.mu.RUnlock()

	// The call keeps the write lock, or the file could be parked again before it is used.
	f.mu.Lock()
	var err error
	switch {
	case f.closed:
		err = fs.ErrClosed
	case f.inner == nil:
		err = f.open(f.pool.FS.OpenFile)
	}
	if err != nil {
		f.mu.Unlock()
		return nil, err
	}
	return &f.mu, nil
}

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	held, err := f.lock()
	if err != nil {
		return 0, err
	}
	defer held.Unlock()
	return f.inner.ReadAt(p, off)
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	held, err := f.lock()
	if err != nil {
		return 0, err
	}
	defer held.Unlock()
	return f.inner.WriteAt(p, off)
}

func (f *file) Truncate(size int64) error {
	held, err := f.lock()
	if err != nil {
		return err
	}
	defer held.Unlock()
	return f.inner.Truncate(size)
}

func (f *file) Preallocate(size int64) error {
	held, err := f.lock()
	if err != nil {
		return err
	}
	defer held.Unlock()
	return f.inner.Preallocate(size)
}

func (f *file) Size() (int64, error) {
	held, err := f.lock()
	if err != nil {
		return 0, err
	}
	defer held.Unlock()
	return f.inner.Size()
}

func (f *file) Sync() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	switch {
	case f.closed:
		return fs.ErrClosed
	case f.inner == nil: // park has flushed it
		return f.flushErr
	case f.flushErr != nil:
		return errors.Join(f.flushErr, f.inner.Sync())
	}
	return f.inner.Sync()
}

func (f *file) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.pool.unregister(f) // last, because another file may then take the descriptor
	inner := f.inner
	f.inner, f.closed = nil, true
	if inner == nil {
		return nil
	}
	return inner.Close()
}
