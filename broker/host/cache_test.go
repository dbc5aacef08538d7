// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
	"margay.dev/storage/keyindex"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// keeps is a log that keeps the newest record of each key, in small segments.
func keeps(l *control.Log) {
	l.Keep, l.MaxKeys, l.SegmentBytes = control.KeepNewest, 1000, 16<<10
}

// holder publishes to a shard and reads it by key.
type holder struct {
	t    *testing.T
	s    *host.Shard
	a    *hosttest.Answers
	corr uint64
}

func hold(t *testing.T, r *hosttest.Rig, l control.Log) *holder {
	t.Helper()
	return &holder{t: t, s: r.Shard(l.ID, 0), a: hosttest.NewAnswers()}
}

func (h *holder) put(key, val string, edit ...func(*host.Request)) (shard.Ack, *code.Error) {
	h.t.Helper()
	return h.send(batch.Record{Key: []byte(key), Value: []byte(val), Timestamp: 1}, edit...)
}

func (h *holder) send(rec batch.Record, edit ...func(*host.Request)) (shard.Ack, *code.Error) {
	h.t.Helper()
	h.corr++
	r := hosttest.RequestOf(h.t, h.a, h.corr, rec)
	for _, f := range edit {
		f(r)
	}
	return ask(h.t, h.s, h.a, r)
}

// keys waits for the key index and returns it.
func (h *holder) keys() *keyindex.Index {
	h.t.Helper()
	var x *keyindex.Index
	hosttest.Eventually(h.t, "the key index", func() bool {
		var err *code.Error
		x, err = h.s.Keys(hosttest.Within(h.t))
		return err == nil
	})
	return x
}

func (h *holder) want(key, want string) {
	h.t.Helper()
	hosttest.Eventually(h.t, "a read that does not race with compaction", func() bool {
		e, ok := h.keys().Get([]byte(key))
		if !ok {
			h.t.Fatalf("key %s is not in the index", key)
		}
		stored, err := h.s.Read(nil, e.Sequence, 1)
		if err != nil || len(stored) == 0 { // the index is updated before Read sees the batch
			return false
		}
		r, err := shard.FindRecord(batch.Batch(stored), e.Offset)
		if err != nil || string(r.Value) != want {
			h.t.Fatalf("%s holds %.20q, %v; want %.20q", key, r.Value, err, want)
		}
		return true
	})
}

// A cache compacts its oldest segment automatically and relocates the live records. It reopens with
// the same contents from its snapshot, from a damaged one, and without one.
func TestCacheCompactsItsOldestSegment(t *testing.T) {
	fs := memfs.New(rand.New(rand.NewPCG(1, 1)))
	l := hosttest.Log(keeps)
	p := hosttest.NewPlane(l)
	r := hosttest.Start(t, fs, p)
	h := hold(t, r, l)
	want := map[string]string{}
	put := func(key, val string) {
		t.Helper()
		if _, err := h.put(key, val); err != nil {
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
		st, _ := h.s.LogState()
		return h.s.View().Start.Offset > 20 && st.Bytes < 5*16<<10
	})
	for key, val := range want {
		h.want(key, val)
	}
	snapshot := path.Join(r.Dir.ShardDir(l.ID, 0), keyindex.FileName)
	for _, damage := range []string{"", "damaged", "gone"} {
		v := h.s.View()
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
		h = hold(t, r, l)
		for key, val := range want {
			h.want(key, val)
		}
		if n := h.keys().Len(); n != len(want) {
			t.Fatalf("%s: %d keys, want %d", damage, n, len(want))
		}
		if h.s.View().Start != v.Start {
			t.Fatalf("%s: starts at %+v, was %+v", damage, h.s.View().Start, v.Start)
		}
	}
}

// A key that expired while the shard had no leader is absent at once, and its tombstone is written
// automatically.
func TestKeysThatExpiredWithoutALeader(t *testing.T) {
	fs := memfs.New(rand.New(rand.NewPCG(1, 1)))
	l := hosttest.Log(keeps)
	p := hosttest.NewPlane(l)
	r := hosttest.Start(t, fs, p)
	h := hold(t, r, l)
	h.corr++
	q := hosttest.RequestOf(t, h.a, h.corr, batch.Record{Key: []byte("k"), Value: []byte("v"), Timestamp: 1, TTL: time.Hour})
	if _, err := ask(t, h.s, h.a, q); err != nil {
		t.Fatal(err)
	}
	r.Stop()
	r = hosttest.Start(t, fs, p, func(c *host.Config) {
		c.Wall = func() time.Time { return time.Now().Add(2 * time.Hour) }
	})
	h = hold(t, r, l)
	hosttest.Eventually(t, "the tombstone", func() bool { return h.s.View().Ceiling == 2 })
	if _, ok := h.keys().Get([]byte("k")); ok {
		t.Fatal("the expired key is still in the index")
	}
}

// A memory log is compacted in the same way. It refuses records that do not fit, and loses no key.
func TestCompactionInMemory(t *testing.T) {
	l := hosttest.Log(func(l *control.Log) {
		l.Keep, l.MaxKeys, l.Storage, l.Fsync = control.KeepNewest, 1000, control.StorageMemory, control.FsyncAlways
	})
	r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l))
	h := hold(t, r, l)
	val := strings.Repeat("x", 1<<20)
	put := func(key string) *code.Error {
		_, err := h.put(key, val)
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
		h.want(fmt.Sprintf("old%d", i), val)
	}
	var refused *code.Error
	for i := 0; i < 100 && refused == nil; i++ {
		refused = put(fmt.Sprintf("new%d", i))
	}
	wantRefusal(t, refused, code.StorageFull)
	h.want("old0", val)
}

