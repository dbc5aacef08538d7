// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"math/rand/v2"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/router"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

// turns counts the iterations of the host's loop, each of which lists the shard directories. It
// stops a spinning loop, because the bubble's time would never advance.
func turns(r *hosttest.Rig, fs *faultfs.FS) *atomic.Int64 {
	const many = 1000
	n := &atomic.Int64{}
	fs.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.List}, Hook: func(faultfs.Call) {
		if n.Add(1) > many {
			r.Cancel()
		}
	}})
	return n
}

// A shard that awaits reopening stops being retried if it is no longer assigned or turns out to be
// damaged.
func TestObsoleteShardsAreNotRetried(t *testing.T) {
	inDir := func(r *hosttest.Rig, l *control.Log) func(string) bool {
		dir := r.Dir.ShardDir(l.ID, 0)
		return func(name string) bool { return strings.HasPrefix(name, dir) }
	}
	for name, happens := range map[string]func(t *testing.T, r *hosttest.Rig, mem *memfs.FS, fs *faultfs.FS, l control.Log){
		"deleted": func(t *testing.T, r *hosttest.Rig, _ *memfs.FS, fs *faultfs.FS, l control.Log) {
			t.Helper()
			refused := &faultfs.Rule{Ops: []faultfs.Op{faultfs.OpenFile}, Path: inDir(r, &l), Err: syscall.EIO}
			fs.Add(refused)
			l.Keep = control.KeepUnsettled // reopens the shards
			r.Plane.Set(l)                 // the shards close and must not reopen
			hosttest.Eventually(t, "an opening that fails", func() bool { return refused.Seen() > 0 && r.Open(l.ID, 0) == nil })
			l.Deleted = true
			r.Plane.Set(l)
		},
		"damaged": func(t *testing.T, r *hosttest.Rig, mem *memfs.FS, fs *faultfs.FS, l control.Log) {
			t.Helper()
			fs.Add(
				&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Path: inDir(r, &l), Err: syscall.EIO, Max: 1},
				&faultfs.Rule{Ops: []faultfs.Op{faultfs.OpenFile}, Path: inDir(r, &l), Max: 1, Hook: func(c faultfs.Call) {
					f, err := mem.OpenFile(c.Name)
					if err != nil {
						t.Error(err)
						return
					}
					defer func() { _ = f.Close() }()
					if _, err := f.WriteAt([]byte{1, 2, 3, 4, 5}, 700); err != nil { // in flushed data
						t.Error(err)
					}
				}})
			if err := r.Shard(l.ID, 0).Submit(hosttest.Request(t, hosttest.NewAnswers(), 9)); err != nil { // its flush fails
				t.Fatal(err)
			}
			hosttest.Eventually(t, "the quarantine", func() bool { return len(r.Host.Report().Quarantined) == 1 })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem := memfs.New(rand.New(rand.NewPCG(1, 1)))
				fs := faultfs.Wrap(mem)
				l := hosttest.Log(nil)
				r := hosttest.Start(t, fs, hosttest.NewPlane(l))
				n, a := turns(r, fs), hosttest.NewAnswers()
				for i := range uint64(5) {
					if err := put(t, r.Shard(l.ID, 0), a, i); err != nil {
						t.Fatal(err)
					}
				}
				happens(t, r, mem, fs, l)
				time.Sleep(time.Minute) // an idle minute
				if got := n.Load(); got > 100 {
					t.Errorf("the host's loop ran %d times in an idle minute, want at most 100", got)
				}
				r.Stop()
			})
		})
	}
}

