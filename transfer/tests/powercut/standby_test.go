// SPDX-License-Identifier: Apache-2.0

package powercut

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/transfer/backup"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/promote"
	"margay.dev/transfer/standby"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

const (
	standbyDir = "/srv/standby"
	ledgerFile = standbyDir + "/standby/ledger"
)

// follow runs a standby until stop is called.
func (p *primary) follow(fsys vfs.FS, keepDeleted time.Duration) (stop func() error) {
	ctx, cancel := context.WithCancel(p.t.Context())
	done := make(chan error, 1)
	go func() {
		done <- standby.Run(ctx, fsys, standbyDir, standby.Options{Source: p.source, KeepDeleted: keepDeleted})
	}()
	stop = sync.OnceValue(func() error {
		cancel()
		return <-done
	})
	p.t.Cleanup(func() { _ = stop() })
	return stop
}

// awaitState waits until a standby's state meets a condition.
func awaitState(t *testing.T, fsys vfs.FS, what string, cond func(*standby.State) bool) (s standby.State) {
	t.Helper()
	poll := await.Poll{Every: 100 * time.Millisecond, Limit: 30 * time.Second, Explain: func() string { return fmt.Sprintf("%s %+v", s.Problem, s.Shards) }}
	poll.True(t, what, func() bool {
		s, _ = standby.Read(fsys, standbyDir)
		return cond(&s)
	})
	return s
}

// current returns the condition that a standby has all that has been written by now.
func current() func(*standby.State) bool {
	now := time.Now()
	return func(s *standby.State) bool { return s.AsOf().After(now) }
}

// copyOnce returns the disk of a standby that has caught up and stopped.
func (p *primary) copyOnce() *memfs.FS {
	p.t.Helper()
	d := memfs.New(nil)
	stop := p.follow(d, time.Hour)
	awaitState(p.t, d, "the first copy", current())
	must(p.t, stop())
	return d
}

// startAndStop lets a standby recover its directory, and nothing more. An error in its log is a failure.
func (p *primary) startAndStop(fsys vfs.FS) error {
	ctx, cancel := context.WithCancel(p.t.Context())
	cancel()
	var logged strings.Builder
	logger := slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelError}))
	err := standby.Run(ctx, fsys, standbyDir, standby.Options{Source: p.source, Logger: logger})
	if err == nil && logged.Len() > 0 {
		return fmt.Errorf("a start has logged %s", &logged)
	}
	return err
}

// keeps returns the promise of a standby that has shown a state. Both a promotion and a start must find it.
func (p *primary) keeps(shown *standby.State) promise {
	return func(left *memfs.FS) error {
		restarted := left.Clone()
		err := checkCopy(left, standbyDir, shown, false)
		if errors.Is(err, standby.ErrNotStandby) && shown.Catalog.Cluster == "" {
			return nil
		}
		if err := errors.Join(err, p.startAndStop(restarted)); err != nil {
			return err
		}
		s, err := standby.Read(restarted, standbyDir)
		return errors.Join(err, checkNoStrays(restarted, standbyDir, &s))
	}
}

// watch lets time pass. Each state that the standby shows between two commits becomes its promise.
func (p *primary) watch(m *machine, d time.Duration) {
	seen := 0
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		synctest.Wait()
		if cuts, flushing := m.activity(); cuts > seen && !flushing {
			if s, err := standby.Read(m.disk, standbyDir); err == nil {
				m.promise(p.keeps(&s))
			}
			seen, _ = m.activity()
		}
	}
}

// slowFlushes lets batches and trims arrive during a commit.
func slowFlushes(name string) time.Duration {
	if name == ledgerFile {
		return 250 * time.Millisecond
	}
	return time.Millisecond
}

func TestStandbyKeepsWhatItHasShown(t *testing.T) { inVirtualTime(t, testStandbyKeepsWhatItHasShown) }

