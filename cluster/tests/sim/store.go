// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"syscall"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
)

const storeRoot = "tier"

// Kinds of faults of the object store.
const (
	storeDown     = "store away"
	storeFails    = "call in the store fails"
	storePowerCut = "power cut in the store"
)

var errStoreDown = errors.New("the store is unreachable")

// store is the object store that all brokers share: a directory on a machine of its own.
type store struct {
	w         *world
	mem       *memfs.FS
	faulty    *faultfs.FS
	dir       *tier.Dir
	downUntil time.Duration
	changes   int // counts the calls and faults that may have removed an object
}

func newStore(w *world) *store {
	s := &store{w: w}
	s.mount(memfs.New(rand.New(rand.NewPCG(w.seed, 1))))
	if err := errors.Join(s.dir.Create(), tier.Claim(context.Background(), s.dir, tier.Owner{Cluster: clusterID})); err != nil {
		panic(err) // no fault has been injected yet
	}
	return s
}

func (s *store) mount(mem *memfs.FS) {
	s.mem, s.faulty = mem, faultfs.Wrap(mem)
	s.dir = tier.NewDir(s.faulty, storeRoot)
	s.changes++
}

// inject applies a fault if it is one of the store's.
func (s *store) inject(kind string) {
	switch kind {
	case storeDown:
		s.downUntil = s.w.faultEnd(time.Second)
	case storeFails:
		op := oneOf(s.w.rng, faultfs.Create, faultfs.WriteAt, faultfs.Sync, faultfs.Rename, faultfs.SyncDir, faultfs.Remove, faultfs.ReadAt)
		s.faulty.Add(&faultfs.Rule{Ops: []faultfs.Op{op}, Err: syscall.EIO, Skip: s.w.rng.IntN(3), Max: 1 + s.w.rng.IntN(3)})
	case storePowerCut:
		s.mount(s.mem.Crash(s.w.rng))
	}
}

// has reports whether an object exists with the given size.
func (s *store) has(name tier.Name, size int64) bool {
	info, err := s.mem.Stat(storeRoot + "/" + name.String())
	return err == nil && info.Size == size
}

// storeGate is one process's view of the store. The process may die right after it has changed the store.
type storeGate struct {
	*store
	p *process
}

func (g storeGate) String() string { return g.dir.String() }

func (g storeGate) enter() error {
	switch {
	case g.p.dead:
		return errDead
	case g.w.now < g.downUntil:
		return errStoreDown
	}
	return nil
}

// leave may end the process, at once or within its next calls of the disk. After an upload, those append
// and flush the row and the local start, and then delete the segment.
func (g storeGate) leave(what string) error {
	w, p := g.w, g.p
	if !w.plan.tiering.aimed || w.calm || p.dead || p.gate.armed > 0 || !w.chance(6) {
		return nil
	}
	w.faults["end after "+what]++
	switch w.rng.IntN(4) {
	case 0:
		return errStoreDown // only the response is lost
	case 1:
		w.logf("%s dies after %s", p.node.name, what)
		p.node.crash(w.chance(2))
		return errDead
	}
	p.gate.how, p.gate.armed = oneOf(w.rng, killAt, powerCutAt), 1+w.rng.IntN(12)
	return nil
}

func (g storeGate) Put(ctx context.Context, name string, body io.Reader, size int64, sum tier.MD5) error {
	if err := g.enter(); err != nil {
		return err
	}
	if err := g.dir.Put(ctx, name, body, size, sum); err != nil {
		return err
	}
	g.w.debugf("%s stores %s", g.p.node.name, name)
	g.w.replication["uploads"]++
	if part, ok := tier.ParsePart(name); ok {
		g.w.replication["parts"]++
		g.p.noteUpload(name, part.Name)
	} else if object, ok := tier.ParseName(name); ok {
		g.p.noteUpload(name, object)
	}
	return g.leave("an upload")
}

func (g storeGate) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if err := g.enter(); err != nil {
		return nil, err
	}
	if name != tier.OwnerName {
		g.w.replication["remote reads"]++
	}
	return g.dir.Get(ctx, name, offset, length)
}

func (g storeGate) List(ctx context.Context, prefix string) ([]tier.Object, error) {
	if err := g.enter(); err != nil {
		return nil, err
	}
	return g.dir.List(ctx, prefix)
}

func (g storeGate) Delete(ctx context.Context, name string) error {
	if err := g.enter(); err != nil {
		return err
	}
	g.w.debugf("%s deletes %s", g.p.node.name, name)
	if object, ok := tier.ParseName(name); ok {
		g.w.noteDeletion(object)
	}
	g.changes++
	if err := g.dir.Delete(ctx, name); err != nil {
		return err
	}
	return g.leave("a deletion")
}
