// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"syscall"
	"time"

	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
)

// disk is a node's file system and its injected faults.
type disk struct {
	w      *world
	mem    *memfs.FS
	faulty *faultfs.FS
	slow   time.Duration // flushes are slow until then
	hung   time.Duration // no flush returns until then
	stall  *stall        // nil unless some calls stall
}

func newDisk(w *world) *disk {
	d := &disk{w: w, mem: memfs.New(rand.New(rand.NewPCG(w.rng.Uint64(), w.rng.Uint64())))}
	d.faulty = faultfs.Wrap(d.mem)
	return d
}

// lose applies a power cut: unflushed data may be lost.
func (d *disk) lose() {
	d.mem = d.mem.Crash(d.w.rng)
	d.faulty = faultfs.Wrap(d.mem)
}

// errDead is returned by the file system calls of a process that has died.
var errDead = errors.New("the process is dead")

// isShardFile reports whether a file or directory belongs to a shard.
func isShardFile(name string) bool { return strings.Contains(name, "shards/") }

// isPromiseFile reports whether a file or directory is written under the lock of the promise store.
func isPromiseFile(name string) bool { return name == dataDir || strings.Contains(name, "promises") }

// isLocked reports whether a file or directory is written under a lock that other shards take too.
func isLocked(name string) bool {
	return isPromiseFile(name) || strings.Contains(name, "identity") || strings.Contains(name, "unconfirmed") ||
		strings.HasPrefix(name, lostDir)
}

// fail makes the next calls of some kinds fail.
func (d *disk) fail(r *faultfs.Rule) {
	if d.w.plan.replicated() { // a follower that reopens its log loses its unflushed tail
		for _, l := range d.w.ledgers {
			l.mayLoseUnflushed()
		}
	}
	r.Path = func(name string) bool {
		return isShardFile(name) || name == journalFile || (d.w.plan.replicated() && isPromiseFile(name))
	}
	if r.Err == nil {
		r.Err = syscall.EIO
	}
	r.Skip = d.w.rng.IntN(4)
	if r.Max == 0 {
		r.Max = 1 + d.w.rng.IntN(2)
	}
	d.faulty.Add(r)
}

// gate is one process's view of the disk. Calls take time, and the process can die in any of them.
type gate struct {
	*faultfs.FS
	w     *world
	p     *process
	files []vfs.File // closed when the process dies
	armed int        // mutating calls left until the process dies; 0 for never
	how   string     // killAt or powerCutAt

	failedWrites int // failed calls that can make a shard roll its pending batches back
	failedReads  int
}

// noteWrite counts a call that has failed.
func (g *gate) noteWrite(err error) {
	if err != nil {
		g.failedWrites++
	}
}

// enter runs before each call.
func (g *gate) enter(op faultfs.Op, name string) error {
	if g.p.dead {
		return errDead
	}
	g.stall(op, name)
	if !op.Mutates() {
		return nil
	}
	if g.armed > 0 {
		if g.armed--; g.armed == 0 {
			g.w.logf("%s: %s at %s of %s", g.p.node.name, g.how, op, name)
			g.p.node.crash(g.how == powerCutAt)
			return errDead
		}
	}
	if isNoteFile(name) { // closing the log waits for a renewal, which must therefore not sleep
		return nil
	}
	if d := g.duration(op); d > 0 && g.p.atomic == 0 && g.w.tasks.current != nil {
		if g.p.host != nil {
			g.p.wakeSubscriptions() // this step may have queued frames for them
		}
		// A read may rebuild an index, and closing the log waits for that read.
		rebuilds := g.w.tasks.current == g.p.job && strings.Contains(name, segment.IndexSuffix)
		g.p.sleep(d, isLocked(name) || rebuilds)
	}
	return nil
}

// duration draws the duration of a call.
func (g *gate) duration(op faultfs.Op) time.Duration {
	switch op {
	case faultfs.Sync, faultfs.SyncDir:
		d := g.w.between(g.w.plan.flush/4, g.w.plan.flush)
		if g.w.now < g.p.node.disk.slow {
			d += g.w.between(20*time.Millisecond, 400*time.Millisecond)
		}
		return max(d, g.p.node.disk.hung-g.w.now)
	case faultfs.WriteAt, faultfs.Create, faultfs.Remove:
		if g.w.chance(4) {
			return g.w.between(time.Microsecond, g.w.plan.flush/4)
		}
	default:
	}
	return 0
}

