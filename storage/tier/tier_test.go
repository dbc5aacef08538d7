// SPDX-License-Identifier: Apache-2.0

package tier_test

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/storage/tier/tiertest"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
)

func newDisk(t *testing.T) *memfs.FS {
	disk := memfs.New(rand.New(rand.NewPCG(1, 1)))
	if err := tier.NewDir(disk, "/store").Create(); err != nil {
		t.Fatal(err)
	}
	return disk
}

func TestDir(t *testing.T) {
	tiertest.Conformance(t, func(t *testing.T) tier.Store { return tier.NewDir(newDisk(t), "/store") })
}

func TestInterruptibleDirOnDisk(t *testing.T) {
	tiertest.Conformance(t, func(t *testing.T) tier.Store { return tier.Interruptible(tier.NewDir(vfs.OS(), t.TempDir())) })
}

func put(ctx context.Context, s tier.Store, name string, data []byte) error {
	return s.Put(ctx, name, bytes.NewReader(data), int64(len(data)), md5.Sum(data))
}

// A power cut at any call of a Put leaves the whole object or none, and after the Put, the object.
func TestPowerCutDuringPut(t *testing.T) {
	data := bytes.Repeat([]byte("0123456789"), 30_000)
	for seed := range uint64(10) {
		disk, rng := newDisk(t), rand.New(rand.NewPCG(seed, 2))
		survives := func() bool {
			got, err := tier.NewDir(disk.Crash(rng), "/store").Get(t.Context(), "log/0/x", 0, 1<<20)
			if !errors.Is(err, tier.ErrNotFound) && !bytes.Equal(got, data) {
				t.Fatalf("seed %d: %d bytes survive: %v", seed, len(got), err)
			}
			return err == nil
		}
		cutting := faultfs.Wrap(disk, &faultfs.Rule{Hook: func(faultfs.Call) { survives() }})
		tiertest.Put(t, tier.NewDir(cutting, "/store"), "log/0/x", data)
		if !survives() {
			t.Fatalf("seed %d: the object is lost", seed)
		}
	}
}

// Brokers probe a shared store at the same time, and each deletion removes the directory if it is empty.
func TestPutOutlastsTheRemovalOfItsEmptyDirectory(t *testing.T) {
	disk := newDisk(t)
	other := tier.NewDir(disk, "/store")
	tiertest.Put(t, other, "probe/a", []byte{1})
	racing := faultfs.Wrap(disk, &faultfs.Rule{Ops: []faultfs.Op{faultfs.Create}, Max: 1, Hook: func(faultfs.Call) {
		if err := other.Delete(t.Context(), "probe/a"); err != nil {
			t.Error(err)
		}
	}})
	tiertest.Put(t, tier.NewDir(racing, "/store"), "probe/b", []byte{2})
	if got, err := other.Get(t.Context(), "probe/b", 0, 1); !bytes.Equal(got, []byte{2}) {
		t.Errorf("got %v: %v", got, err)
	}
}

func TestDirChangesNothingOutsideItsRoot(t *testing.T) {
	disk := newDisk(t)
	for _, name := range []string{"../x", "/x", "a/../../x", "", "."} {
		s := tier.NewDir(disk, "/store")
		if put(t.Context(), s, name, []byte{1}) == nil || s.Delete(t.Context(), name) == nil {
			t.Errorf("the name %q was accepted", name)
		}
	}
	unmounted := tier.NewDir(disk, "/mnt/store")
	if tier.Claim(t.Context(), unmounted, tier.Owner{Cluster: "c"}) == nil || unmounted.Create() == nil {
		t.Error("a store without a directory was written")
	}
	if names, _ := disk.List("/"); len(names) != 1 {
		t.Errorf("the disk has %v", names)
	}
}

func TestHungCallsAreAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := make(chan struct{})
		disk := newDisk(t)
		s := tier.Interruptible(tier.NewDir(faultfs.Wrap(disk, &faultfs.Rule{Hook: func(faultfs.Call) { <-back }}), "/store"))
		body := bytes.NewReader([]byte{1})
		for range 100 { // more than may be in flight
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := s.Put(ctx, "x", body, 1, md5.Sum([]byte{1})); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatal(err)
			}
			cancel()
		}
		close(back)
		synctest.Wait()
		if names, _ := disk.List("/store"); body.Len() != 1 || len(names) > 0 {
			t.Errorf("abandoned calls read the body, or left %v", names)
		}
		tiertest.Put(t, s, "x", []byte{1})
	})
}

const goodName = "0102000000000000000000000000000f/7/00000000000000000010-00000000000000000020-00000000000000000003-00000000000000ab"

func TestNames(t *testing.T) {
	want := tier.Name{Log: batch.LogID{1, 2, 15: 15}, Shard: 7, From: 10, To: 20, Generation: 3, Hash: 0xab}
	if got, ok := tier.ParseName(goodName); !ok || got != want || want.String() != goodName {
		t.Errorf("parsed %+v, %v; wrote %s", got, ok, want)
	}
	for _, bad := range []string{
		"", tier.OwnerName, goodName + "0", goodName + ".1.tmp", strings.ToUpper(goodName), strings.Replace(goodName, "/7/", "/07/", 1),
		strings.Replace(goodName, "20-", "10-", 1),
	} {
		if _, ok := tier.ParseName(bad); ok {
			t.Errorf("%q was accepted", bad)
		}
	}
}

func FuzzName(f *testing.F) {
	f.Add(goodName)
	f.Add(tier.Name{Shard: math.MaxUint32, To: math.MaxUint64, Generation: math.MaxUint64, Hash: math.MaxUint64}.String())
	f.Fuzz(func(t *testing.T, text string) {
		if name, ok := tier.ParseName(text); ok && !strings.HasPrefix(text, tier.ShardPrefix(name.Log, name.Shard)) {
			t.Errorf("%q was parsed as %+v", text, name)
		}
	})
}

func TestEmptyPrefixListsTheWholeDir(t *testing.T) {
	s := tier.NewDir(newDisk(t), "/store")
	for _, name := range []string{"OWNER", "a/0/x", "lost+found/1"} {
		tiertest.Put(t, s, name, []byte("x"))
	}
	if got, err := s.List(t.Context(), ""); err != nil || len(got) != 2 || got[0].Name != "OWNER" || got[1].Name != "a/0/x" {
		t.Errorf("got %v and %v", got, err)
	}
}