// An idle shard sleeps. A memory shard has nothing to flush, even with an fsync interval.
func TestIdleMemoryShardSleeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := hosttest.Log(func(l *control.Log) {
			l.Storage, l.Fsync, l.FsyncInterval = control.StorageMemory, control.FsyncInterval, 100*time.Millisecond
		})
		var asked atomic.Int64 // clock reads; every step makes one
		r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l), func(c *host.Config) {
			c.Wall = func() time.Time { asked.Add(1); return time.Now() }
		})
		a := hosttest.NewAnswers()
		if err := put(t, r.Shard(l.ID, 0), a, 1); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		before := asked.Load()
		time.Sleep(time.Minute)
		if n := asked.Load() - before; n > 200 { // the retention check every 10 s reads the clock a few times
			t.Errorf("an idle shard read the clock %d times in a minute, want at most 200", n)
		}
		r.Stop()
	})
}

// A memory stream keeps its records, offsets and start when its settings change.
func TestSettingsChangeKeepsMemory(t *testing.T) {
	l := hosttest.Log(func(l *control.Log) { l.Storage = control.StorageMemory })
	p := hosttest.NewPlane(l)
	r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), p)
	a := hosttest.NewAnswers()
	for i := range uint64(10) {
		if err := put(t, r.Shard(l.ID, 0), a, i); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := r.Shard(l.ID, 0).Trim(hosttest.Within(t), 4); err != nil || got != 4 {
		t.Fatalf("trimmed to %d, %v", got, err)
	}
	for i := range uint64(4) {
		delete(a.Acks, i)
	}
	for n := range uint64(3) {
		s := r.Shard(l.ID, 0)
		l.Keep = []string{control.KeepUnsettled, control.KeepAll}[n%2] // reopens the shard
		p.Set(l)
		hosttest.Eventually(t, "the next opening", func() bool { now := r.Open(l.ID, 0); return now != nil && now != s })
		s = r.Shard(l.ID, 0)
		if v := s.View(); v.Start.Offset != 4 || v.NextOffset != 10+n {
			t.Fatalf("after change %d: %+v", n+1, v)
		}
		checkAcked(t, s, a)
		if err := put(t, s, a, 10+n); err != nil {
			t.Fatal(err)
		}
		if ack := a.Acks[10+n]; ack.BaseOffset != 10+n || ack.Generation != n+2 {
			t.Fatalf("ack of the record after change %d: %+v", n+1, ack)
		}
	}
	checkAcked(t, r.Shard(l.ID, 0), a)
}

// A shard that hangs in a flush while its log's settings change does not delay the opening of
// other shards, of this log or another.
func TestStuckShardDoesNotHoldUpTheCatalog(t *testing.T) {
	fs := faultfs.Wrap(memfs.New(rand.New(rand.NewPCG(1, 1))))
	l := hosttest.Log(func(l *control.Log) { l.Shards = 8 })
	p := hosttest.NewPlane(l)
	r := hosttest.Start(t, fs, p)
	a, stuck := hosttest.NewAnswers(), hosttest.NewAnswers()
	for n := range uint32(8) {
		if err := put(t, r.Shard(l.ID, n), a, uint64(n)); err != nil {
			t.Fatal(err)
		}
	}
	entered, release := make(chan struct{}, 100), make(chan struct{})
	free := func() { close(release) }
	defer func() { free() }()
	dir := r.Dir.ShardDir(l.ID, 0)
	fs.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Path: func(n string) bool { return strings.HasPrefix(n, dir) }, Hook: func(faultfs.Call) {
		entered <- struct{}{}
		<-release
	}})
	if err := r.Shard(l.ID, 0).Submit(hosttest.Request(t, stuck, 100)); err != nil {
		t.Fatal(err)
	}
	<-entered
	l.Keep = control.KeepUnsettled // reopens the shards
	p.Set(l)
	for n := uint32(1); n < 8; n++ {
		hosttest.Eventually(t, "the other shards to reopen", func() bool { s := r.Open(l.ID, n); return s != nil && s.View().Generation == 2 })
	}
	other := hosttest.Log(func(l *control.Log) { l.Name = "another" })
	p.Set(l, other)
	if err := put(t, r.Shard(other.ID, 0), a, 200); err != nil {
		t.Fatal(err)
	}
	if stuck.N.Load() != 0 {
		t.Error("the stuck shard responded before its flush")
	}
	close(release)
	free = func() {}
	hosttest.Eventually(t, "the stuck shard to be opened again", func() bool { s := r.Open(l.ID, 0); return s != nil && s.View().Generation == 2 })
	hosttest.Eventually(t, "the stuck shard's response", func() bool { return stuck.N.Load() == 1 })
	checkAcked(t, r.Shard(l.ID, 0), stuck)
}