// die closes the process's files.
func (g *gate) die() {
	for _, f := range g.files {
		_ = f.Close() // it may already be closed
	}
	g.files = nil
}

func (g *gate) open(op faultfs.Op, name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	if err := g.enter(op, name); err != nil {
		return nil, err
	}
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	g.files = append(g.files, f)
	return &gateFile{f, g, name}, nil
}

func (g *gate) Create(name string) (vfs.File, error) {
	f, err := g.open(faultfs.Create, name, g.FS.Create)
	g.noteWrite(err)
	return f, err
}

func (g *gate) OpenFile(name string) (vfs.File, error) {
	return g.open(faultfs.OpenFile, name, g.FS.OpenFile)
}

func (g *gate) OpenRead(name string) (vfs.File, error) {
	return g.open(faultfs.OpenRead, name, g.FS.OpenRead)
}

func (g *gate) Remove(name string) error {
	if err := g.enter(faultfs.Remove, name); err != nil {
		return err
	}
	return g.FS.Remove(name)
}

func (g *gate) Rename(oldName, newName string) error {
	if err := g.enter(faultfs.Rename, oldName); err != nil {
		return err
	}
	return g.FS.Rename(oldName, newName)
}

func (g *gate) MkdirAll(dir string) error {
	if err := g.enter(faultfs.MkdirAll, dir); err != nil {
		return err
	}
	return g.FS.MkdirAll(dir)
}

func (g *gate) List(dir string) ([]string, error) {
	if err := g.enter(faultfs.List, dir); err != nil {
		return nil, err
	}
	return g.FS.List(dir)
}

func (g *gate) Stat(name string) (vfs.Info, error) {
	if err := g.enter(faultfs.Stat, name); err != nil {
		return vfs.Info{}, err
	}
	return g.FS.Stat(name)
}

func (g *gate) SyncDir(dir string) error {
	if err := g.enter(faultfs.SyncDir, dir); err != nil {
		return err
	}
	return g.FS.SyncDir(dir)
}

func (g *gate) Lock(name string) (io.Closer, error) {
	if err := g.enter(faultfs.Lock, name); err != nil {
		return nil, err
	}
	return g.FS.Lock(name)
}

func (g *gate) Free(dir string) (uint64, error) {
	if err := g.enter(faultfs.Free, dir); err != nil {
		return 0, err
	}
	return g.FS.Free(dir)
}

type gateFile struct {
	vfs.File
	g    *gate
	name string
}

func (f *gateFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.g.enter(faultfs.ReadAt, f.name); err != nil {
		return 0, err
	}
	n, err := f.File.ReadAt(p, off)
	if errors.Is(err, syscall.EIO) {
		f.g.failedReads++
	}
	return n, err
}

func (f *gateFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.g.enter(faultfs.WriteAt, f.name); err != nil {
		return 0, err
	}
	n, err := f.File.WriteAt(p, off)
	f.g.noteWrite(err)
	return n, err
}

func (f *gateFile) Truncate(size int64) error {
	if err := f.g.enter(faultfs.Truncate, f.name); err != nil {
		return err
	}
	return f.File.Truncate(size)
}

func (f *gateFile) Sync() error {
	if err := f.g.enter(faultfs.Sync, f.name); err != nil {
		return err
	}
	err := f.File.Sync()
	f.g.noteWrite(err)
	return err
}

func (f *gateFile) Preallocate(size int64) error {
	if err := f.g.enter(faultfs.Preallocate, f.name); err != nil {
		return err
	}
	err := f.File.Preallocate(size)
	f.g.noteWrite(err)
	return err
}

func (f *gateFile) Close() error {
	if f.g.p.dead {
		return errDead
	}
	f.g.stall(faultfs.Close, f.name)
	return f.File.Close()
}

func (f *gateFile) Size() (int64, error) {
	f.g.stall(faultfs.Size, f.name)
	return f.File.Size()
}
