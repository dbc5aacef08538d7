// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

func TestObjectThatAReaderMissesIsInTheStatusUntilItIsBack(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startTiered(t, b, nil)
		log := must(x.api.Logs(control.PresetStream).Get(t.Context(), "default", "default", "s"))(t)
		dir := fmt.Sprintf("%s/%s/0/", storeDir, log.ID)
		name := must(x.store.List(dir))(t)[0]
		must(0, x.store.Rename(dir+name, storeDir+"/aside"))(t)
		reported := func() bool { return strings.Contains(fmt.Sprint(must(x.api.Status(t.Context()))(t)), name) }

		s := must(x.client.Subscribe(t.Context(), "s", client.FromEarliest()))(t)
		time.Sleep(3 * time.Second) // for a heartbeat
		s.Close()
		if !reported() {
			t.Fatal("the status does not name the object")
		}
		time.Sleep(15 * time.Second)
		if !reported() {
			t.Fatal("the status has forgotten the object")
		}
		must(0, x.store.Rename(storeDir+"/aside", dir+name))(t)
		waitUntil(t, "the object leaves the status without another reader", func() bool { return !reported() })
	})
}

func TestReplayBacksOffWhileTheStoreIsDown(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startTiered(t, b, nil)
		x.store.Add(&faultfs.Rule{Err: errors.New("connection refused")})
		var failures atomic.Int64
		s := must(x.client.Subscribe(t.Context(), "s", client.FromEarliest(), client.OnStatus(func(s client.Status) {
			if s.Err != nil && failures.Add(1) == 1 && (!strings.Contains(s.Err.Error(), "the store") || !errors.Is(s.Err, client.ErrInterrupted)) {
				t.Errorf("the subscriber is told: %+v", s)
			}
		})))(t)
		defer s.Close()
		time.Sleep(time.Minute)
		if n := failures.Load(); n == 0 || n > 24 {
			t.Errorf("%d subscriptions have failed in a minute", n)
		}
		x.store.Clear()
		take(t, s, tieredRecords)
	})
}

func TestConsumerBacksOffWhileTheStoreIsDown(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startTiered(t, b, nil)
		ctx, q := t.Context(), x.client.Queue("s")
		g := x.consume("g", client.GroupConfig{From: client.PlaceEarliest()})
		x.wantMessages(g, 0, 1, func(m *client.Message) error { return m.Reject(ctx, "for now") })
		g.Close()
		x.store.Add(&faultfs.Rule{Err: errors.New("connection refused")})
		before := x.shard()
		x.leader().Kill() // the next leader's cache is empty
		x.awaitLeaderAfter(before.Generation)
		must(q.Group("g").Redrive(ctx, client.RedriveOptions{All: true}))(t) // the group assigns it without a read

		var failures atomic.Int64
		g = must(q.Consume(ctx, "g", client.OnStatus(func(s client.Status) {
			if s.Err != nil {
				failures.Add(1)
			}
		})))(t)
		defer g.Close()
		time.Sleep(20 * time.Second)
		if n := failures.Load(); n == 0 || n > 30 {
			t.Errorf("%d failures were reported in 20 s", n)
		}
		x.store.Clear()
		x.wantMessages(g, 0, 1, x.ack)
	})
}