// A memory log that is full of live keys accepts records again once they expire or are deleted.
func TestFullMemoryRecoversWhenKeysExpire(t *testing.T) {
	val := bytes.Repeat([]byte("x"), 1<<20)
	ways := map[string]func(h *holder, ahead *atomic.Int64){
		"expiry": func(_ *holder, ahead *atomic.Int64) { ahead.Store(int64(2 * time.Hour)) },
		"deletion": func(h *holder, _ *atomic.Int64) {
			for i := range 30 {
				if _, err := h.send(batch.Record{Key: fmt.Appendf(nil, "k%d", i), Timestamp: 1}); err != nil {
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
			h := hold(t, r, l)
			var refused *code.Error
			for i := 0; i < 100 && refused == nil; i++ {
				_, refused = h.send(batch.Record{Key: fmt.Appendf(nil, "k%d", i), Value: val, Timestamp: 1, TTL: time.Hour})
			}
			wantRefusal(t, refused, code.StorageFull)
			empty(h, &ahead)
			hosttest.Eventually(t, "memory to be freed", func() bool { _, err := h.put("again", string(val)); return err == nil })
			h.want("again", string(val))
		})
	}
}

// A key that was reported as absent stays absent if the clock steps back, for readers and writers.
func TestExpiryWithAClockThatGoesBack(t *testing.T) {
	var ahead atomic.Int64
	l := hosttest.Log(keeps)
	r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l), func(c *host.Config) {
		c.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	})
	h := hold(t, r, l)
	h.corr++
	q := hosttest.RequestOf(t, h.a, h.corr, batch.Record{Key: []byte("k"), Value: []byte("v"), Timestamp: 1, TTL: time.Hour})
	if _, err := ask(t, h.s, h.a, q); err != nil {
		t.Fatal(err)
	}
	e, ok := h.keys().Get([]byte("k"))
	if v := h.s.View(); !ok || !v.Holds(e, h.s.Now()) {
		t.Fatal("the key is absent before its expiry")
	}
	ahead.Store(int64(2 * time.Hour))
	v := h.s.View()
	if v.Holds(e, h.s.Now()) {
		t.Fatal("the key is present after its expiry")
	}
	ahead.Store(0)
	if v.Holds(e, h.s.Now()) {
		t.Fatal("the key reappeared after the clock stepped back")
	}
	if _, err := h.put("k", "w", func(r *host.Request) { r.Publish.Conditions = []shard.Condition{{}} }); err != nil {
		t.Fatalf("conditional create of the expired key: %v", err)
	}
}

// A large segment is relocated in several steps, each resuming where the last ended, even inside a
// batch.
func TestCompactionInSeveralSteps(t *testing.T) {
	l := hosttest.Log(func(l *control.Log) { l.Keep, l.MaxKeys, l.SegmentBytes = control.KeepNewest, 100_000, 2<<20 })
	r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l))
	h := hold(t, r, l)
	put := func(from, n int, val string) {
		t.Helper()
		recs := make([]batch.Record, n)
		for i := range recs {
			recs[i] = batch.Record{Key: fmt.Appendf(nil, "k%d", from+i), Value: []byte(val), Timestamp: 1}
		}
		h.corr++
		if _, err := ask(t, h.s, h.a, hosttest.RequestOf(t, h.a, h.corr, recs...)); err != nil {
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
		return h.s.View().Start.Offset >= 3000
	})
	for i := range 3000 {
		h.want(fmt.Sprintf("k%d", i), live)
	}
}

// Tiny records grow when they are relocated, but their compaction must not count as futile.
// Segments are deleted one after another without a pause, while the clock is stopped.
func TestCompactionOfSmallRecords(t *testing.T) {
	at := time.Now()
	l := hosttest.Log(keeps)
	l.MaxKeys = 100_000
	r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l), func(c *host.Config) {
		c.Wall = func() time.Time { return at }
	})
	h := hold(t, r, l)
	put := func(from, by int, value []byte) {
		t.Helper()
		recs := make([]batch.Record, 0, 100)
		for i := range 100 {
			recs = append(recs, batch.Record{Key: fmt.Appendf(nil, "k%d", from+i*by), Value: value, Timestamp: 1})
		}
		h.corr++
		if _, err := ask(t, h.s, h.a, hosttest.RequestOf(t, h.a, h.corr, recs...)); err != nil {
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
		return h.s.View().Start.Offset >= keys
	})
	if n := h.keys().Len(); n != keys/2+100 {
		t.Fatalf("%d keys, want %d", n, keys/2+100)
	}
	h.want("k9999", "x")
}

// A segment of several parts is compacted through the same buffers.
func TestCompactionKeepsValuesAcrossParts(t *testing.T) {
	l := hosttest.Log(keeps)
	l.SegmentBytes = 3 << 20
	h := hold(t, hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l)), l)
	const keys = 100
	value := func(i int) string { return strings.Repeat(fmt.Sprint(i, ","), 150*i) } // the first is empty
	put := func(key, val string) {
		if _, err := h.put(key, val); err != nil {
			t.Fatal(err)
		}
	}
	for i := range keys {
		put(fmt.Sprint(i), value(i))
	}
	for range 60 {
		put("busy", strings.Repeat("x", 256<<10))
	}
	hosttest.Eventually(t, "a compaction", func() bool { return h.s.View().Start.Offset >= keys })
	for i := range keys {
		h.want(fmt.Sprint(i), value(i))
	}
}
