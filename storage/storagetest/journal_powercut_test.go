// SPDX-License-Identifier: Apache-2.0

package storagetest_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/storagetest"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
)

// TestJournalPowerCut runs random operations on three logs that share a small journal, and cuts the
// power before every change of the disk. No acknowledged batch may be lost, and no truncated one may
// return. With even seeds, writes and flushes fail too. With half of each kind, the logs hold their tails.
// With a third of the seeds, flushes follow each other too closely for a flush note.
func TestJournalPowerCut(t *testing.T) {
	first, last := uint64(1), uint64(16)
	if *powerSeed != 0 {
		first, last = *powerSeed, *powerSeed
	} else if *powerSeeds != 0 {
		last = *powerSeeds
	} else if testing.Short() {
		last = 4
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := &journalCutter{journalRig: newJournalRig(t, 3, 16<<10), rng: rand.New(rand.NewPCG(seed, 2))}
			c.holds = seed%4 >= 2
			if seed%3 == 0 {
				c.stopClocks()
			}
			c.watch()
			for range 100 {
				c.step(seed%2 == 0)
			}
			if c.shared += c.dir.Journal().Stats().Entries; c.shared == 0 {
				t.Error("no flush used the journal")
			}
			t.Logf("%d power cuts, %d entries; replay with -power.seed=%d", c.cuts, c.shared, seed)
		})
	}
}

type journalCutter struct {
	*journalRig
	rng    *rand.Rand
	doing  string
	cuts   int
	shared uint64 // entries of earlier runs
}

// stoppedClock makes a log skip every flush note that it may.
type stoppedClock struct{}

func (stoppedClock) Now() time.Time { return time.Unix(1, 0) }

func (c *journalCutter) stopClocks() {
	for _, s := range c.shards {
		s.clock = stoppedClock{}
		c.must(c.reopen(s))
	}
}

// idle does what the logs ask for, and checks that their flush notes then cover every flushed batch.
func (c *journalCutter) idle() {
	c.doing = "a pause"
	catchUp := func() {
		for _, s := range c.shards {
			if !s.log.FlushNoteDue().IsZero() {
				s.log.CatchUpFlushNote()
			}
		}
	}
	catchUp()
	c.dir.Journal().WriteBack()
	catchUp()
	for _, s := range c.shards {
		note, err := storage.ReadFlushNote(c.mem, c.dir.Marker(s.id, 0))
		c.must(err)
		if flushed := s.log.State().Flushed; note.Length != flushed || !s.log.FlushNoteDue().IsZero() {
			c.t.Fatalf("an idle log has flushed %d batches and noted %d; its next note is due at %v", flushed, note.Length, s.log.FlushNoteDue())
		}
	}
}

func beforeEachChange(f func()) *faultfs.Rule {
	return &faultfs.Rule{Hook: func(call faultfs.Call) {
		if call.Op.Mutates() && call.Op != faultfs.Preallocate {
			f()
		}
	}}
}

// watch removes all faults, and cuts the power before each change.
func (c *journalCutter) watch() {
	c.fs.Clear()
	c.fs.Add(beforeEachChange(c.cut))
}

func (c *journalCutter) cut() {
	c.check(c.mem.Crash(nil))
	left := c.mem.Crash(c.rng)
	if c.cuts%100 == 1 { // the power fails again at each step of the recovery
		again := left.Crash(nil)
		c.must(c.recoverFrom(faultfs.Wrap(again, beforeEachChange(func() { c.check(again.Crash(c.rng)) }))))
	}
	c.check(left)
}

func (c *journalCutter) check(left *memfs.FS) {
	c.cuts++
	if err := c.recoverFrom(left); err != nil {
		c.t.Fatalf("cut %d, during %s: %v", c.cuts, c.doing, err)
	}
}

