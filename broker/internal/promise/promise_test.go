// SPDX-License-Identifier: Apache-2.0

package promise_test

import (
	"errors"
	"math/rand/v2"
	"testing"

	"margay.dev/broker/internal/promise"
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
		if got := open(t, disk.Crash(rng)).Get(shard); got < promised {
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
		data, _ := vfs.ReadFile(disk, name, 1<<10)
		data[len(data)-12] ^= 1
		vfs.WriteFile(disk, name, data)
	}
	for _, name := range []string{"promises.0", "promises.1"} { // opening repairs the first
		damage(name)
		if got := open(t, disk).Get(shard); got != 5 {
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
