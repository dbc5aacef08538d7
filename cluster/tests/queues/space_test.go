// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// footprint returns the queue's bytes on disk, and those that count for its quota.
func (w *world) footprint() (disk, live int64) {
	w.t.Helper()
	for l, err := range w.n.API().LogUsage(w.t.Context(), control.UsageQuery{}) {
		if err != nil {
			w.t.Fatal(err)
		}
		if l.Usage.LiveBytes != nil {
			return *l.Usage.Bytes, *l.Usage.LiveBytes
		}
	}
	w.t.Fatal("the queue has no usage")
	return 0, 0
}

func TestAckedJobsStopCountingAndLeaveTheDisk(t *testing.T) {
	for name, then := range map[string]func(*world){"one leader": func(*world) {}, "a restart": (*world).kill} {
		t.Run(name, func(t *testing.T) {
			spec := &control.QueueSpec{SegmentBytes: new(int64(256 << 10))}
			run(t, spec, client.GroupConfig{Filter: client.MatchKeys("job"), AckWait: time.Hour}, func(t *testing.T, w *world) {
				for range 30 {
					w.pushRecord(client.Record{Key: []byte("job"), Value: noise(64 << 10)})
					w.pushKeys("e", "e")
				}
				w.ack(w.consume("k").nextN(30)...)
				then(w)
				w.info() // waits for the filter's scan
				if _, live := w.footprint(); live > 16<<10 {
					t.Errorf("60 small events count as %d bytes", live)
				}
				time.Sleep(35 * time.Second)
				if disk, live := w.footprint(); disk > 300<<10 || live == 0 {
					t.Errorf("60 small events take %d bytes, and count as %d", disk, live)
				}
			})
		})
	}
}

func TestQueueWithoutGroupsFreesLargeExpiredMessages(t *testing.T) {
	run(t, &control.QueueSpec{SegmentBytes: new(int64(256 << 10))}, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.must(w.g.Delete(t.Context()))
		for range 20 {
			w.pushRecord(client.Record{Value: noise(64 << 10), TTL: 5 * time.Second})
			w.push("a", "b")
		}
		time.Sleep(35 * time.Second)
		if disk, _ := w.footprint(); disk > 300<<10 {
			t.Errorf("40 small messages take %d bytes", disk)
		}
	})
}

func TestPurgeCountsEachMessageOnce(t *testing.T) {
	t.Run("overlapping filters", func(t *testing.T) {
		run(t, &control.QueueSpec{Shards: new(2)}, client.GroupConfig{Filter: client.MatchKeys("a/#")}, func(t *testing.T, w *world) {
			w.must(w.q.Group("h").Ensure(t.Context(), client.GroupConfig{Filter: client.MatchKeys("+/+")}))
			w.pushKeys("a/1", "a/2", "a/3", "unmatched")
			w.kill()
			if n, err := w.q.Purge(t.Context()); n != 4 || err != nil {
				t.Errorf("purged %d, %v; want 4", n, err)
			}
		})
	})
	t.Run("different backlogs", func(t *testing.T) {
		run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
			h := w.q.Group("h")
			w.must(h.Ensure(t.Context(), client.GroupConfig{}))
			ids := w.push("1", "2", "3", "4", "5")
			_, err := w.g.Cancel(t.Context(), ids[0], ids[1], ids[4])
			w.must(err)
			_, err = h.Cancel(t.Context(), ids[2:]...)
			w.must(err)
			w.must(w.consume("k", client.MaxInFlight(1)).next().Reject(t.Context(), "no"))
			if n, err := w.q.Purge(t.Context()); n != 4 || err != nil {
				t.Errorf("purged %d, %v; want 4", n, err)
			}
		})
	})
}
