// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/shardcopy"
)

const (
	// A commit begins busyInterval after the previous one if a shard has changed or the catalog was
	// polled, and otherwise idleInterval after it.
	busyInterval = 50 * time.Millisecond
	idleInterval = 500 * time.Millisecond
	// flushers is the number of concurrent flushes. A file system combines them.
	flushers = 32
	// ledgerSlack is how much the ledger may grow beyond twice its first entry.
	ledgerSlack = 256 << 10
	// maxUnindexed bounds the sealed segments that wait for their index.
	maxUnindexed = 4096
)

// commits is the state of steps 5 and 6 of a [follower]. At most one commit is in flight.
type commits struct {
	dirty     map[*shard]bool
	unflushed map[string]bool
	inFlight  *entry
	began     time.Time
	done      chan error
	capacity  int // bytes that may be appended before the ledger is rewritten
	unindexed chan sealedSegment
}

type sealedSegment struct {
	dir  string
	base uint64
}

func newCommits() commits {
	return commits{
		dirty: map[*shard]bool{}, unflushed: map[string]bool{},
		done: make(chan error, 1), unindexed: make(chan sealedSegment, maxUnindexed),
	}
}

func (f *follower) changed(s *shard) { f.commits.dirty[s] = true }

func (f *follower) commitIfDue() {
	if len(f.commits.dirty) > 0 {
		f.commitAfter(busyInterval)
	} else {
		f.commitAfter(idleInterval)
	}
}

// commitAfter begins a commit, unless the previous one is in flight or began within the interval.
func (f *follower) commitAfter(interval time.Duration) {
	c := &f.commits
	if c.inFlight == nil && time.Since(c.began) >= interval {
		write := f.beginCommit()
		f.workers.Go(func() { c.done <- write() })
	}
}

// beginCommit takes the changes, and returns the function that makes them durable.
func (f *follower) beginCommit() (write func() error) {
	c := &f.commits
	c.began = time.Now()
	c.inFlight = &entry{
		Time: c.began.UnixMicro(), CatalogAsOf: f.catalogAsOf, Links: map[uint64]int64{}, Running: true, Problem: f.unreachable,
		Verified: f.verified, Name: cmp.Or(f.Name, f.ledger.Name), Full: len(f.space.starved) > 0,
		KeepDeleted: f.KeepDeleted.Microseconds(),
	}
	for id, l := range f.links {
		c.inFlight.Links[id] = l.asOf
	}
	for s := range c.dirty {
		c.inFlight.Shards = append(c.inFlight.Shards, s.record())
		changes := s.writer.TakeChanges()
		for _, name := range changes.Unflushed {
			c.unflushed[name] = true
		}
		for _, base := range changes.Sealed {
			select {
			case c.unindexed <- sealedSegment{f.root.shard(s.ref), base}:
			default: // the promoted node builds the indexes that are missing
			}
		}
	}
	line, unflushed := c.inFlight.line(), c.unflushed
	c.capacity -= len(line)
	c.dirty, c.unflushed = map[*shard]bool{}, map[string]bool{}
	return func() error { return f.root.commit(unflushed, line) }
}

// commit flushes files, and then appends the line that depends on them to the ledger.
func (r root) commit(unflushed map[string]bool, line []byte) error {
	var g errgroup.Group
	g.SetLimit(flushers)
	for name := range unflushed {
		g.Go(func() error { return disk.Flush(r.fsys, name) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return disk.Append(r.fsys, r.own(ledgerName), line)
}

// endCommit applies the commit in flight to the ledger in memory, unless it has failed.
func (f *follower) endCommit(result error) error {
	if result == nil {
		f.ledger.apply(*f.commits.inFlight)
	}
	f.commits.inFlight = nil
	return result
}

func (f *follower) onCommit(result error) error {
	committed := f.commits.inFlight.Shards
	if err := f.endCommit(result); err != nil {
		return err
	}
	for _, r := range committed {
		s := f.shards[r.ref()]
		// A crash needs the ledger's ranges, and the next commit may need the shard's.
		keep := []shardcopy.Range{r.Complete, r.written(), s.complete.files}
		for _, p := range s.waiting {
			keep = append(keep, p.files)
		}
		if err := errors.Join(s.writer.RemoveOthers(keep...), f.sweep(s, r.Start)); err != nil {
			return err
		}
	}
	if f.commits.capacity < 0 {
		if err := f.rewriteLedger(); err != nil {
			return err
		}
	}
	return f.tidy()
}

// rewriteLedger replaces the file by one entry. No commit may be in flight.
func (f *follower) rewriteLedger() error {
	text := f.ledger.snapshot()
	f.commits.capacity = len(text) + ledgerSlack
	return vfs.WriteFile(f.root.fsys, f.root.own(ledgerName), text)
}

// lastCommit ends a run whose workers have stopped, and returns its error.
func (f *follower) lastCommit(failure error) error {
	if f.commits.inFlight != nil {
		failure = cmp.Or(failure, f.endCommit(<-f.commits.done))
	}
	// After a failed write or flush, a second flush could succeed without the lost bytes.
	if failure == nil {
		write := f.beginCommit()
		failure = f.endCommit(write())
	}
	f.ledger.unlink()
	f.ledger.Running = false
	if failure != nil {
		f.ledger.Problem = failure.Error()
	}
	return cmp.Or(failure, f.rewriteLedger())
}

func (f *follower) writeIndexes(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case s := <-f.commits.unindexed:
			if err := shardcopy.WriteIndex(f.root.fsys, s.dir, s.base); err != nil && !errors.Is(err, fs.ErrNotExist) {
				f.Logger.Warn("cannot index a segment", "error", err)
			}
		}
	}
}