func testStandbyKeepsWhatItHasShown(t *testing.T) {
	p := startPrimary(t)
	p.write(7, stream, tiered, doomed)
	m := newMachine(t, memfs.New(nil), p.keeps(&standby.State{}))
	must(t, vfs.MakeDir(m.disk, "/", path.Dir(standbyDir)))
	m.flushTime = slowFlushes
	stop := p.follow(m, time.Second)
	p.watch(m, 2*time.Second)
	for range 4 {
		p.write(3, stream, cache, tiered)
		p.watch(m, 150*time.Millisecond)
		p.trim(stream, 2)
		p.watch(m, 400*time.Millisecond)
	}
	p.delete(doomed)
	p.trim(tiered, 10)
	p.watch(m, upkeepTime+time.Second)
	must(t, stop())
	p.watch(m, time.Millisecond)

	wantRemoved(t, m, "shards", stream, cache, tiered, doomed)
	wantRemoved(t, m, "tier", tiered, doomed)
	checkCuts(t, "a standby", m.cuts)
	for _, c := range beforeFlushes(m.cuts) {
		if c.before.Name == ledgerFile { // the next start reads a line that may still be lost
			again := c.restart(t)
			must(t, p.startAndStop(again))
			checkCuts(t, "a start after a kill "+c.String(), again.afterDeletions())
		}
	}
	for i, c := range sample(beforeFlushes(m.cuts)) {
		p.wantResumed("a power cut "+c.String(), c.disk.Crash(rand.New(rand.NewPCG(uint64(i), 0))))
		p.wantResumed("a kill "+c.String(), c.disk.Clone())
	}
	left := importer{faultfs.Wrap(m.disk.Crash(nil)), t}
	_, err := promote.Run(t.Context(), left, standbyDir, promote.Options{})
	must(t, err)
	wantServed(t, left, standbyDir, served(t, p.client))
}

func TestStandbyKeepsItsCopyUntilTheNextIsWhole(t *testing.T) {
	inVirtualTime(t, testStandbyKeepsItsCopyUntilTheNextIsWhole)
}

func testStandbyKeepsItsCopyUntilTheNextIsWhole(t *testing.T) {
	p := startPrimary(t)
	p.write(2, tiered)
	d := p.copyOnce()
	shown, err := standby.Read(d, standbyDir)
	must(t, err)
	kept, segments := piecesOf(d, standbyDir), newestSegments(d, standbyDir)
	p.write(10, tiered)
	time.Sleep(upkeepTime) // the primary evicts the segments that would continue the copy

	faults := faultfs.Wrap(d)
	inStore := func(name string) bool { return strings.Contains(name, "/tier/") }
	faults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Create}, Path: inStore, Err: errors.New("the store is down")})
	stop := p.follow(faults, time.Hour)
	time.Sleep(2 * time.Second)
	must(t, stop())
	if maps.Equal(segments, newestSegments(d, standbyDir)) {
		t.Fatal("the standby has begun no new copy")
	}

	must(t, p.startAndStop(d))
	left := d.Crash(nil)
	must(t, checkKept(left, standbyDir, kept))
	must(t, checkCopy(left.Clone(), standbyDir, &shown, false))
	p.wantResumed("an outage of its store", left)
}

// wantRemoved requires that a standby has deleted segments or objects of each log. Otherwise its cuts would
// prove nothing about that.
func wantRemoved(t *testing.T, m *machine, parent string, logs ...string) {
	t.Helper()
	first, err := standby.Read(m.cuts[len(m.cuts)/4].disk, standbyDir)
	must(t, err)
	for _, log := range logs {
		id := first.Logs[slices.IndexFunc(first.Logs, func(l control.Log) bool { return l.Name == log })].ID
		dir := path.Join(standbyDir, parent, id.String())
		if !slices.ContainsFunc(m.removed, func(name string) bool { return strings.HasPrefix(name, dir) && holdsData(name) }) {
			t.Fatalf("the standby has deleted nothing of %s in %s/", log, parent)
		}
	}
}

// wantResumed requires that a standby catches up from a disk, and that its live data is then durable.
func (p *primary) wantResumed(history string, d *memfs.FS) {
	p.t.Helper()
	stop := p.follow(d, time.Second)
	shown := awaitState(p.t, d, "the standby to resume after "+history, current())
	must(p.t, stop())
	left := d.Crash(nil)
	if err := errors.Join(checkKept(left, standbyDir, livePieces(d, &shown)), checkCopy(left, standbyDir, &shown, false)); err != nil {
		p.t.Fatalf("a standby has resumed after %s, and has then lost power: %v", history, err)
	}
}

