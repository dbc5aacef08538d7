// SPDX-License-Identifier: Apache-2.0

package streams_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// A dedup id counts for the window from the append time of its first record, whatever happens in
// between.
func TestDedupWindow(t *testing.T) {
	between := map[string]func(t *testing.T, n *margaytest.Node){
		"nothing": func(*testing.T, *margaytest.Node) {},
		"restart": func(_ *testing.T, n *margaytest.Node) { n.Restart() },
		"trim": func(t *testing.T, n *margaytest.Node) {
			c := n.Connect()
			o, err := c.Offsets(within(t), "s")
			if err != nil {
				t.Fatal(err)
			}
			if _, err := c.Trim(within(t), "s", client.TrimBeforeOffset(0, o[0].Latest)); err != nil {
				t.Fatal(err)
			}
		},
		"settings": func(t *testing.T, n *margaytest.Node) {
			patch(t, n, "s", control.StreamPatch{SegmentAge: new(control.Duration(time.Hour + time.Duration(rand.Uint32())))})
		},
	}
	for name, happens := range between {
		scenario.Case(t, name, func(t *testing.T) {
			var clk clock
			n := margaytest.Start(t, clk.node())
			create(t, n, control.StreamSpec{Name: "s", DedupWindow: new(control.Duration(100 * time.Second)), SegmentBytes: new(int64(4 << 10))})
			ctx := within(t)
			var first uint64
			for i, again := range []bool{false, true, false, true} {
				// Use a new publisher each time, as after a crash, so that producer state cannot
				// help.
				a, err := n.Connect().Publisher("s").Publish(ctx, client.Record{DedupID: "x", Value: []byte("v")})
				if err != nil || a.Duplicate != again {
					t.Fatalf("after %d s: duplicate %v, %v; want %v", 60*i, a.Duplicate, err, again)
				}
				if again && a.Offset != first {
					t.Fatalf("after %d s: the duplicate's ack has offset %d, want %d", 60*i, a.Offset, first)
				}
				first = a.Offset
				c := n.Connect()
				for range 4 { // moves the record into a segment that recovery does not read
					fill(t, c, "s", 0, 200)
				}
				happens(t, n)
				clk.advance(60 * time.Second) // the rest of the window is for the real time that these steps take
			}
		})
	}
}

func patch(t *testing.T, n *margaytest.Node, name string, p control.StreamPatch) {
	t.Helper()
	cc := n.Context()
	api := n.Control()
	defer api.Close()
	s, err := api.Stream(within(t), cc.Tenant, cc.Namespace, name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := api.UpdateStream(within(t), cc.Tenant, cc.Namespace, name, s.Version, p); err != nil {
		t.Fatal(err)
	}
}

// S7: if many publish with one id, one record is stored, even across restarts. Every
// acknowledgement has its position.
func TestDedupIDsOfManyPublishers(t *testing.T) { scenario.Run(t, testDedupIDsOfManyPublishers) }

func testDedupIDsOfManyPublishers(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s", Shards: new(2), SegmentBytes: new(int64(16 << 10))})
	const publishers, ids = 6, 300
	ctx := within(t)
	var (
		wg   sync.WaitGroup
		mu   sync.Mutex
		told = map[string]client.Ack{}
	)
	done := make(chan struct{})
	for i := range publishers {
		c := n.Connect()
		wg.Go(func() {
			p := c.Publisher("s", client.WithCompression(client.Zstd))
			rng := rand.New(rand.NewPCG(uint64(i), 7))
			futures := map[string]client.Future{}
			for _, k := range rng.Perm(ids) {
				id := fmt.Sprintf("id%d", k)
				futures[id] = p.PublishAsync(ctx, client.Record{DedupID: id, Value: fmt.Appendf(nil, "%s of %d", id, i)})
				if k%3 == 0 {
					p.PublishAsync(ctx, client.Record{Value: fmt.Appendf(nil, "free %d/%d", i, k)})
				}
			}
			if err := p.Flush(ctx); err != nil {
				t.Error(err)
				return
			}
			for id, f := range futures {
				a, err := f.Wait(ctx)
				if err != nil {
					t.Errorf("%s: %v", id, err)
					return
				}
				mu.Lock()
				if was, ok := told[id]; ok && (was.Shard != a.Shard || was.Offset != a.Offset) {
					t.Errorf("%s was acknowledged at both %d/%d and %d/%d", id, was.Shard, was.Offset, a.Shard, a.Offset)
				}
				told[id] = a
				mu.Unlock()
			}
		})
	}
	go func() { wg.Wait(); close(done) }()
	for range 2 {
		n.Restart()
		select {
		case <-done:
		case <-time.After(50 * time.Millisecond): // allow some load between restarts
		}
	}
	<-done
	seen := map[string]int{}
	for _, r := range take(t, subscribe(t, n.Connect(), "s", client.FromEarliest()), ids+publishers*100) {
		if r.DedupID == "" {
			seen[string(r.Value)]++
			continue
		}
		seen[r.DedupID]++
		if a := told[r.DedupID]; a.Shard != r.Shard || a.Offset != r.Offset {
			t.Errorf("%s is stored at %d/%d but was acknowledged at %d/%d", r.DedupID, r.Shard, r.Offset, a.Shard, a.Offset)
		}
	}
	for what, times := range seen {
		if times != 1 {
			t.Errorf("%s is stored %d times", what, times)
		}
	}
	if len(seen) != ids+publishers*100 {
		t.Errorf("%d records are stored, want %d", len(seen), ids+publishers*100)
	}
}

// An id counts only within its shard. Records without an id are unaffected.
func TestDedupIDsAreScopedToAShard(t *testing.T) { scenario.Run(t, testDedupIDsAreScopedToAShard) }

func testDedupIDsAreScopedToAShard(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s", Shards: new(8)})
	p := n.Connect().Publisher("s")
	ctx := within(t)
	shards := map[uint32]bool{}
	for i := range 50 {
		a, err := p.Publish(ctx, client.Record{Key: []byte("k"), ShardKey: fmt.Append(nil, i), DedupID: "same"})
		if err != nil {
			t.Fatal(err)
		}
		if a.Duplicate != shards[a.Shard] {
			t.Errorf("shard %d: duplicate %v", a.Shard, a.Duplicate)
		}
		shards[a.Shard] = true
	}
	_, err := p.PublishBatch(ctx, client.Record{Key: []byte("k"), DedupID: "a"}, client.Record{Key: []byte("k")})
	wantCode(t, err, code.BadRequest, code.ClassFatal)
}
