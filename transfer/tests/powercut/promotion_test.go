// SPDX-License-Identifier: Apache-2.0

package powercut

import (
	"errors"
	"fmt"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/promote"
	"margay.dev/transfer/shardcopy"
	"margay.dev/transfer/standby"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// untidyStandby returns a disk that gives a promotion all its kinds of work: a deleted log, a Kafka offset
// beyond its partition, a copy that waits for objects, and batches that the ledger lacks. A promotion may
// delete only those batches, so kept has all others.
func untidyStandby(t *testing.T) (_ *memfs.FS, kept map[piece]bool, _ *primary) {
	p := startPrimary(t, withKafka)
	defer p.Stop()
	p.write(2, stream, doomed)
	const aging = "aging" // evicts a segment while the next is open, so the two copies share that one
	p.create(control.PresetStream, aging, control.LogSpec{
		Tiered: new(true), SegmentBytes: new(int64(segmentBytes)), LocalMaxAge: new(control.Duration(upkeepTime)),
	})
	p.commitOffset(1000)
	d := memfs.New(nil)
	faults := faultfs.Wrap(d)
	stop := p.follow(faults, time.Hour)
	awaitState(t, d, "the first copy", current())
	p.delete(doomed)
	time.Sleep(upkeepTime)
	awaitState(t, d, "the deletion", current())

	inStore := func(name string) bool { return strings.Contains(name, "/tier/") }
	faults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Create}, Path: inStore, Err: errors.New("the store is down")})
	p.write(4, aging)
	await.True(t, "the eviction of a segment whose object the standby lacks", func() bool {
		caughtUp := current()
		time.Sleep(time.Second)
		s, err := standby.Read(d, standbyDir)
		must(t, err)
		return !caughtUp(&s)
	})
	p.write(3, aging)
	time.Sleep(time.Second)
	kept = piecesOf(d, standbyDir)
	release := make(chan struct{})
	isLedger := func(name string) bool { return name == ledgerFile }
	faults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Path: isLedger, Hook: func(faultfs.Call) { <-release }})
	time.Sleep(time.Second)
	p.write(4, stream)
	time.Sleep(time.Second)
	killed := d.Clone()
	close(release)
	must(t, stop())
	return flushAll(t, killed), kept, p
}

// promoted is the result of a promotion without a fault.
type promoted struct {
	t      *testing.T
	report *promote.Report
	node   string
	kept   map[piece]bool
}

func promoteOnce(t *testing.T, d *memfs.FS) *promoted {
	t.Helper()
	report, err := promote.Run(t.Context(), importer{faultfs.Wrap(d), t}, standbyDir, promote.Options{})
	must(t, err)
	want := &promoted{t: t, report: report}
	want.node, err = describeNode(d, standbyDir)
	must(t, err)
	return want
}

// repeat promotes a directory again, and compares the report.
func (want *promoted) repeat(fsys vfs.FS) error {
	time.Sleep(time.Millisecond) // each run names its directory in lost/ after the time
	r, err := promote.Run(want.t.Context(), fsys, standbyDir, promote.Options{})
	if err != nil {
		return fmt.Errorf("repeat the promotion: %w", err)
	}
	if !reflect.DeepEqual(r.Shards, want.report.Shards) || !reflect.DeepEqual(r.Findings, want.report.Findings) {
		return fmt.Errorf("the report is %+v, want %+v", r, want.report)
	}
	return nil
}

// finished is the promise of a promotion that has succeeded.
func (want *promoted) finished(left *memfs.FS) error {
	if disk.Exists(left, path.Join(standbyDir, "standby")) || !disk.Exists(left, path.Join(standbyDir, promote.ReportName)) {
		return errors.New("the standby's own files exist, or the report does not")
	}
	return errors.Join(checkNode(left, standbyDir, want.node), checkKept(left, standbyDir, want.kept))
}

// repeatable is the promise of a promotion that has begun.
func (want *promoted) repeatable(left *memfs.FS) error {
	if err := checkNode(left.Clone(), standbyDir, want.node); err != nil && !errors.Is(err, errNoNode) {
		return err
	}
	if err := want.repeat(importer{faultfs.Wrap(left), want.t}); err != nil {
		return err
	}
	return want.finished(left.Crash(nil))
}

func TestPromotionCanBeRepeated(t *testing.T) { inVirtualTime(t, testPromotionCanBeRepeated) }