// livePieces returns a standby's data without the objects that the primary has deleted. If a killed run has
// left one of those unflushed, no later run needs it.
func livePieces(fsys vfs.FS, s *standby.State) map[piece]bool {
	pieces := piecesOf(fsys, standbyDir)
	maps.DeleteFunc(pieces, func(p piece, _ bool) bool {
		name, isObject := tier.ParseName(strings.TrimPrefix(p.place, "tier/"))
		return isObject && !slices.ContainsFunc(s.Shards, func(shard standby.Shard) bool {
			return shard.Ref.Log == name.Log && name.To > shard.ObjectsFrom
		})
	})
	return pieces
}

func stopped(s *standby.State) bool {
	return s.CatalogDiverged || slices.ContainsFunc(s.Shards, func(s standby.Shard) bool { return s.Diverged })
}

// wantResync requires that a standby that has stopped copies the primary again, and keeps all that it had.
func (p *primary) wantResync(d *memfs.FS) {
	t := p.t
	t.Helper()
	kept := piecesOf(d, standbyDir)
	stop := p.follow(d, time.Hour)
	awaitState(t, d, "the divergence", stopped)
	must(t, stop())
	keeps := func(left *memfs.FS) error {
		return errors.Join(checkKept(left, standbyDir, kept), checkCopy(left, standbyDir, &standby.State{}, true))
	}
	m := newMachine(t, d, keeps)
	_, err := standby.Resync(m, standbyDir)
	must(t, err)
	requested := d.Crash(nil)
	stop = p.follow(m, time.Hour)
	shown := awaitState(t, d, "the resync", current())
	must(t, stop())
	m.promise(func(left *memfs.FS) error {
		for name := range filesOf(left, standbyDir) {
			if strings.HasPrefix(name, "standby/resync") {
				return fmt.Errorf("%s would also cover a later divergence", name)
			}
		}
		return errors.Join(checkKept(left, standbyDir, kept), checkCopy(left, standbyDir, &shown, false))
	})

	checkCuts(t, "a resync", m.cuts)
	p.wantResumed("a request for a resync", requested)
	for i, c := range sample(beforeFlushes(m.cuts)) {
		left := c.disk.Crash(rand.New(rand.NewPCG(uint64(i), 0)))
		stop, caughtUp := p.follow(left, time.Hour), current()
		awaitState(t, left, "a repeated resync after a cut "+c.String(), func(s *standby.State) bool {
			if stopped(s) { // a request is consumed before it is carried out
				_, err := standby.Resync(left, standbyDir)
				must(t, err)
			}
			return caughtUp(s)
		})
		must(t, errors.Join(stop(), keeps(left)))
	}
}

func TestResyncKeepsADamagedShard(t *testing.T) { inVirtualTime(t, testResyncKeepsADamagedShard) }

func testResyncKeepsADamagedShard(t *testing.T) {
	p := startPrimary(t)
	p.write(10, tiered)
	time.Sleep(upkeepTime)
	d := p.copyOnce()
	for _, name := range slices.Sorted(maps.Keys(dataOf(d, standbyDir))) {
		if strings.HasPrefix(name, "tier/") {
			must(t, vfs.WriteFile(d, path.Join(standbyDir, name), []byte("damaged")))
			break
		}
	}
	p.wantResync(d)
}

func TestResyncKeepsAnotherHistory(t *testing.T) { inVirtualTime(t, testResyncKeepsAnotherHistory) }

func testResyncKeepsAnotherHistory(t *testing.T) {
	p := startPrimary(t)
	p.write(2, stream)
	b, err := backup.Take(t.Context(), p.source, disk.OS(), t.TempDir(), backup.Options{}, new(backup.Progress))
	must(t, err)
	p.create(control.PresetStream, "later", control.LogSpec{})
	p.write(4, stream, "later")
	d := p.copyOnce()

	p.client.Close()
	p.Stop()
	must(t, disk.RemoveAll(disk.OS(), p.Dir()))
	must(t, b.Restore(t.Context(), backup.Target{Dir: p.Dir()}, new(backup.Progress), new(backup.Progress)))
	p.StartAgain()
	p.connect()
	p.write(1, stream)
	p.wantResync(d)
}
