// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

// slowFlushes makes each flush of a shard, and so each commit, take the given time.
func slowFlushes(n *Node, each time.Duration) {
	n.Faults().Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Path: inShards, Hook: func(faultfs.Call) { time.Sleep(each) }})
}

// putExpiring puts n new keys at once.
func putExpiring(t *testing.T, k *client.Cache, prefix string, n int, ttl time.Duration) {
	t.Helper()
	futures := make([]client.Future, n)
	for i := range futures {
		futures[i] = k.PutAsync(t.Context(), fmt.Sprint(prefix, i), []byte("v"), client.TTL(ttl))
	}
	for _, f := range futures {
		must(f.Wait(t.Context()))(t)
	}
}

// At most 3,000 keys are alive at a time.
func TestExpiredKeysDoNotFillACache(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		must(n.API().CreateCache(t.Context(), "default", "default", control.CacheSpec{Name: "c", MaxKeys: new(int64(3500))}))(t)
		k := n.Connect().Cache("c")
		slowFlushes(n, 20*time.Millisecond)
		for round := range 12 {
			putExpiring(t, k, fmt.Sprint(round, "/"), 1000, 40*time.Millisecond)
		}
	})
}

func TestWatcherHearsOfAnExpiryAmongMany(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		must(n.API().CreateCache(t.Context(), "default", "default", control.CacheSpec{Name: "c"}))(t)
		k := n.Connect().Cache("c")
		putExpiring(t, k, "session/", 20_000, time.Minute)
		must(k.Put(t.Context(), "lock", []byte("v"), client.TTL(time.Minute)))(t)
		due := time.Now().Add(time.Minute)
		w := must(k.Watch(t.Context(), client.Key("lock")))(t)
		slowFlushes(n, 20*time.Millisecond)
		for ch, err := range w.Changes(t.Context()) {
			if late := time.Since(due); err != nil || ch.Kind != client.Expired || late > 300*time.Millisecond {
				t.Errorf("got %v and error %v, %v after the expiry", ch.Kind, err, late)
			}
			break
		}
	})
}

// Each watch registers in every shard, which makes more than 10,000 registrations.
func TestWatchOfAllShardsCountsOnce(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		must(n.API().CreateCache(t.Context(), "default", "default", control.CacheSpec{Name: "c", Shards: new(16)}))(t)
		k := n.Connect().Cache("c")
		var last *client.Watch
		for user := range 650 {
			last = must(k.Watch(soon(t), client.Prefix(fmt.Sprint(user, "/"))))(t)
		}
		must(k.Put(t.Context(), "649/name", []byte("v")))(t)
		for ch, err := range last.Changes(soon(t)) {
			if err != nil || ch.Entry.Key != "649/name" {
				t.Errorf("got %+v and error %v", ch, err)
			}
			break
		}
	})
}

func TestMirrorReportsItsEnd(t *testing.T) {
	for name, whileAway := range map[string]bool{"connected": false, "disconnected": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				n, ctx, spec := b.Start(), t.Context(), control.CacheSpec{Name: "c", Shards: new(2)}
				must(n.API().CreateCache(ctx, "default", "default", spec))(t)
				host := b.Network.NewHost()
				var mirror atomic.Pointer[client.Mirror]
				ends := make(chan error, 16)
				mirror.Store(must(n.ConnectFrom(host).Cache("c").Mirror(ctx, client.OnStatus(func(st client.Status) {
					if m := mirror.Load(); m != nil && m.Err() != nil && errors.Is(st.Err, m.Err()) {
						ends <- st.Err
					}
				})))(t))
				if whileAway {
					b.Network.CutOff(host)
					time.Sleep(time.Minute)
				}
				must(0, n.API().Logs(control.PresetCache).Delete(ctx, "default", "default", "c", 0))(t)
				must(n.API().CreateCache(ctx, "default", "default", spec))(t)
				b.Network.Heal()
				time.Sleep(time.Minute)
				if len(ends) != 1 {
					t.Errorf("OnStatus reported the end %d times; Err = %v", len(ends), mirror.Load().Err())
				}
			})
		})
	}
}
