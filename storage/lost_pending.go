// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"margay.dev/storage/internal/lostcopy"
	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
	"margay.dev/wire/wait"
)

// This file keeps the copies that are too large for lost/, and deletes them as they are rebuilt.
// Package lostcopy has the rules.

// PendingSuffix ends the name of a copy in [LostName] whose segments are deleted once the shard's new
// copy has committed the same batches. What it does not have stays until an operator deletes it.
const PendingSuffix = ".pending"

func isPending(entry string) bool { return strings.HasSuffix(entry, PendingSuffix) }

// pendingCopy is what has been read of a pending entry.
type pendingCopy struct {
	lostcopy.Copy
	reported bool
}

// SetAsideForRebuild is like [Dir.SetAside], but never fails at the limit. If the copy would take
// lost/ to half of its limit, its entry gets [PendingSuffix]. The caller must then call
// [Dir.PrunePending] from time to time.
func (d *Dir) SetAsideForRebuild(id batch.LogID, shard uint32, generation uint64) error {
	u, err := d.Lost()
	size, sizeErr := d.treeSize(d.ShardDir(id, shard))
	if err = errors.Join(err, sizeErr); err != nil {
		return fmt.Errorf("set aside shard %d of log %s: %w", shard, id, err)
	}
	if u.Copies+max(size, minLostCharge) < u.Limit/2 {
		if err := d.SetAside(id, shard, generation); !errors.Is(err, ErrLostFull) { // other copies came first
			return err
		}
	}
	defer wait.Signal(d.lost.pendingAdded)
	return d.setAside(id, shard, generation, PendingSuffix)
}

// PendingAdded receives a value when a pending entry has been added.
func (d *Dir) PendingAdded() <-chan struct{} { return d.lost.pendingAdded }

// PendingCopies returns the pending entries of lost/, by shard.
func (d *Dir) PendingCopies() (map[ShardRef][]string, error) {
	names, err := d.fs.List(path.Join(d.path, LostName))
	if err != nil && !errors.Is(err, ErrNotExist) {
		return nil, fmt.Errorf("list %s: %w", LostName, err)
	}
	entries := map[ShardRef][]string{}
	for _, name := range names {
		if ref, ok := pendingShard(name); ok {
			entries[ref] = append(entries[ref], name)
		}
	}
	d.lost.pruning.Lock()
	defer d.lost.pruning.Unlock()
	maps.DeleteFunc(d.lost.pending, func(name string, _ *pendingCopy) bool {
		_, exists := slices.BinarySearch(names, name)
		return !exists
	})
	return entries, nil
}

// pendingShard parses the name LOG-SHARD-GENERATION.pending.
func pendingShard(entry string) (ShardRef, bool) {
	fields := strings.Split(entry, "-")
	if !isPending(entry) || len(fields) < 3 {
		return ShardRef{}, false
	}
	id, err := batch.ParseLogID(strings.Join(fields[:len(fields)-2], "-"))
	shard, shardErr := strconv.ParseUint(fields[len(fields)-2], 10, 32)
	return ShardRef{Log: id, Shard: uint32(shard)}, err == nil && shardErr == nil
}

// Rebuilt is a shard's new copy, and what is known about it.
type Rebuilt struct {
	Log *Disk
	// Committed is a length that a majority and this copy have flushed.
	Committed uint64
	// CompleteSince is a generation from which on the shard's history has lost no committed batch. It
	// must be zero if that is unknown, and until this copy is a member of an adopted replica set.
	CompleteSince uint64
}

// PrunePending deletes the segments of a pending entry that the shard's new copy makes redundant, and
// the entry once it has none. It returns the number of deleted segments.
func (d *Dir) PrunePending(entry string, r Rebuilt) (deleted int, err error) {
	d.lost.pruning.Lock()
	defer d.lost.pruning.Unlock()
	if deleted, err = d.prune(entry, r); err != nil {
		delete(d.lost.pending, entry) // an operator may have changed it
		return deleted, fmt.Errorf("prune %s/%s: %w", LostName, entry, err)
	}
	return deleted, nil
}