func (c *journalCutter) step(faults bool) {
	s := c.shards[c.rng.IntN(len(c.shards))]
	faulty := faults && c.rng.IntN(5) == 0
	c.doing = "a restart"
	switch c.rng.IntN(40) {
	case 0:
		c.shared += c.dir.Journal().Stats().Entries
		c.stop()
		c.restart()
	case 1:
		c.killAndRestart(s, faults)
	case 2:
		c.replace(s)
	case 3, 4, 5:
		c.idle()
	default:
		if faulty {
			op := []faultfs.Op{faultfs.Sync, faultfs.Sync, faultfs.WriteAt}[c.rng.IntN(3)]
			c.failOn(op, []string{storage.JournalName, ".seg", ""}[c.rng.IntN(3)], 1+c.rng.IntN(3))
		}
		if err := c.change(s); err != nil && !faulty {
			c.t.Fatalf("%s: %v", c.doing, err)
		}
	}
	c.watch()
	c.cut()
	for _, s := range c.shards {
		if s.log.State().Poisoned {
			c.doing = "an opening after a failed flush"
			c.must(c.reopen(s))
		}
	}
}

func (c *journalCutter) change(s *rigShard) error {
	state := s.log.State()
	switch n := c.rng.IntN(20); {
	case n < 12:
		c.doing = "a shared flush"
		return c.publishAll()
	case n < 14:
		c.doing = "a truncation"
		return c.truncate(s, state.Length-c.rng.Uint64N(min(state.Length-s.start, 5)))
	case n == 14:
		c.doing = "a roll"
		return c.roll(s)
	case n == 15:
		c.doing = "retention"
		if err := c.roll(s); err != nil {
			return err
		}
		s.start = state.Length
		_, err := s.log.DropBefore(s.start)
		return err
	case n == 16:
		c.doing = "a flush of one segment"
		_, err := s.log.Flush()
		return err
	case n == 17:
		c.doing = "a reopening"
		if c.reopen(s) != nil {
			c.watch()
			c.must(c.reopen(s))
		}
	case n == 18:
		c.doing = "an erasure"
		return c.dir.Journal().Erase()
	default:
		c.doing = "a write-back"
		c.dir.Journal().WriteBack()
	}
	return nil
}

// publishAll appends to some logs, and flushes most of them with one frame.
func (c *journalCutter) publishAll() (err error) {
	for _, s := range c.shards {
		for n := c.rng.IntN(3); n > 0 && err == nil; n-- {
			err = c.append(s, []int{10, 10, 300, 300, 300, 3000}[c.rng.IntN(6)])
		}
		if c.rng.IntN(5) > 0 {
			c.joined = append(c.joined, func() {
				if flushErr := c.flush(s); flushErr != nil {
					err = flushErr
				}
			})
		}
	}
	if c.rng.IntN(3) == 0 {
		c.joined = nil
		c.flushAll()
	}
	for len(c.joined) > 0 {
		c.Yield()
	}
	return err
}

// killAndRestart restarts without closing anything. With faults, the replay fails for one shard, so
// the journal stays in use.
func (c *journalCutter) killAndRestart(s *rigShard, faults bool) {
	c.shared += c.dir.Journal().Stats().Entries
	if faults {
		c.failOn(faultfs.Sync, s.id.String(), 0)
	}
	c.mem.DropLocks()
	c.openDir()
	c.watch()
	for _, s := range c.shards {
		c.must(c.open(s, s.options(c.dir)))
	}
}

// replace takes a shard's files away, and begins another history with the same file names.
func (c *journalCutter) replace(s *rigShard) {
	c.doing = "a removal"
	c.must(s.log.Close())
	s.acked = 0
	switch c.rng.IntN(3) {
	case 0:
		c.must(c.dir.RemoveShard(s.id, 0))
	case 1:
		c.must(c.dir.SetAside(s.id, 0, s.w.Generation))
	default:
		all := c.shards
		c.shards = slices.DeleteFunc(slices.Clone(all), func(x *rigShard) bool { return x == s }) // a deleted log is never opened
		c.must(c.dir.RemoveLog(s.id))
		c.shards = all
	}
	w := storagetest.NewWriter()
	w.Generation = s.w.Generation + 1
	*s = rigShard{id: s.id, w: w, clock: s.clock}
	c.create(s)
}
