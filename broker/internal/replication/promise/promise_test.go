// SPDX-License-Identifier: Apache-2.0

package promise_test

import (
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"margay.dev/broker/internal/replication/promise"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

var shard = control.ShardRef{Log: [16]byte{7}, Shard: 3}

func open(t *testing.T, fs vfs.FS) *promise.Store {
	t.Helper()
	s, err := promise.Open(fs, "/")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestPromiseSurvivesPowerLossAtAnyMoment(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	disk := memfs.New(rng)
	var promised uint64
	s := open(t, faultfs.Wrap(disk, &faultfs.Rule{Hook: func(c faultfs.Call) {
		if got := open(t, disk.Crash(rng)).Get(shard).Promised; got < promised {
			t.Errorf("power loss before %s %s: promise %d, want %d", c.Op, c.Name, got, promised)
		}
	}}))
	for ; promised < 20; promised++ {
		if err := s.Raise(shard, promised+1); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOneIntactFileIsEnough(t *testing.T) {
	disk := memfs.New(rand.New(rand.NewPCG(1, 1)))
	open(t, disk).Raise(shard, 5)
	damage := func(name string) {
		data, _ := vfs.ReadFile(disk, name, 1<<20)
		data[36] ^= 1 // the generation
		vfs.WriteFile(disk, name, data)
	}
	for _, name := range []string{"promises.0", "promises.1"} { // opening repairs the first
		damage(name)
		if got := open(t, disk).Get(shard).Promised; got != 5 {
			t.Fatalf("with %s damaged: promise %d, want 5", name, got)
		}
	}
	damage("promises.0")
	damage("promises.1")
	var corrupt *storage.CorruptError
	if _, err := promise.Open(disk, "/"); !errors.As(err, &corrupt) {
		t.Fatalf("with both damaged: %v", err)
	}
}

func entryAt(generation uint64) promise.Entry {
	return promise.Entry{Promised: generation, Lost: "damaged", Assignment: brokerapi.Assignment{
		Log: shard.Log, Shard: shard.Shard, Leader: "a", Generation: generation, Replication: &brokerapi.Replication{Members: []string{"a", "b"}},
	}}
}

func put(s *promise.Store, e promise.Entry) error {
	return s.Update(func(_ control.ShardRef, old *promise.Entry) { *old = e }, shard)
}

func TestPromisesOfAnMGP1FileOutlastItsReplacement(t *testing.T) {
	const promises9 = "4d475031010000000000000001000000000000000000000000000000000000000100000009000000000000003fb268ab"
	disk, other := memfs.New(rand.New(rand.NewPCG(1, 1))), control.ShardRef{Shard: 1}
	data, err := hex.DecodeString(promises9)
	check(t, err)
	check(t, vfs.WriteFile(disk, "promises.0", data))
	check(t, put(open(t, disk), entryAt(5)))
	s := open(t, disk)
	if got := s.Get(shard); !reflect.DeepEqual(got, entryAt(5)) || s.Get(other).Promised != 9 {
		t.Fatalf("read %+v and %+v", got, s.Get(other))
	}

	flipped := slices.Clone(data)
	flipped[36] ^= 1
	for _, damaged := range [][]byte{data[:10], data[:len(data)-1], append(slices.Clone(data), 0), flipped} {
		disk := memfs.New(rand.New(rand.NewPCG(1, 1)))
		check(t, vfs.WriteFile(disk, "promises.0", damaged))
		if _, err := promise.Open(disk, "/"); !errors.As(err, new(*storage.CorruptError)) {
			t.Errorf("%x: got %v", damaged, err)
		}
	}
}

func TestFullDiskKeepsEntriesThroughPowerLoss(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	disk := memfs.New(rng)
	put(open(t, disk), entryAt(1))
	promised := uint64(1)
	s := open(t, faultfs.Wrap(disk, &faultfs.Rule{Hook: func(c faultfs.Call) {
		if got := open(t, disk.Crash(rng)).Get(shard).Assignment.Generation; got < promised {
			t.Errorf("power loss before %s %s: generation %d, want %d", c.Op, c.Name, got, promised)
		}
	}}, &faultfs.Rule{Ops: []faultfs.Op{faultfs.Create}, Err: vfs.ErrFull}))
	for ; promised < 20; promised++ {
		if err := put(s, entryAt(promised+1)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestFailedUpdateIsNotReportedAsStored(t *testing.T) {
	disk := faultfs.Wrap(memfs.New(rand.New(rand.NewPCG(1, 1))))
	s := open(t, disk)
	disk.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Err: errors.New("I/O error")})
	if err := put(s, entryAt(3)); err == nil || s.Get(shard) != (promise.Entry{}) {
		t.Fatalf("error %v, entry %+v", err, s.Get(shard))
	}
}