func (d *Dir) prune(entry string, r Rebuilt) (deleted int, err error) {
	old := &Disk{o: Options{FS: d.fs, Dir: path.Join(d.path, LostName, entry), ID: r.Log.o.ID, Shard: r.Log.o.Shard}}
	c, err := d.readPending(entry, old)
	if err != nil {
		return 0, err
	}
	redundant, err := c.TakeRedundant(r.history())
	for _, base := range redundant {
		if err := removeFile(d.fs, old.path(segment.Name(base))); err != nil {
			return deleted, err
		}
		deleted++
	}
	switch {
	case err != nil:
		return deleted, err
	case len(c.Segments) > 0:
		if c.Differs() && !c.reported {
			c.reported = true
			r.Log.log.Warn("the earlier copy has batches that the shard's log lacks; their segments stay", "shard", r.Log.o.Shard, "dir", old.o.Dir)
		}
		return deleted, nil
	}
	if _, err := d.fs.Stat(old.path(LostName)); err == nil { // the originals of a repair
		return deleted, nil
	}
	delete(d.lost.pending, entry)
	return deleted, d.removeTree(old.o.Dir)
}

func (r Rebuilt) history() lostcopy.History {
	h := lostcopy.History{Start: r.Log.State().StartSequence, Committed: r.Committed, CompleteSince: r.CompleteSince}
	for _, g := range r.Log.Gaps() {
		h.Gaps = append(h.Gaps, lostcopy.Span{From: g.FromSequence, To: g.ToSequence})
	}
	h.At = func(sequence uint64) (lostcopy.Batch, error) {
		b, err := r.Log.Read(sequence, sequence+1, 1)
		if err == nil && len(b) == 0 {
			err = ErrOutOfRange
		}
		if err != nil {
			return lostcopy.Batch{}, err
		}
		return lostcopy.Identify(b), nil
	}
	return h
}

// readPending describes the segments of a pending entry. It reads them only once.
func (d *Dir) readPending(entry string, old *Disk) (*pendingCopy, error) {
	if c := d.lost.pending[entry]; c != nil {
		return c, nil
	}
	names, err := d.fs.List(old.o.Dir)
	if err != nil {
		return nil, err
	}
	var bases []uint64
	for _, name := range names {
		if base, suffix, ok := segment.ParseName(name); ok && suffix == segment.Suffix {
			bases = append(bases, base)
		}
	}
	c := &pendingCopy{}
	for i, base := range bases {
		s, err := old.describeSegment(base, bases[i+1:])
		if err != nil { // the disk may be failing, which must not keep the other segments
			s = lostcopy.Segment{Base: base}
		}
		c.Add(s)
	}
	if d.lost.pending == nil {
		d.lost.pending = map[string]*pendingCopy{}
	}
	d.lost.pending[entry] = c
	return c, nil
}

// describeSegment finds a batch that determines all of a segment's. The next segment's first batch
// does, which saves reading this one.
func (l *Disk) describeSegment(base uint64, later []uint64) (lostcopy.Segment, error) {
	s := lostcopy.Segment{Base: base}
	f, err := l.o.FS.OpenRead(l.path(segment.Name(base)))
	if err != nil {
		return s, err
	}
	defer func() { _ = f.Close() }() // nothing is written through it
	size, err := f.Size()
	if err != nil || !l.mayOwn(f, size, base) {
		return s, err
	}
	if len(later) > 0 {
		if next, err := l.readFile(later[0], later[0], segment.HeaderSize, 1); err == nil {
			s.Anchor = lostcopy.Identify(next[0])
			s.Readable = true
			return s, nil
		}
	}
	note := func(b batch.Batch, _ int64) error {
		s.Anchor = lostcopy.Identify(b)
		s.Readable = true
		return nil
	}
	scan, err := segment.Read(f, size, segment.Options{Base: base, Visit: note, Beyond: note})
	if scan.Damage != nil && errors.Is(scan.Damage.Err, segment.ErrNewer) {
		s.Readable = false
	}
	s.Empty = !s.Readable && scan.Damage == nil
	return s, err
}
