// SPDX-License-Identifier: Apache-2.0

package compaction_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/keyindex"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// A cache compacts its oldest segment automatically and relocates the live records. It reopens with
// the same contents from its snapshot, from a damaged one, and without one.
func TestCacheCompactsItsOldestSegment(t *testing.T) {
	fs := memfs.New(rand.New(rand.NewPCG(1, 1)))
	l := hosttest.Log(hosttest.KeepNewest)
	p := hosttest.NewPlane(l)
	r := hosttest.Start(t, fs, p)
	h := hosttest.Hold(t, r, l)
	want := map[string]string{}
	put := func(key, val string) {
		t.Helper()
		if _, err := h.Put(key, val); err != nil {
			t.Fatal(err)
		}
		want[key] = val
	}
	for i := range 20 {
		put(fmt.Sprintf("old%d", i), fmt.Sprintf("%0300d", i))
	}
	for i := range 800 {
		put(fmt.Sprintf("busy%d", i%5), fmt.Sprintf("%0300d", i))
	}
	// The segments are checked when one fills up.
	hosttest.Eventually(t, "the oldest segment to be deleted", func() bool {
		put("busy0", fmt.Sprintf("%0300d", 1))
		st, _ := h.Shard.LogState()
		return h.Shard.View().Start.Offset > 20 && st.Bytes < 5*16<<10
	})
	for key, val := range want {
		h.Want(key, val)
	}
	snapshot := path.Join(r.Dir.ShardDir(l.ID, 0), keyindex.FileName)
	for _, damage := range []string{"", "damaged", "gone"} {
		v := h.Shard.View()
		r.Stop()
		switch damage {
		case "damaged":
			f, err := fs.OpenFile(snapshot)
			if err == nil {
				_, err = f.WriteAt([]byte("x"), 40)
			}
			if err != nil && !strings.Contains(err.Error(), "not exist") {
				t.Fatal(err)
			}
		case "gone":
			_ = fs.Remove(snapshot) // a small log has none
		}
		r = hosttest.Start(t, fs, p)
		h = hosttest.Hold(t, r, l)
		for key, val := range want {
			h.Want(key, val)
		}
		if n := h.Keys().Len(); n != len(want) {
			t.Fatalf("%s: %d keys, want %d", damage, n, len(want))
		}
		if h.Shard.View().Start != v.Start {
			t.Fatalf("%s: starts at %+v, was %+v", damage, h.Shard.View().Start, v.Start)
		}
	}
}

// A memory log is compacted in the same way. It refuses records that do not fit, and loses no key.
func TestCompactionInMemory(t *testing.T) {
	l := hosttest.Log(func(l *control.Log) {
		l.Keep, l.MaxKeys, l.Storage, l.Fsync = control.KeepNewest, 1000, control.StorageMemory, control.FsyncAlways
	})
	r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l))
	h := hosttest.Hold(t, r, l)
	val := strings.Repeat("x", 1<<20)
	put := func(key string) *code.Error {
		_, err := h.Put(key, val)
		return err
	}
	for i := range 20 {
		if err := put(fmt.Sprintf("old%d", i)); err != nil {
			t.Fatal(err)
		}
	}
	for range 200 { // far more than a log in memory holds
		hosttest.Eventually(t, "memory to be freed", func() bool { return put("busy") == nil })
	}
	for i := range 20 {
		h.Want(fmt.Sprintf("old%d", i), val)
	}
	var refused *code.Error
	for i := 0; i < 100 && refused == nil; i++ {
		refused = put(fmt.Sprintf("new%d", i))
	}
	hosttest.WantRefusal(t, refused, code.StorageFull)
	h.Want("old0", val)
}

// A memory log that is full of live keys accepts records again once they expire or are deleted.
func TestFullMemoryRecoversWhenKeysExpire(t *testing.T) {
	val := bytes.Repeat([]byte("x"), 1<<20)
	ways := map[string]func(h *hosttest.Holder, ahead *atomic.Int64){
		"expiry": func(_ *hosttest.Holder, ahead *atomic.Int64) { ahead.Store(int64(2 * time.Hour)) },
		"deletion": func(h *hosttest.Holder, _ *atomic.Int64) {
			for i := range 30 {
				if _, err := h.Send(batch.Record{Key: fmt.Appendf(nil, "k%d", i), Timestamp: 1}); err != nil {
					t.Fatalf("delete of k%d: %v", i, err)
				}
			}
		},
	}
	for name, empty := range ways {
		t.Run(name, func(t *testing.T) {
			l := hosttest.Log(func(l *control.Log) {
				l.Keep, l.MaxKeys, l.Storage, l.Fsync = control.KeepNewest, 1000, control.StorageMemory, control.FsyncAlways
			})
			var ahead atomic.Int64
			r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l), func(c *host.Config) {
				c.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
			})
			h := hosttest.Hold(t, r, l)
			var refused *code.Error
			for i := 0; i < 100 && refused == nil; i++ {
				_, refused = h.Send(batch.Record{Key: fmt.Appendf(nil, "k%d", i), Value: val, Timestamp: 1, TTL: time.Hour})
			}
			hosttest.WantRefusal(t, refused, code.StorageFull)
			empty(h, &ahead)
			hosttest.Eventually(t, "memory to be freed", func() bool { _, err := h.Put("again", string(val)); return err == nil })
			h.Want("again", string(val))
		})
	}
}

