// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func TestColdBacklogIsCountedAndExpiresAfterOneDownload(t *testing.T) {
	for _, dead := range []bool{false, true} {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			x := startBilled(t, b, control.LogSpec{})
			x.fill(300, func(i int, r *client.Record) {
				switch i / 5 % 3 {
				case 1:
					r.TTL = 3 * time.Minute
				case 2:
					r.Delay = 7 * time.Minute
				}
			})
			g := x.group(client.GroupConfig{DeadLetterExpired: dead})
			must(0, g.Seek(t.Context(), client.PlaceTime(x.times[15])))(t)
			want := func(oldest int, ready, delayed uint64) {
				t.Helper()
				info := must(g.Info(t.Context(), client.Counted()))(t)
				ended := uint64(x.records-oldest) - ready - delayed
				if !info.Exact || info.Ready != ready || info.Delayed != delayed || !info.Oldest.Equal(x.times[oldest]) || (dead && info.Dead != ended) {
					t.Fatalf("want %d ready and %d delayed since %v, got %+v", ready, delayed, x.times[oldest], info)
				}
			}
			want(15, 190, 95)
			x.replay() // displaces what the count has downloaded
			x.takeBill()
			time.Sleep(5 * time.Minute)
			want(15, 95, 95)
			time.Sleep(3 * time.Minute)
			want(15, 190, 0)
			if got := x.takeBill(); got.downloaded >= billedValue {
				t.Errorf("after the first count: %+v", got)
			}

			must(0, g.Seek(t.Context(), client.PlaceEarliest()))(t)
			time.Sleep(150 * time.Second)
			want(0, 200, 0)
		})
	}
}

func TestPriorityOvertakesAColdBacklog(t *testing.T) {
	for _, ttl := range []time.Duration{0, time.Hour} {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			x := startBilled(t, b, control.LogSpec{})
			x.fill(256, func(i int, r *client.Record) {
				r.TTL = ttl
				if i == 150 { // nothing near the group's position shows that the stream has priorities
					r.Priority = 1
				}
			})
			if at := slices.Index(x.work(client.GroupConfig{}), 150); at > 20 {
				t.Errorf("with a TTL of %v, the urgent message came after %d others", ttl, at)
			}
		})
	}
}

func TestBlockedKeyInAColdBacklogDelaysNoOther(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBilled(t, b, control.LogSpec{})
		x.fill(256, func(i int, r *client.Record) {
			if i != 200 {
				r.Key = []byte("blocked")
			}
		})
		if at := slices.Index(x.work(client.GroupConfig{OrderByKey: true}), 200); at != 1 {
			t.Errorf("the other key came after %d messages", at)
		}
	})
}
