// SPDX-License-Identifier: Apache-2.0

package promise_test

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"margay.dev/broker/internal/replication/promise"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

// manyShards is enough for the files to take appends.
const manyShards = 160

var files = []string{"promises.0", "promises.1"}

// promised is what a store has acknowledged.
type promised map[control.ShardRef]uint64

func shardsOfLogs(from, to int) (shards []control.ShardRef) {
	for i := from; i < to; i++ {
		shards = append(shards, control.ShardRef{Log: [16]byte{byte(i), byte(i >> 8), 1}})
	}
	return shards
}

func (p promised) elect(s *promise.Store, generation uint64, shards ...control.ShardRef) error {
	err := s.Update(func(_ control.ShardRef, e *promise.Entry) { *e = entryAt(generation) }, shards...)
	for _, shard := range shards {
		if err == nil {
			p[shard] = generation
		}
	}
	return err
}

func (p promised) keptBy(got promised) bool {
	for shard, generation := range p {
		if got[shard] < generation {
			return false
		}
	}
	return true
}

func promisesOf(s *promise.Store) promised {
	p := promised{}
	for shard, e := range s.All() {
		p[shard] = e.Promised
	}
	return p
}

func check(t *testing.T, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}

func contents(t *testing.T, disk vfs.FS, name string) []byte {
	t.Helper()
	data, err := vfs.ReadFile(disk, name, 1<<24)
	check(t, err)
	return data
}

// readWithoutTrailer reads a file by its checksum alone. It returns nil for a damaged one.
func readWithoutTrailer(data []byte) promised {
	le, p, at := binary.LittleEndian, promised{}, 16
	for range le.Uint32(data[12:]) {
		if at+32 > len(data) {
			return nil
		}
		p[control.ShardRef{Log: [16]byte(data[at:]), Shard: le.Uint32(data[at+16:])}] = le.Uint64(data[at+20:])
		at += 32 + int(le.Uint32(data[at+28:]))
	}
	if at+4 > len(data) || le.Uint32(data[at:]) != crc32.Checksum(data[:at], crc32.MakeTable(crc32.Castagnoli)) {
		return nil
	}
	return p
}

func TestUpdateCostsTheSameWithManyShards(t *testing.T) {
	const updates = 3000 // enough to include a rewrite of the larger files
	var largest int64
	cost := func(shards int) (bytes, flushes int64) {
		disk := faultfs.Wrap(memfs.New(rand.New(rand.NewPCG(1, 1))))
		s, p := open(t, disk), promised{}
		check(t, p.elect(s, 1, shardsOfLogs(0, shards)...))
		disk.Add(&faultfs.Rule{Hook: func(c faultfs.Call) {
			if c.Op == faultfs.WriteAt {
				bytes += c.Size
				largest = max(largest, c.Size)
			}
			if c.Op == faultfs.Sync || c.Op == faultfs.SyncDir {
				flushes++
			}
		}})
		for i := range updates {
			check(t, p.elect(s, uint64(2+i), shardsOfLogs(i%shards, i%shards+1)...))
		}
		t.Logf("with %d shards, an update writes %d bytes and flushes %d times", shards, bytes/updates, flushes/updates)
		return bytes / updates, flushes / updates
	}
	few, _ := cost(200)
	many, flushes := cost(2000)
	if many > 2*few || many > 4<<10 || flushes > 4 {
		t.Errorf("an update writes %d bytes with 200 shards, and %d bytes in %d flushes with 2,000", few, many, flushes)
	}
	if largest > 16<<10 { // the kernel would charge each later append for all of it
		t.Errorf("one write has %d bytes", largest)
	}
}

func TestEachFileKeepsEveryPromiseThroughPowerLossInAnAppend(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	disk := memfs.New(rng)
	faults := faultfs.Wrap(disk)
	s, p := open(t, faults), promised{}
	check(t, p.elect(s, 1, shardsOfLogs(0, manyShards)...))
	rewrites := &faultfs.Rule{Ops: []faultfs.Op{faultfs.Rename}}
	faults.Add(rewrites)
	faults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt, faultfs.Sync, faultfs.SyncDir, faultfs.Close}, Hook: func(c faultfs.Call) {
		crashed := disk.Crash(rng)
		for _, lost := range files {
			left := crashed.Crash(nil)
			check(t, left.Remove(lost))
			if !p.keptBy(promisesOf(open(t, left))) {
				t.Fatalf("power loss before %s %s: a promise depends on %s", c.Op, c.Name, lost)
			}
		}
	}})
	for i := range 14 {
		from := rng.IntN(manyShards + 10)
		check(t, p.elect(s, uint64(2+i), shardsOfLogs(from, from+1+rng.IntN(40))...))
	}
	if n := rewrites.Seen(); n == 0 || n > 6 {
		t.Errorf("%d files were replaced: the test must cover both appends and a rewrite", n)
	}
}

