// SPDX-License-Identifier: Apache-2.0

package standby_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/tests/bubble"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/wire/control"
)

// withSingleNode runs a test of a node and its running standby, in virtual time.
func withSingleNode(t *testing.T, test func(p *pair, n singleNode)) {
	t.Helper()
	bubble.Run(t, 1, func(t *testing.T, _ *bubble.Bubble) {
		n := startSingleNode(t)
		p := newPair(t, n.site)
		p.start()
		test(p, n)
	})
}

// wantStopped checks that the standby keeps its records permanently, and reports a reason for stopping.
func (p *pair) wantStopped(reason string) {
	p.t.Helper()
	time.Sleep(3 * keepDeleted)
	p.checkFiles()
	p.drill()
	s := p.state()
	if report := s.Report(time.Now()); !strings.Contains(fmt.Sprint(report.Fault, report.StoppedShards), reason) {
		p.t.Errorf("the report is %+v, want one with %q", report, reason)
	}
	p.resync()
	p.noteCurrent()
	p.drill()
}

func TestStandbyKeepsKeysThatARepairHasDeleted(t *testing.T) {
	for _, away := range []bool{false, true} {
		withSingleNode(t, func(p *pair, n singleNode) {
			log := p.create(control.PresetCache)
			p.write(n.site, log, 40, 1000)
			p.noteCurrent()
			if away {
				p.stop()
			}
			n.repair(log, flipBitIn(func(int) int { return 1 }))
			for range 6 { // until compaction has passed the gap, and the end of the copy
				p.write(n.site, log, 40, 2)
				time.Sleep(5 * time.Second)
			}
			p.start()
			p.wantStopped("a repair has deleted")
		})
	}
}

func TestStandbyKeepsASegmentThatARepairHasGivenUp(t *testing.T) {
	withSingleNode(t, func(p *pair, n singleNode) {
		log := p.create(control.PresetStream)
		p.write(n.site, log, 40, 0)
		p.noteCurrent()
		n.repair(log, removeOldestSegment)
		p.write(n.site, log, 10, 0)
		p.wantStopped("a repair has deleted")
	})
}

// A stored shard may have no gap before the oldest segment, so only the leader's checkpoint shows the loss.
func TestStandbyKeepsASegmentThatIsMissingWithoutAGap(t *testing.T) {
	withSingleNode(t, func(p *pair, n singleNode) {
		log := p.create(control.PresetStream)
		p.write(n.site, log, 40, 0)
		p.noteCurrent()
		n.Stop()
		dir := filepath.Join(n.Dir(), "shards", log.ID, "0")
		aside := filepath.Join(dir, storage.LostName, "repair")
		noError(p.t, os.MkdirAll(aside, 0o700))
		noError(p.t, os.Rename(filepath.Join(dir, segment.Name(0)), filepath.Join(aside, segment.Name(0))))
		n.StartAgain()
		p.write(n.site, log, 10, 0)
		p.wantStopped("it begins at batch")
	})
}

// The other brokers' new copies begin after the gap, so only the log's entries tell them of the repair.
func TestStandbyKeepsWhatANewLeaderNeverHad(t *testing.T) {
	bubble.Run(t, 1, func(t *testing.T, b *bubble.Bubble) {
		c := startThreeBrokers(t, b)
		p := newPair(t, c.site)
		p.start()
		log := p.create(control.PresetCache)
		p.write(c.site, log, 40, 1000)
		p.noteCurrent()
		p.stop()
		c.force("b1", func(n *bubble.Node) { harmAndRepair(t, n.Disk(), n.Dir(), log, removeOldestSegment) })
		for range 6 { // until compaction has passed the checkpoint that shows the loss
			p.write(c.site, log, 40, 2)
			time.Sleep(5 * time.Second)
		}
		c.brokers["b1"].Stop()
		p.start()
		p.wantStopped("a repair has deleted")
	})
}

func TestStandbyKeepsALogThatASnapshotLacks(t *testing.T) {
	withSingleNode(t, func(p *pair, n singleNode) {
		kept := p.create(control.PresetStream)
		p.noteCurrent()
		rollBack := n.snapshot()
		p.write(n.site, p.create(control.PresetStream), 10, 0)
		p.noteCurrent()
		p.stop()
		rollBack()
		for range 10 { // the catalog passes the copy's version
			p.delete(p.create(control.PresetStream))
		}
		p.write(n.site, kept, 1, 0)
		p.start()
		p.wantStopped("has returned to a state before")
	})
}

func TestStandbyErasesALogThatWasDeletedInItsAbsence(t *testing.T) {
	withSingleNode(t, func(p *pair, n singleNode) {
		log := p.create(control.PresetStream)
		p.write(n.site, log, 10, 0)
		p.noteCurrent()
		p.stop()
		p.delete(log)
		time.Sleep(time.Minute)
		n.Restart()
		p.start()
		p.awaitCurrent()
		for _, want := range []int{10, 0} {
			time.Sleep(keepDeleted * 3 / 4)
			if left := p.stored(); len(left) != want {
				t.Errorf("the standby has %v, want %d records", left, want)
			}
		}
	})
}