// A large segment is relocated in several steps, each resuming where the last ended, even inside a
// batch.
func TestCompactionInSeveralSteps(t *testing.T) {
	l := hosttest.Log(func(l *control.Log) { l.Keep, l.MaxKeys, l.SegmentBytes = control.KeepNewest, 100_000, 2<<20 })
	r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l))
	h := hosttest.Hold(t, r, l)
	put := func(from, n int, val string) {
		t.Helper()
		recs := make([]batch.Record, n)
		for i := range recs {
			recs[i] = batch.Record{Key: fmt.Appendf(nil, "k%d", from+i), Value: []byte(val), Timestamp: 1}
		}
		h.Correlation++
		if _, err := hosttest.Ask(t, h.Shard, h.Answers, hosttest.RequestOf(t, h.Answers, h.Correlation, recs...)); err != nil {
			t.Fatal(err)
		}
	}
	live := strings.Repeat("x", 733)
	for i := range 3 { // batches of 700 KiB fill most of the first segment, and all are live
		put(i*1000, 1000, live)
	}
	for i := range 12 {
		put(3000, 1000, fmt.Sprintf("%0733d", i))
	}
	hosttest.Eventually(t, "the oldest segment to be deleted", func() bool {
		put(3000, 100, live)
		return h.Shard.View().Start.Offset >= 3000
	})
	for i := range 3000 {
		h.Want(fmt.Sprintf("k%d", i), live)
	}
}

// Tiny records grow when they are relocated, but their compaction must not count as futile.
// Segments are deleted one after another without a pause, while the clock is stopped.
func TestCompactionOfSmallRecords(t *testing.T) {
	at := time.Now()
	l := hosttest.Log(hosttest.KeepNewest)
	l.MaxKeys = 100_000
	r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l), func(c *host.Config) {
		c.Wall = func() time.Time { return at }
	})
	h := hosttest.Hold(t, r, l)
	put := func(from, by int, value []byte) {
		t.Helper()
		recs := make([]batch.Record, 0, 100)
		for i := range 100 {
			recs = append(recs, batch.Record{Key: fmt.Appendf(nil, "k%d", from+i*by), Value: value, Timestamp: 1})
		}
		h.Correlation++
		if _, err := hosttest.Ask(t, h.Shard, h.Answers, hosttest.RequestOf(t, h.Answers, h.Correlation, recs...)); err != nil {
			t.Fatal(err)
		}
	}
	const keys = 10_000
	for from := 0; from < keys; from += 100 {
		put(from, 1, []byte("x"))
	}
	for from := 0; from < keys; from += 200 { // delete every second key
		put(from, 2, nil)
	}
	hosttest.Eventually(t, "the oldest segments to be deleted", func() bool {
		for range 10 {
			put(1_000_000, 1, []byte("x"))
		}
		return h.Shard.View().Start.Offset >= keys
	})
	if n := h.Keys().Len(); n != keys/2+100 {
		t.Fatalf("%d keys, want %d", n, keys/2+100)
	}
	h.Want("k9999", "x")
}

// A segment of several parts is compacted through the same buffers.
func TestCompactionKeepsValuesAcrossParts(t *testing.T) {
	l := hosttest.Log(hosttest.KeepNewest)
	l.SegmentBytes = 3 << 20
	h := hosttest.Hold(t, hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l)), l)
	const keys = 100
	value := func(i int) string { return strings.Repeat(fmt.Sprint(i, ","), 150*i) } // the first is empty
	put := func(key, val string) {
		if _, err := h.Put(key, val); err != nil {
			t.Fatal(err)
		}
	}
	for i := range keys {
		put(fmt.Sprint(i), value(i))
	}
	for range 60 {
		put("busy", strings.Repeat("x", 256<<10))
	}
	hosttest.Eventually(t, "a compaction", func() bool { return h.Shard.View().Start.Offset >= keys })
	for i := range keys {
		h.Want(fmt.Sprint(i), value(i))
	}
}

func TestCompactionWaitsForTheHistoryPoolAndPutsDoNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, h := hosttest.StartWith(t, hosttest.KeepNewest, "old")
		h.Want("old", "value") // the key index is built
		free := r.FillHistory()
		for i := range 800 {
			if _, err := h.Put("busy", fmt.Sprintf("%0300d", i)); err != nil {
				t.Fatal(err)
			}
		}
		h.Want("old", "value")
		synctest.Wait()
		if start, waiting := h.Shard.View().Start.Offset, r.Host.History().Waiting(); start != 0 || waiting != 1 {
			t.Errorf("with a full pool, the log starts at %d and %d jobs wait", start, waiting)
		}
		free()
		hosttest.Eventually(t, "the oldest segment to be deleted", func() bool { return h.Shard.View().Start.Offset > 0 })
	})
}
