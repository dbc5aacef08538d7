// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// carefulWrites publishes to a stream whose key "held" has version 1, and whose dedup id "known" has offset 0.
type carefulWrites struct {
	t       *testing.T
	p       *client.Publisher
	futures []client.Future
}

func newCarefulWrites(x *farNode) *carefulWrites {
	x.stream("s", 1)
	w := &carefulWrites{t: x.t, p: x.connect().Publisher("s")}
	must(w.p.Publish(x.t.Context(), client.Record{Key: []byte("held"), Value: []byte("v"), DedupID: "known"}, client.IfAbsent()))(x.t)
	return w
}

// send publishes n records, which are in turn a conflict, a duplicate and a new dedup id.
func (w *carefulWrites) send(n int) {
	for range n {
		rec := client.Record{DedupID: fmt.Sprint(len(w.futures))}
		switch len(w.futures) % 3 {
		case 0:
			rec = client.Record{Key: []byte("held")}.With(client.IfAbsent())
		case 1:
			rec = client.Record{Key: []byte("held"), DedupID: "known"}
		}
		w.futures = append(w.futures, w.p.PublishAsync(w.t.Context(), rec))
	}
}

// check waits for all records, and requires each one's own outcome, in order.
func (w *carefulWrites) check() {
	w.t.Helper()
	for i, f := range w.futures {
		ack, err := f.Wait(w.t.Context())
		version, _, _ := client.CurrentVersion(err)
		right := []bool{version == 1, err == nil && ack.Duplicate && ack.Offset == 0, err == nil && ack.Offset == uint64(i/3+1)}
		if !right[i%3] {
			w.t.Fatalf("record %d: %+v, %v", i, ack, err)
		}
	}
}

func TestConflictsAndDuplicatesDelayNoOtherWrite(t *testing.T) {
	overLink(t, shortLink, func(t *testing.T, x *farNode) {
		w := newCarefulWrites(x)
		start := time.Now()
		w.send(600)
		w.check()
		if trips := x.tripsSince(start); trips > 30 {
			t.Errorf("600 records took %.0f round trips", trips)
		}
	})
}

// R16, R17: the broker has stored the successors of conflicts and duplicates, and dies with all responses.
func TestOvertakenWritesKeepTheirOutcomes(t *testing.T) {
	overLink(t, longLink, func(t *testing.T, x *farNode) {
		w := newCarefulWrites(x)
		w.send(150) // opens the window
		w.check()
		var waiting sync.WaitGroup
		waiting.Go(func() {
			_, err := w.p.Publish(t.Context(), client.Record{Key: []byte("held")}, client.IfAbsent())
			if version, _, _ := client.CurrentVersion(err); version != 1 {
				t.Errorf("the caller that waited: %v", err)
			}
		})
		time.Sleep(time.Millisecond)
		w.send(60)
		time.Sleep(longLink.Delay * 3 / 2)
		x.b.Network.Cut(NodeAddress().Addr(), netip.Addr{})
		x.Kill()
		x.b.Network.Heal()
		x.Boot()
		w.check()
		waiting.Wait()
	})
}

func TestNodeWarnsWhileDedupIDsAreNearTheirLimit(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s", Shards: new(1), MaxDedupIDs: new(int64(5))})
		warns := func() bool {
			time.Sleep(5 * time.Second) // the status may be cached
			status := must(n.API().Status(t.Context()))(t)
			return slices.ContainsFunc(status.Warnings, func(w control.StatusWarning) bool { return w.Name == "dedup_ids" })
		}
		p := n.Connect().Publisher("s")
		for i := 1; i <= 4; i++ {
			must(p.Publish(t.Context(), client.Record{DedupID: fmt.Sprint(i)}))(t)
			if got := warns(); got != (i == 4) {
				t.Fatalf("with %d of 5 ids, it warns: %t", i, got)
			}
		}
		time.Sleep(control.DefaultDedupWindow)
		if warns() {
			t.Error("it warns of expired ids")
		}
	})
}

func TestKeysBeyondTheLimitAreRefusedTogether(t *testing.T) {
	overLink(t, shortLink, func(t *testing.T, x *farNode) {
		spec := control.CacheSpec{Name: "c", Shards: new(1), MaxKeys: new(int64(1))}
		must(x.API().CreateCache(t.Context(), control.DefaultTenant, control.DefaultNamespace, spec))(t)
		k := x.connect().Cache("c")
		must(k.Put(t.Context(), "0", nil))(t)
		start := time.Now()
		futures := make([]client.Future, 600)
		for i := range futures {
			futures[i] = k.PutAsync(t.Context(), fmt.Sprint(i%3*i), nil) // every third overwrites the key
		}
		for i, f := range futures {
			if _, err := f.Wait(t.Context()); (err == nil) != (i%3 == 0) || (err != nil && !errors.Is(err, client.ErrTooMany)) {
				t.Fatalf("put %d: %v", i, err)
			}
		}
		if trips := x.tripsSince(start); trips > 30 {
			t.Errorf("400 refusals took %.0f round trips", trips)
		}
	})
}