func testPromotionCanBeRepeated(t *testing.T) {
	d, kept, p := untidyStandby(t)
	undisturbed := d.Clone()
	want := promoteOnce(t, undisturbed)
	want.kept = kept
	logs := map[string]bool{}
	for name := range dataOf(undisturbed, path.Join(standbyDir, "lost")) {
		if strings.Contains(name, "/shards/") {
			logs[path.Base(path.Dir(path.Dir(name)))] = true
		}
	}
	if len(want.report.Offsets) != 1 || len(logs) != 2 {
		t.Fatalf("the promotion has moved the offsets %v and set aside %v; want one offset and two shards", want.report.Offsets, logs)
	}
	m := newMachine(t, d, func(left *memfs.FS) error { return errors.Join(p.checkResumable(left.Clone()), want.repeatable(left)) })
	must(t, want.repeat(m))
	m.promise(want.finished)

	checkCuts(t, "a promotion", m.cuts)
	for _, c := range sample(beforeFlushes(m.cuts)) {
		again := c.restart(t)
		must(t, want.repeat(again))
		again.promise(want.finished)
		checkCuts(t, "a promotion after a kill "+c.String(), again.cuts[len(again.cuts)-1:])
	}
	// These kills leave a file that is visible but not durable, and on which the next run bases deletions.
	for _, c := range beforeFlushes(m.cuts) {
		again := c.restart(t)
		switch {
		case disk.Exists(c.disk, path.Join(standbyDir, "identity.json")):
			must(t, want.repeat(again))
		case c.before.Name == path.Dir(ledgerFile):
			again.promised = new(promise(p.checkResumable))
			must(t, p.startAndStop(again))
		}
		checkCuts(t, "a second run after a kill "+c.String(), again.afterDeletions())
	}
}

// checkResumable starts the standby again, as an operator may until the report exists. Each shard must then
// have all batches from its oldest segment on.
func (p *primary) checkResumable(left *memfs.FS) error {
	if disk.Exists(left, path.Join(standbyDir, promote.ReportName)) {
		return nil
	}
	err := p.startAndStop(left)
	for dir := range newestSegments(left, standbyDir) {
		dir = path.Join(standbyDir, dir)
		files, failure := shardcopy.Scan(left, dir)
		err = errors.Join(err, failure, shardcopy.CheckSealed(left, dir, files))
	}
	return err
}

func TestDrillLeavesTheStandbyAlone(t *testing.T) { inVirtualTime(t, testDrillLeavesTheStandbyAlone) }

func testDrillLeavesTheStandbyAlone(t *testing.T) {
	const drillDir = "/drills/monday"
	p := startPrimary(t)
	p.write(7, stream, tiered)
	time.Sleep(upkeepTime)
	d := p.copyOnce()
	flushAll(t, d) // the indexes
	shown, err := standby.Read(d, standbyDir)
	must(t, err)
	source, want := fingerprint(d, standbyDir), promoteOnce(t, d.Clone())
	check := func(left *memfs.FS) error {
		if fingerprint(left, standbyDir) != source {
			return errors.New("the standby has changed")
		}
		return checkNode(left, drillDir, want.node)
	}
	m := newMachine(t, d, func(left *memfs.FS) error {
		err := check(left)
		if errors.Is(err, errNoNode) { // but it may be a standby, which an operator can promote
			err = checkCopy(left, drillDir, &shown, false)
		}
		if errors.Is(err, standby.ErrNotStandby) {
			return nil
		}
		return err
	})
	_, err = promote.Drill(t.Context(), m, standbyDir, drillDir, promote.Options{})
	must(t, err)
	m.promise(check)

	wantLinks(t, m)
	checkCuts(t, "a drill", m.cuts)
	// A node appends to its newest segments, so the drill must not share those.
	for _, name := range newestSegments(d, drillDir) {
		must(t, disk.Append(d, path.Join(drillDir, name), []byte("more")))
	}
	if fingerprint(d, standbyDir) != source {
		t.Error("a write to the drill has changed the standby")
	}
}

// newestSegments returns the last segment of each shard, by its directory.
func newestSegments(d *memfs.FS, dir string) map[string]string {
	byShard := map[string]string{}
	for name := range dataOf(d, dir) {
		if strings.HasPrefix(name, "shards/") {
			byShard[path.Dir(name)] = max(byShard[path.Dir(name)], name)
		}
	}
	return byShard
}

func wantLinks(t *testing.T, m *machine) {
	t.Helper()
	if !slices.ContainsFunc(m.cuts, func(c cut) bool { return c.before.Op == faultfs.Link }) {
		t.Fatal("no file was shared")
	}
}
