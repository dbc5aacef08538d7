// SPDX-License-Identifier: Apache-2.0

// Package filepool lets a node keep more segments open than it has file descriptors for. At the
// limit, an idle segment is *parked*: it is flushed and closed, and its next use opens it again.
//
// Two rules keep that invisible to a log:
//
//  1. A file is flushed before it is parked. The kernel may forget the failed write-back of a file
//     that is closed, and a later flush would then report success.
//  2. A file is *pinned* before its name is removed or moved: it is opened, and never parked again.
//     The name could otherwise lead to another file. All such changes must go through the pool.
package filepool

import (
	"container/list"
	"log/slog"
	"path"
	"slices"
	"strings"
	"sync"

	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
)

// Pool is a file system whose writable segments share a limited number of descriptors.
type Pool struct {
	vfs.FS
	logger *slog.Logger
	warned sync.Once

	// mu is never held during I/O, and is taken after a file's lock.
	mu      sync.Mutex
	changed sync.Cond          // signals that used has fallen, or that open has grown
	limit   int                // the most descriptors that may be in use; 0 for no limit
	used    int                // descriptors of the files in open, and of those being opened
	open    list.List          // the files that can be parked, the next candidate first
	named   map[string][]*file // the files that are not closed, by name
	moving  []string           // the names in calls of Remove and Rename that are in flight
}

// New returns a pool without a limit.
func New(fs vfs.FS, logger *slog.Logger) *Pool {
	p := &Pool{FS: fs, logger: logger, named: map[string][]*file{}}
	p.changed.L = &p.mu
	return p
}

// SetLimit sets the number of descriptors. Zero means no limit. Pinned files do not count.
func (p *Pool) SetLimit(descriptors int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.limit = descriptors
}

// DescriptorLimit returns the limit, for the broker's metrics.
func (p *Pool) DescriptorLimit() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.limit
}

// Create implements [vfs.FS].
func (p *Pool) Create(name string) (vfs.File, error) { return p.add(name, p.FS.Create) }

// OpenFile implements [vfs.FS].
func (p *Pool) OpenFile(name string) (vfs.File, error) { return p.add(name, p.FS.OpenFile) }

func (p *Pool) add(name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	if path.Ext(name) != segment.Suffix {
		return open(name)
	}
	f := &file{pool: p, name: path.Clean(name)}
	f.mu.Lock()
	defer f.mu.Unlock()
	// Registering first lets a concurrent Rename find the file.
	if !p.register(f) {
		return open(name)
	}
	if err := f.open(open); err != nil {
		f.closed = true
		p.unregister(f)
		return nil, err
	}
	return f, nil
}

// register adds f to named. It returns false if f's name is being removed or moved.
func (p *Pool) register(f *file) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range p.moving {
		if within(f.name, name) {
			return false
		}
	}
	p.named[f.name] = append(p.named[f.name], f)
	return true
}

func (p *Pool) unregister(f *file) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.named[f.name] = slices.DeleteFunc(p.named[f.name], func(other *file) bool { return other == f })
	if len(p.named[f.name]) == 0 {
		delete(p.named, f.name)
	}
	// If f is about to be parked, the caller of take has its descriptor already.
	if f.element != nil {
		p.open.Remove(f.element)
		f.element = nil
		p.used--
		p.changed.Signal()
	}
}

// Remove implements [vfs.FS].
func (p *Pool) Remove(name string) error {
	return p.move(name, false, func() error { return p.FS.Remove(name) })
}

// Rename implements [vfs.FS].
func (p *Pool) Rename(oldName, newName string) error {
	return p.move(oldName, true, func() error {
		return p.move(newName, false, func() error { return p.FS.Rename(oldName, newName) })
	})
}

// move pins the files with the name, and those below it if tree is set. It then calls change.
func (p *Pool) move(name string, tree bool, change func() error) error {
	name = path.Clean(name)
	affected := p.beginMove(name, tree)
	defer p.endMove(name)
	for _, f := range affected {
		if err := f.pin(); err != nil {
			return err
		}
	}
	return change()
}

func (p *Pool) beginMove(name string, tree bool) (affected []*file) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.moving = append(p.moving, name)
	if !tree {
		return slices.Clone(p.named[name])
	}
	for other, files := range p.named {
		if within(other, name) {
			affected = append(affected, files...)
		}
	}
	return affected
}

func (p *Pool) endMove(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.moving, name)
	p.moving = slices.Delete(p.moving, i, i+1)
}

// within reports whether name is root, or is below it.
func within(name, root string) bool {
	rest, found := strings.CutPrefix(name, root)
	return found && (rest == "" || rest[0] == '/')
}

// take obtains a descriptor, which the caller must pass to put. If it returns a file, the
// descriptor is that file's, and the caller must park it first. It waits only for other openings.
func (p *Pool) take() *file {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.limit > 0 && p.used >= p.limit {
		if p.open.Len() > 0 {
			return p.takeIdle()
		}
		p.changed.Wait()
	}
	p.used++
	return nil
}

// takeIdle removes a file from open. It prefers one that was not used since it was last considered.
func (p *Pool) takeIdle() *file {
	for range p.open.Len() {
		first := p.open.Front()
		if used := first.Value.(*file).used.Swap(false); !used {
			break
		}
		p.open.MoveToBack(first)
	}
	f := p.open.Remove(p.open.Front()).(*file)
	f.element = nil
	return f
}

// put records that f holds a descriptor from take. If f is nil, the descriptor is free again.
func (p *Pool) put(f *file) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f == nil {
		p.used--
	} else {
		f.element = p.open.PushBack(f)
	}
	p.changed.Signal()
}

func (p *Pool) warn() {
	p.logger.Warn("shards now share file descriptors, which slows down writes; raise the limit with ulimit -n")
}