// A flush may fail while a shard closes for a change of settings. The shard then reopens truncated
// to the flushed length, not with the page cache's contents.
func TestFailedFlushOfAClosingShard(t *testing.T) {
	const shards = 16
	fs := faultfs.Wrap(memfs.New(rand.New(rand.NewPCG(1, 1))))
	l := hosttest.Log(func(l *control.Log) { l.Shards, l.Fsync = shards, control.FsyncNever })
	p := hosttest.NewPlane(l)
	r := hosttest.Start(t, fs, p)
	a := hosttest.NewAnswers()
	for n := range uint32(shards) {
		for i := range uint64(3) { // the first is flushed with the opening, the others are not
			if err := put(t, r.Shard(l.ID, n), a, uint64(n)*10+i); err != nil {
				t.Fatal(err)
			}
		}
	}
	failing := &faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Path: func(n string) bool { return strings.HasSuffix(n, ".seg") }, Err: syscall.EIO, Max: shards}
	fs.Add(failing)
	l.Keep = control.KeepUnsettled // reopens the shards
	p.Set(l)
	for n := range uint32(shards) {
		hosttest.Eventually(t, "a shard to be opened again", func() bool { s := r.Open(l.ID, n); return s != nil && s.View().Generation > 1 })
		if got := len(hosttest.Records(t, r.Shard(l.ID, n))); got != 1 {
			t.Errorf("shard %d shows %d records after its closing flush failed, one was flushed", n, got)
		}
	}
	if failing.Seen() < shards {
		t.Errorf("%d flushes failed, want at least one for each of %d shards", failing.Seen(), shards)
	}
}

// If a round needs a new segment that cannot be created, every request gets a response. Earlier
// batches are flushed and acknowledged, and later ones are refused and leave no trace.
func TestFailedRollRespondsToEveryRequest(t *testing.T) {
	fs := faultfs.Wrap(memfs.New(rand.New(rand.NewPCG(1, 1))))
	l := hosttest.Log(func(l *control.Log) { l.SegmentBytes = 8 << 10 })
	r := hosttest.Start(t, fs, hosttest.NewPlane(l))
	s := r.Shard(l.ID, 0)
	a := hosttest.NewAnswers()
	if err := put(t, s, a, 0); err != nil {
		t.Fatal(err)
	}
	entered, release := make(chan struct{}, 100), make(chan struct{})
	fs.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Max: 1, Hook: func(faultfs.Call) {
		entered <- struct{}{}
		<-release
	}})
	if err := s.Submit(hosttest.Request(t, a, 1)); err != nil {
		t.Fatal(err)
	}
	<-entered // the next round will hold all requests from now on
	fs.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Create}, Path: func(n string) bool { return strings.HasSuffix(n, ".seg") }, Err: syscall.EIO})
	const n = 60
	for i := uint64(2); i < n; i++ {
		if err := s.Submit(hosttest.Request(t, a, i)); err != nil {
			t.Fatal(err)
		}
	}
	close(release)
	hosttest.Eventually(t, "a response to every publish", func() bool { return a.N.Load() == n })
	if len(a.Acks) <= 2 || len(a.Errs) == 0 {
		t.Fatalf("%d publishes were acknowledged and %d refused, want more than 2 and at least 1", len(a.Acks), len(a.Errs))
	}
	for corr, ack := range a.Acks {
		if !ack.Flushed || !ack.Committed {
			t.Errorf("publish %d is acknowledged with %+v", corr, ack)
		}
	}
	// The responses precede the fan-out, up to which a reader sees the log.
	hosttest.Eventually(t, "the acknowledged records", func() bool { return len(hosttest.Records(t, s)) >= len(a.Acks) })
	if got := len(hosttest.Records(t, s)); got != len(a.Acks) {
		t.Errorf("%d records are visible, want the %d acknowledged ones", got, len(a.Acks))
	}
	fs.Clear()
	if err := put(t, s, a, 1000); err != nil {
		t.Fatal(err)
	}
	if again := a.Acks[1000]; again.BaseOffset != uint64(len(a.Acks)-1) {
		t.Errorf("the next record has offset %d after %d records", again.BaseOffset, len(a.Acks)-1)
	}
	checkAcked(t, s, a)
}

