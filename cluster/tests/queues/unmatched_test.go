// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func onlyEurope() client.GroupConfig { return client.GroupConfig{Filter: client.MatchKeys("eu/#")} }

func ofKey(key string) client.Record { return client.Record{Key: []byte(key), Value: []byte(key)} }

func (w *world) setUnmatched(rule string) error {
	_, err := w.n.API().Logs(control.PresetQueue).Update(w.t.Context(), "default", "default", "q", 0, control.LogPatch{Unmatched: &rule})
	return err
}

// Q21
func TestRefusedPushSparesItsNeighbours(t *testing.T) {
	run(t, &control.QueueSpec{Unmatched: new(control.UnmatchedRefuse)}, onlyEurope(), func(t *testing.T, w *world) {
		ctx := t.Context()
		var futures []client.Future
		var want []string
		for i := range 10 {
			want = append(want, fmt.Sprint("eu/", i))
			futures = append(futures, w.q.PushAsync(ctx, ofKey(want[i])), w.q.PushAsync(ctx, ofKey(fmt.Sprint("us/", i))))
		}
		for i, f := range futures {
			_, err := f.Wait(ctx)
			if refused := i%2 == 1; client.IsUnmatched(err) != refused || (!refused && err != nil) {
				t.Errorf("push %d: %v", i, err)
			}
		}
		if _, err := w.q.Push(ctx, ofKey("us/x")); !client.IsUnmatched(err) || !strings.Contains(err.Error(), `"us/x"`) {
			t.Errorf("a single push: %v", err)
		}
		if _, err := w.q.PushBatch(ctx, ofKey("eu/atomic"), ofKey("us/x")); !client.IsUnmatched(err) {
			t.Errorf("an atomic batch: %v", err)
		}
		if _, err := w.c.Queue("missing").Push(ctx, ofKey("eu/x")); !errors.Is(err, client.ErrNotFound) || client.IsUnmatched(err) {
			t.Errorf("a missing queue: %v", err)
		}

		k := w.consume("k")
		m := k.next()
		if _, err := m.AckAndPublish(ctx, ofKey("eu/atomic"), ofKey("us/x")); !client.IsUnmatched(err) {
			t.Errorf("AckAndPublish: %v", err)
		}
		_, err := m.AckAndPublish(ctx, ofKey("eu/next")) // the refusal has left the claim
		w.must(err)
		w.are(append(k.rest(soon+slack(5*time.Second)), string(m.Value)), append(want, "eu/next")...)
	})
}

// countingSocket counts the bytes that a client sends.
type countingSocket struct {
	net.PacketConn
	sent *atomic.Int64
}

func (s countingSocket) WriteTo(p []byte, to net.Addr) (int, error) {
	s.sent.Add(int64(len(p)))
	return s.PacketConn.WriteTo(p, to)
}

// bytesOfPushes pushes 5,000 messages, of which every tenth is unmatched, and returns the bytes sent. It pauses
// after each burst of pushes.
func bytesOfPushes(t *testing.T, rule string, burst int) int64 {
	var sent atomic.Int64
	run(t, &control.QueueSpec{Unmatched: &rule}, onlyEurope(), func(t *testing.T, w *world) {
		ctx, host := t.Context(), newHost(w.b)
		q := w.n.ConnectFrom(host, client.WithPacketConn(func(context.Context, string) (net.PacketConn, error) {
			return countingSocket{w.b.Network.ClientSocket(host), &sent}, nil
		})).Queue("q")
		_, err := q.Push(ctx, ofKey("eu/first"))
		w.must(err)
		w.b.Network.SetWeather(bubble.Weather{Delay: 5 * time.Millisecond})
		sent.Store(0)

		keys, futures := make([]string, 5000), make([]client.Future, 5000)
		for i := range futures {
			keys[i] = fmt.Sprint("eu/", i)
			if i%10 == 3 {
				keys[i] = fmt.Sprint("us/", i)
			}
			futures[i] = q.PushAsync(ctx, client.Record{Key: []byte(keys[i]), Value: make([]byte, 200)})
			if (i+1)%burst == 0 {
				time.Sleep(time.Millisecond)
			}
		}
		next := uint64(1)
		for i, f := range futures {
			ack, err := f.Wait(ctx)
			if rule == control.UnmatchedRefuse && i%10 == 3 {
				if !client.IsUnmatched(err) || !strings.Contains(err.Error(), `"`+keys[i]+`"`) {
					t.Fatalf("push of %s: %v, want a refusal that names the key", keys[i], err)
				}
				continue
			}
			if err != nil || ack.Offset != next {
				t.Fatalf("push of %s: offset %d, %v; want %d", keys[i], ack.Offset, err, next)
			}
			next++
		}
	})
	return sent.Load()
}