func TestInterruptedAppendIsRepaired(t *testing.T) {
	disk := memfs.New(rand.New(rand.NewPCG(1, 1)))
	faults := faultfs.Wrap(disk)
	s, p := open(t, faults), promised{}
	check(t, p.elect(s, 1, shardsOfLogs(0, manyShards)...))
	var crashed vfs.FS
	faults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Hook: func(c faultfs.Call) {
		if c.Offset == 0 && crashed == nil {
			crashed = disk.Crash(nil)
		}
	}})
	check(t, promised{}.elect(s, 2, shard))
	open(t, crashed)
	for _, name := range files {
		if !p.keptBy(readWithoutTrailer(contents(t, crashed, name))) {
			t.Errorf("%s still depends on its trailer", name)
		}
	}
}

// The trailer has the checksum of the previous version, which must not take the place of a damaged one.
func TestDamageToTheLastAppendIsNotTakenForAnInterruption(t *testing.T) {
	disk := memfs.New(rand.New(rand.NewPCG(1, 1)))
	s, p := open(t, disk), promised{}
	check(t, p.elect(s, 1, shardsOfLogs(0, manyShards)...))
	before := contents(t, disk, files[0])
	check(t, p.elect(s, 2, shard))
	for _, name := range files {
		data := contents(t, disk, name)
		at := 16
		for data[at] == before[at] {
			at++
		}
		data[at+8] ^= 1
		check(t, vfs.WriteFile(disk, name, data))
	}
	if _, err := promise.Open(disk, "/"); !errors.As(err, new(*storage.CorruptError)) {
		t.Errorf("got %v", err)
	}
}

func TestAppendsSurviveAFailureOfAnyCall(t *testing.T) {
	for _, fault := range []struct {
		err   error
		calls int
	}{{errors.New("I/O error"), 1}, {errors.New("I/O error"), 2}, {vfs.ErrFull, 1}} {
		for skip := range 17 {
			rng := rand.New(rand.NewPCG(1, uint64(skip)))
			disk := memfs.New(rng)
			faults := faultfs.Wrap(disk)
			s, p := open(t, faults), promised{}
			check(t, p.elect(s, 1, shardsOfLogs(0, manyShards)...))
			faults.Add(&faultfs.Rule{Skip: skip, Max: fault.calls, Err: fault.err})
			for i := range 4 {
				if err := p.elect(s, 2, shardsOfLogs(i, i+1)...); err != nil && i < 3 {
					continue // the last update comes after the faults, and must succeed
				}
				crashed := disk.Crash(rng)
				for _, name := range files {
					if got := readWithoutTrailer(contents(t, crashed, name)); !p.keptBy(got) || got[shardsOfLogs(i, i+1)[0]] != 2 {
						t.Errorf("%v after %d calls: %s lacks a promise", fault, skip, name)
					}
				}
			}
		}
	}
}

func TestLargeFilesTakeElectionsAndNewShardsOnAFullDisk(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for shards := manyShards; shards < 2*manyShards; shards += 13 {
		disk := memfs.New(rng)
		faults := faultfs.Wrap(disk)
		s, p := open(t, faults), promised{}
		check(t, p.elect(s, 1, shardsOfLogs(0, manyShards)...))
		for i := manyShards; i < shards; i++ {
			check(t, p.elect(s, 1, shardsOfLogs(i, i+1)...))
		}
		faults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Create}, Err: vfs.ErrFull})
		for generation := range uint64(3) {
			check(t, p.elect(s, 2+generation, shardsOfLogs(0, shards+shards/5)...))
		}
		if !p.keptBy(promisesOf(open(t, disk.Crash(rng)))) {
			t.Errorf("with %d shards, a promise is lost", shards)
		}
	}
}

func TestConcurrentAppendsAndForgottenLogs(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	disk := memfs.New(rng)
	s, p := open(t, disk), promised{}
	shards := shardsOfLogs(0, manyShards)
	check(t, p.elect(s, 1, shards...))
	var tasks sync.WaitGroup
	for some := range slices.Chunk(shards[1:], 10) {
		tasks.Go(func() {
			for _, shard := range some {
				if err := s.Raise(shard, 7); err != nil || s.Get(shard).Promised != 7 {
					t.Errorf("promise %d, error %v", s.Get(shard).Promised, err)
				}
			}
		})
		for _, shard := range some {
			p[shard] = 7
		}
	}
	tasks.Wait()
	check(t, s.Raise(shards[1], 7))
	s.Forget(shards[0].Log)
	delete(p, shards[0])
	check(t, s.Raise(shards[1], 7))
	if got := promisesOf(open(t, disk.Crash(rng))); !maps.Equal(got, p) {
		t.Errorf("read %d entries, want %d; the forgotten one has %d", len(got), len(p), got[shards[0]])
	}
}

func TestUpdateDuringAWriteIsStoredByTheNext(t *testing.T) {
	disk := memfs.New(rand.New(rand.NewPCG(1, 1)))
	faults := faultfs.Wrap(disk)
	s := open(t, faults)
	second := make(chan error)
	faults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Max: 1, Hook: func(faultfs.Call) {
		edited := make(chan struct{})
		go func() {
			second <- s.Update(func(_ control.ShardRef, e *promise.Entry) {
				e.Promised = 2
				close(edited)
			}, shard)
		}()
		<-edited
	}})
	check(t, errors.Join(s.Raise(shard, 1), <-second))
	if got := open(t, disk.Crash(nil)).Get(shard).Promised; got != 2 {
		t.Errorf("promise %d, want 2", got)
	}
}