// A shard whose files were removed while the node was down is not recreated: it would reuse offsets.
func TestShardWhoseFilesAreGoneStaysClosed(t *testing.T) {
	mem := memfs.New(rand.New(rand.NewPCG(1, 1)))
	l := hosttest.Log(nil)
	other := hosttest.Log(func(l *control.Log) { l.Name = "other" })
	r := hosttest.Start(t, mem, hosttest.NewPlane(l, other))
	a := hosttest.NewAnswers()
	if err := put(t, r.Shard(l.ID, 0), a, 0); err != nil {
		t.Fatal(err)
	}
	r.Stop()
	dir := path.Join("/data/shards", l.ID.String(), "0")
	names, err := mem.List(dir)
	if err != nil || len(names) == 0 {
		t.Fatal(names, err)
	}
	for _, n := range names {
		if err := mem.Remove(path.Join(dir, n)); err != nil {
			t.Fatal(err)
		}
	}
	for _, gone := range []string{"its files", "its directory"} {
		r = hosttest.Start(t, mem, r.Plane)
		hosttest.Eventually(t, "the shard to be quarantined without "+gone, func() bool {
			return r.Table.Load().Resolve(router.LogID(l.ID), 0).Reason == router.Quarantined
		})
		if s := r.Shard(other.ID, 0); s.View().NextOffset != 0 {
			t.Errorf("a shard that never held records: %+v", s.View())
		}
		r.Stop()
		_ = mem.Remove(dir)
	}
}

// A shard whose first write failed is empty. The next start treats it as new, not as having lost files.
func TestShardWhoseFirstWriteFailedIsNew(t *testing.T) {
	mem := memfs.New(rand.New(rand.NewPCG(1, 1)))
	l := hosttest.Log(nil)
	fs := faultfs.Wrap(mem, &faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Path: func(n string) bool { return strings.HasSuffix(n, ".seg") }, Err: syscall.EIO, Max: 1})
	r := hosttest.Start(t, fs, hosttest.NewPlane(l))
	if err := put(t, r.Shard(l.ID, 0), hosttest.NewAnswers(), 0); err == nil {
		t.Fatal("the write succeeded, want an error")
	}
	r.Stop()
	r = hosttest.Start(t, mem, r.Plane)
	if err := put(t, r.Shard(l.ID, 0), hosttest.NewAnswers(), 1); err != nil {
		t.Error(err)
	}
}

func TestDeleteFreesMemoryLogOfReferencedShard(t *testing.T) {
	l := hosttest.Log(func(l *control.Log) { l.Storage = control.StorageMemory })
	p := hosttest.NewPlane(l)
	s := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), p).Shard(l.ID, 0)
	a := hosttest.NewAnswers()
	if err := s.Submit(hosttest.Request(t, a, 1)); err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, "the response", func() bool { return a.N.Load() == 1 })
	l.Deleted = true
	p.Set(l)
	hosttest.Eventually(t, "the records to be freed", func() bool {
		state, ok := s.LogState()
		return ok && state.Bytes == 0
	})
}
