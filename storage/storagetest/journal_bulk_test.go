// SPDX-License-Identifier: Apache-2.0

package storagetest_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"margay.dev/storage/vfs/faultfs"
)

// Eight logs go from small appends to bulk and back. The power is cut before each change of the disk
// while they change their way of flushing.
func TestBulkIsWrittenOnceAndSmallAppendsShareAgain(t *testing.T) {
	const logs, small, bulk = 8, 300, 30 << 10
	c := &journalCutter{journalRig: newJournalRig(t, logs, 4<<20), rng: rand.New(rand.NewPCG(1, 2))}
	rounds := func(n, size int) (entries uint64) {
		before := c.dir.Journal().Stats().Entries
		for range n {
			for _, s := range c.shards {
				c.must(c.append(s, size))
				c.must(c.flush(s))
			}
		}
		return c.dir.Journal().Stats().Entries - before
	}
	withPowerCuts := func(size int) {
		c.watch()
		rounds(1, size)
		c.fs.Clear()
	}

	if got := rounds(16, small); got != 16*logs {
		t.Fatalf("%d of %d small flushes were shared", got, 16*logs)
	}
	withPowerCuts(bulk) // the segments have entries in the journal, and zeros ahead
	withPowerCuts(small)

	writes := 0
	c.fs.Add(&faultfs.Rule{Hook: func(call faultfs.Call) {
		if call.Op == faultfs.WriteAt && strings.HasSuffix(call.Name, ".seg") {
			writes++
		}
	}})
	if entries := rounds(4, bulk); entries != 0 || writes != 4*logs {
		t.Errorf("%d bulk appends took %d writes of segments and %d entries", 4*logs, writes, entries)
	}
	c.checkPowerCut()

	if got := rounds(2, small); got != 2*logs {
		t.Errorf("after the bulk, %d of %d small flushes were shared", got, 2*logs)
	}
	c.checkPowerCut()
}
