// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/wire/control"
)

// reachWatchBuffer leaves a watch unread. Buffered changes then take no time to read, while those
// that overflowed need a round trip to the broker. None may be lost.
func reachWatchBuffer(w *world) (overflowed, resumed error) {
	const size = 32 << 10
	const fit = client.DefaultWatchBuffer / size
	w.must(errOf(w.n.API().CreateCache(w.promptly(), control.DefaultTenant, control.DefaultNamespace, control.CacheSpec{Name: "c"})))
	cache := w.c.Cache("c")
	watch, err := cache.Watch(w.t.Context(), client.FromNow())
	w.must(err)
	defer watch.Close()
	for i := range 2 * fit {
		w.must(errOf(cache.Put(w.promptly(), fmt.Sprint(i), make([]byte, size))))
	}
	time.Sleep(5 * time.Second)
	w.b.Network.SetWeather(bubble.Weather{Delay: time.Millisecond})
	start, buffered, read := time.Now(), 0, 0
	for change, err := range watch.Changes(w.promptly()) {
		if resumed = err; change.Entry.Key != fmt.Sprint(read) {
			continue
		}
		if time.Since(start) == 0 {
			buffered++
		}
		if read++; read == 2*fit {
			break
		}
	}
	if read != 2*fit {
		w.t.Errorf("read %d of %d changes", read, 2*fit)
	}
	return enforcedIf(buffered >= fit-1 && buffered <= fit+1, buffered), resumed
}

func TestConcurrentLargePublishesDoNotDeadlock(t *testing.T) {
	for _, c := range []struct {
		name             string
		clients, perConn int
		within           time.Duration // limit in virtual time; below the timeout that would end the deadlock
		window           uint64
	}{
		{"partly read bodies hold the budget", 8, 2, 4 * time.Second, 16 << 20},
		{"waiting lanes fill the connection window", 1, 8, 29 * time.Second, 512 << 10},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
				var publishers []*client.Publisher
				for range c.clients {
					conn := w.n.Connect()
					for range c.perConn {
						publishers = append(publishers, conn.Publisher("q"))
					}
				}
				w.b.Network.SetWeather(bubble.Weather{Delay: time.Millisecond})
				ctx, cancel := context.WithTimeout(t.Context(), c.within)
				defer cancel()
				start := time.Now()
				for _, p := range publishers {
					p.PublishAsync(ctx, client.Record{Value: make([]byte, 500<<10)})
				}
				for _, p := range publishers {
					w.must(p.Flush(ctx))
				}
				t.Logf("acknowledged after %v", time.Since(start))
			}, func(cfg *node.Config) {
				cfg.Limits.InFlight = 1 << 20
				cfg.Session.ConnWindow, cfg.Session.MaxConnWindow = c.window, c.window
			})
		})
	}
}
