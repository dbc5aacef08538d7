// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

// A cache's disk fills up repeatedly, also during a start. Puts are then refused and reads
// continue. Writes and compaction resume when space is freed, and no files leak.
func TestCacheOnAFullDisk(t *testing.T) {
	Run(t, 3, func(t *testing.T, b *Bubble) {
		n := b.Start()
		spec := control.CacheSpec{Name: "c", SegmentBytes: new(int64(8 << 10))}
		if _, err := n.API().CreateCache(t.Context(), control.DefaultTenant, control.DefaultNamespace, spec); err != nil {
			t.Fatal(err)
		}
		c := n.Connect()
		k := c.Cache("c")
		want := map[string]uint64{}
		put := func(key string) {
			t.Helper()
			v, err := k.Put(t.Context(), key, make([]byte, 200))
			if err != nil {
				t.Fatalf("put %s: %v", key, err)
			}
			want[key] = v
		}
		look := func(when string) {
			t.Helper()
			for key, version := range want {
				if e, err := k.Get(t.Context(), key); err != nil || e.Version != version {
					t.Errorf("%s: %s has version %d, want %d: %v", when, key, e.Version, version, err)
				}
			}
		}
		for i := range 50 {
			put(fmt.Sprint("stays/", i))
		}
		for cycle := range 6 {
			n.Disk().SetCapacity(4 << 10)
			eventually(t, "the disk to count as full", func() bool {
				_, err := c.Publisher("c", client.WithDeliveryTimeout(time.Second)).Publish(t.Context(), client.Record{Key: []byte("probe"), Value: []byte("x")})
				return errors.Is(err, client.ErrStorageFull)
			})
			look("on a full disk")
			if cycle%2 == 1 {
				n.PowerCut(nil)
				n.Boot()
				look("started on a full disk")
			}
			n.Disk().SetCapacity(0)
			for i := range 120 {
				put(fmt.Sprint("often/", i%4))
			}
			look("after freeing disk space")
		}
		eventually(t, "compaction to pass offset 200", func() bool {
			s := must(c.Subscribe(t.Context(), "c", client.FromOffset(0, 200)))(t)
			defer s.Close()
			for r, err := range s.Records(t.Context()) {
				return err == nil && r.Offset > 200
			}
			return false
		})
		time.Sleep(30 * time.Second) // let the last compaction end
		files := list(t, n.Disk(), n.cfg.Dir+"/shards")
		time.Sleep(time.Minute)
		if now := list(t, n.Disk(), n.cfg.Dir+"/shards"); len(now) != len(files) {
			t.Errorf("an idle minute left %d files, want %d as before: %v", len(now), len(files), now)
		}
		for _, name := range files {
			if strings.HasSuffix(name, vfs.TempSuffix) {
				t.Errorf("temporary file %s was not removed", name)
			}
		}
		look("at the end")
	})
}

// list names the files below a directory.
func list(t *testing.T, fs vfs.FS, dir string) (files []string) {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		return []string{dir}
	}
	for _, name := range names {
		files = append(files, list(t, fs, dir+"/"+name)...)
	}
	return files
}

// Calls arrive more often than the window lasts, so a counter that restarted its lifetime would never end.
func TestRateLimitCounterEndsWithItsWindow(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		must(n.API().CreateCache(t.Context(), "default", "default", control.CacheSpec{Name: "c", TTL: new(control.Duration(time.Hour))}))(t)
		k := n.Connect().Cache("c")
		for call := range int64(9) {
			sum, _, err := k.Add(t.Context(), "calls", 1, client.InitialTTL(10*time.Second))
			if want := call%3 + 1; err != nil || sum != want {
				t.Fatalf("call %d: got %d, %v, want %d", call, sum, err, want)
			}
			time.Sleep(4 * time.Second)
		}
		if _, err := k.Get(t.Context(), "calls"); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("after the last window: got %v, want no counter", err)
		}
	})
}