func TestRefusedPushesCostAtMostThreeTimesTheBytes(t *testing.T) {
	skipOverTLS(t)
	if onSlowLink {
		t.Skip("lost packets would count too")
	}
	for _, burst := range []int{5000, 50, 1} {
		dropping, refusing := bytesOfPushes(t, control.UnmatchedDrop, burst), bytesOfPushes(t, control.UnmatchedRefuse, burst)
		t.Logf("bursts of %d: %d bytes with drop, and %d with refuse", burst, dropping, refusing)
		if dropping == 0 || refusing > 3*dropping {
			t.Errorf("bursts of %d: want at most three times the bytes", burst)
		}
	}
}

// Q21
func TestDroppedMessagesAreCountedAndNeverDelivered(t *testing.T) {
	run(t, &control.QueueSpec{Shards: new(3)}, onlyEurope(), func(t *testing.T, w *world) {
		ctx := t.Context()
		w.pushKeys("kept")
		w.must(w.setUnmatched(control.UnmatchedKeep))
		w.must(w.setUnmatched(control.UnmatchedDrop))
		w.pushKeys("us/1", "eu/1", "us/2", "us/3")
		_, err := w.consume("k").next().AckAndPublish(ctx, client.Record{Value: []byte("no key")})
		w.must(err)
		w.kill()
		if n, err := w.q.Dropped(ctx); n != 4 || err != nil {
			t.Errorf("%d dropped, %v; want 4", n, err)
		}
		w.eventually("REST shows the count", func() bool {
			for l, err := range w.n.API().LogUsage(ctx, control.UsageQuery{}) {
				return err == nil && l.Usage != nil && l.Usage.Dropped == 4 && l.Usage.Unmatched == 1
			}
			return false
		})
		w.must(w.g.Update(ctx, client.GroupConfig{Filter: &client.KeyFilter{}}))
		w.must(w.g.Reset(ctx))
		if i := w.info(); i.Ready+i.InFlight != 2 {
			t.Errorf("want only the kept and the matched message: %+v", i)
		}
	})
}

func TestRuleForUnmatchedMessagesIsASettingOfQueues(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		ctx, api := t.Context(), w.n.API()
		for preset, rule := range map[string]string{
			control.PresetStream: control.UnmatchedDrop, control.PresetCache: control.UnmatchedRefuse, control.PresetQueue: "return",
		} {
			_, err := api.Logs(preset).Create(ctx, "default", "default", control.LogSpec{Name: "other", Unmatched: &rule})
			if !errors.Is(err, code.BadRequest) || !strings.Contains(err.Error(), "unmatched") {
				t.Errorf("%s with %s: %v", preset, rule, err)
			}
		}
		queue := control.LogManifest{Name: "q", Unmatched: new(control.UnmatchedRefuse)}
		namespace := control.NamespaceManifest{Name: "default", Queues: []control.LogManifest{queue}}
		manifest := control.Manifest{Tenants: []control.TenantManifest{{Name: "default", Namespaces: []control.NamespaceManifest{namespace}}}}
		_, err := api.Tenancy().Apply(ctx, manifest, "")
		w.must(err)
		w.restart()
		exported, err := w.n.API().Tenancy().Export(ctx, "default")
		w.must(err)
		if got := exported.Tenants[0].Namespaces[0].Queues[0].Unmatched; got == nil || *got != control.UnmatchedRefuse {
			t.Errorf("the export has the rule %v", got)
		}
		d, err := w.n.API().Logs(control.PresetQueue).Set(ctx, "default", "default", control.LogSpec{Name: "q"})
		if err != nil || d.Unmatched != control.UnmatchedRefuse {
			t.Errorf("a declaration without the rule gives %q, %v", d.Unmatched, err)
		}
		d, err = w.n.API().Logs(control.PresetQueue).Set(ctx, "default", "default", control.LogSpec{Name: "q", Unmatched: new(control.UnmatchedKeep)})
		if err != nil || d.Unmatched != "" {
			t.Errorf("a declaration of keep gives %q, %v", d.Unmatched, err)
		}
	})
}
