// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"container/list"
	"sync"
	"sync/atomic"

	"margay.dev/storage/vfs"
)

// handle is a reference-counted open file.
type handle struct {
	file *tailFile
	refs atomic.Int32
}

func newHandle(f vfs.File) *handle {
	h := &handle{file: &tailFile{File: f}}
	h.refs.Store(1)
	return h
}

// retain adds a reference. The caller must hold one already, or hold the lock that guards one.
func (h *handle) retain() *handle {
	h.refs.Add(1)
	return h
}

func (h *handle) release() {
	if h.refs.Add(-1) == 0 {
		_ = h.file.Close() // write errors are reported by Flush
	}
}

// Files is a bounded cache of open sealed segments, shared by several logs. The number of file
// descriptors in use is at most:
//
//	one per log that has been appended to or opened (its newest segment)
//	+ the limit given to NewFiles
//	+ one per read of a sealed segment in flight
//
// A dropped segment is evicted immediately, so its space is freed when its last read ends.
type Files struct {
	limit         int
	mu            sync.Mutex
	open          map[fileKey]*list.Element
	recent        list.List // holds *openFile, most recently used first
	forgot        uint64    // counts evictions of files that are changed or removed
	positionCache positionCache
}

type fileKey struct {
	log  *Disk
	base uint64
}

type openFile struct {
	key fileKey
	h   *handle
}

// DefaultOpenFiles is how many sealed segments a log keeps open when it shares no Files.
const DefaultOpenFiles = 2

// NewFiles returns a cache of at most limit open sealed segments.
func NewFiles(limit int) *Files {
	return &Files{limit: max(0, limit), open: make(map[fileKey]*list.Element)}
}

// acquire returns a retained handle. On a cache miss it calls open without holding the lock.
func (f *Files) acquire(key fileKey, open func() (vfs.File, error)) (*handle, error) {
	f.mu.Lock()
	if e, ok := f.open[key]; ok {
		f.recent.MoveToFront(e)
		h := e.Value.(*openFile).h.retain()
		f.mu.Unlock()
		return h, nil
	}
	forgot := f.forgot
	f.mu.Unlock()
	file, err := open()
	if err != nil {
		return nil, err
	}
	h := newHandle(file)
	f.add(key, h.retain(), &forgot)
	return h, nil
}

// add caches h and takes over one reference. If since is not nil, it is the value of f.forgot when
// the file was opened. If that has changed, the file may have been replaced, so h is not cached.
func (f *Files) add(key fileKey, h *handle, since *uint64) {
	var out []*handle
	f.mu.Lock()
	if _, ok := f.open[key]; ok || (since != nil && *since != f.forgot) {
		out = append(out, h)
	} else {
		f.open[key] = f.recent.PushFront(&openFile{key, h})
		for f.recent.Len() > f.limit {
			out = append(out, f.unlink(f.recent.Back()))
		}
	}
	f.mu.Unlock()
	for _, h := range out {
		h.release()
	}
}

// forget evicts a segment whose file is about to be changed or removed.
func (f *Files) forget(key fileKey) {
	f.mu.Lock()
	f.forgot++
	var h *handle
	if e, ok := f.open[key]; ok {
		h = f.unlink(e)
	}
	f.mu.Unlock()
	if h != nil {
		h.release()
	}
}

// forgetLog evicts all files and cached positions of a log.
func (f *Files) forgetLog(log *Disk) {
	f.positionCache.forget(log)
	f.mu.Lock()
	f.forgot++
	var out []*handle
	for key, e := range f.open {
		if key.log == log {
			out = append(out, f.unlink(e))
		}
	}
	f.mu.Unlock()
	for _, h := range out {
		h.release()
	}
}

func (f *Files) unlink(e *list.Element) *handle {
	o := f.recent.Remove(e).(*openFile)
	delete(f.open, o.key)
	return o.h
}

// Open returns the number of cached open segments.
func (f *Files) Open() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.recent.Len()
}
