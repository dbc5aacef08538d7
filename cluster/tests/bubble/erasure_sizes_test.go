// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// order returns a repetitive JSON document of about 1 KiB.
func order(i int) []byte {
	return fmt.Appendf(nil, `{"order":%d,"items":[%s]}`, i, bytes.Repeat([]byte(`{"sku":"A-1001","quantity":1,"status":"reserved"},`), 20))
}

// logBytes returns the size of the segments of a stopped broker, which have no preallocated space.
func (x *cramped) logBytes() (size int64) {
	n := x.nodes["b1"]
	n.Stop()
	for _, file := range n.files("", ".seg") {
		size += must(n.disk.Stat(file))(x.t).Size
	}
	n.Boot()
	x.awaitOnline()
	return size
}

func TestRelocatedValuesStayCompressed(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startCramped(t, b, 1, 0, control.PresetCache, noTombstones(1))
		cache := x.Connect(client.WithCompression(client.Zstd)).Cache("s")
		for i := range 3000 {
			key := fmt.Sprint("k", i)
			x.live[key] = order(i)
			cache.PutAsync(t.Context(), key, order(i))
		}
		must(0, cache.Flush(t.Context()))(t)
		before := x.logBytes()
		for range 2 {
			must(x.c.Cache("s").Put(t.Context(), "k2999", order(2999)))(t)
			x.leave(1 << 20) // far less than the uncompressed values
			must(x.compact())(t)
			if after := x.logBytes(); after > 2*before {
				t.Fatalf("the log has grown from %d to %d bytes", before, after)
			}
		}
		x.wantLiveValues()
		if e := must(x.c.Cache("s").Get(t.Context(), "k7"))(t); !bytes.Equal(e.Value, order(7)) {
			t.Errorf("a get returned %.40q", e.Value)
		}
	})
}

func TestRelocatedJobsCountWithTheirCompressedSize(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startCramped(t, b, 1, 0, control.PresetQueue, control.LogSpec{MaxBytes: new(int64(1 << 20))})
		x.fillQueue(2000, client.Zstd, order)
		must(x.compact())(t)
		time.Sleep(15 * time.Second)
		x.wantLiveJobs()
		x.live["last"] = []byte("fits")
		x.push("last", "fits")
		consumer := must(x.c.Queue("s").Consume(t.Context(), "g"))(t)
		defer consumer.Close()
		for range len(x.live) {
			m := must(nextMessage(timeout(t, patience), consumer))(t)
			if !bytes.Equal(m.Value, x.live[string(m.Key)]) {
				t.Fatalf("job %s has the value %.40q", m.Key, m.Value)
			}
			delete(x.live, string(m.Key))
			m.AckAsync()
		}
	})
}

// fillWithUnselectedJobs fills a queue with jobs that have a TTL, and that its group does not select. It returns the
// error of the last push.
func fillWithUnselectedJobs(t *testing.T, b *Bubble, jobs int, ttl time.Duration) (x *cramped, last error) {
	x = startCramped(t, b, 1, 0, control.PresetQueue, control.LogSpec{MaxBytes: new(int64(1 << 20))})
	queue := x.c.Queue("s")
	must(0, queue.Group("g").Ensure(t.Context(), client.GroupConfig{Filter: &client.KeyFilter{Prefixes: []string{"job"}}}))(t)
	x.live["job"], x.live["later"] = []byte("selected"), []byte("alive")
	x.push("job", "selected")
	time.Sleep(70 * time.Second) // the scan for expired messages that follows a new group ends
	x.push("later", "alive", client.TTL(time.Hour))
	for range jobs {
		_, last = queue.Push(t.Context(), client.Record{Key: []byte(secret), Value: make([]byte, 32<<10)}, client.TTL(ttl))
	}
	return x, last
}

func TestExpiredMessagesThatNoGroupSelectsAreFreed(t *testing.T) {
	const fit = 32 // the last of these jobs crosses the limit
	for name, c := range map[string]struct {
		jobs int
		wait time.Duration
	}{"soon after a refusal": {fit + 1, 8 * time.Second}, "by the periodic scan": {fit, 70 * time.Second}} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x, err := fillWithUnselectedJobs(t, b, c.jobs, 5*time.Second)
				if errors.Is(err, client.ErrStorageFull) != (c.jobs > fit) {
					t.Fatalf("the last push ended with %v", err)
				}
				time.Sleep(c.wait)
				x.push("job", "fits again")
			})
		})
	}
}

func TestExpiredMessagesThatNoGroupSelectsAreErased(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, err := fillWithUnselectedJobs(t, b, 3, time.Second)
		must(0, err)(t)
		x.live["job/expired"] = []byte("for the group to pass")
		x.push("job/expired", "for the group to pass", client.TTL(time.Second))
		time.Sleep(2 * time.Second)
		if result := must(x.compact())(t); result.Kept.Records != 3 {
			t.Errorf("the compaction has kept %+v, want 3 messages", result.Kept)
		}
		x.wantGone(secret)
		for _, value := range x.live {
			if !x.holds(string(value), ".seg") {
				t.Errorf("the message %q is lost", value)
			}
		}
	})
}
