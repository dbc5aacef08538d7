// SPDX-License-Identifier: Apache-2.0

package streams_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/router/hash"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// growing is a node with the stream s.
type growing struct {
	*margaytest.Node
	t   *testing.T
	api *admin.Client
}

func startGrowing(t *testing.T, shards int) *growing {
	t.Helper()
	g := &growing{Node: margaytest.Start(t), t: t}
	create(t, g.Node, control.StreamSpec{Name: "s", Shards: &shards})
	g.api = g.Admin()
	return g
}

func (g *growing) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *growing) grow(shards int) {
	g.t.Helper()
	_, err := g.api.UpdateStream(within(g.t), "s", 0, admin.StreamPatch{Shards: &shards, MoveKeys: true})
	g.must(err)
}

// keyIn returns a key whose home is the given shard of n.
func keyIn(shard uint32, n int) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("key", i); hash.Murmur2Shard([]byte(key), n) == shard {
			return key
		}
	}
}

// oneInEach stores one record in each of n shards, with a new client, and returns their values.
func (g *growing) oneInEach(n int, prefix string) (values []string) {
	g.t.Helper()
	c := g.Connect()
	defer c.Close()
	p := c.Publisher("s")
	for shard := range uint32(n) {
		values = append(values, fmt.Sprint(prefix, shard))
		_, err := p.Publish(within(g.t), client.Record{Key: []byte(keyIn(shard, n)), Value: []byte(values[shard])})
		g.must(err)
	}
	return values
}

func expectValues(t *testing.T, what string, s *client.Subscription, want []string) {
	t.Helper()
	var got []string
	for _, r := range take(t, s, len(want)) {
		got = append(got, string(r.Value))
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("%s read %q, want %q", what, got, want)
	}
}

func TestTokenOfShardZeroOfAGrownStreamResumesOnlyThatShard(t *testing.T) {
	scenario.Run(t, testTokenOfShardZeroOfAGrownStreamResumesOnlyThatShard)
}

func testTokenOfShardZeroOfAGrownStreamResumesOnlyThatShard(t *testing.T) {
	g := startGrowing(t, 1)
	g.grow(4)
	c := g.Connect()
	token := subscribe(t, c, "s", client.Shards(0)).Position()
	for round := range 2 { // the token of a resumed subscription too
		want := g.oneInEach(4, fmt.Sprint("round", round, "-"))[:1]
		s := subscribe(t, c, "s", client.FromPosition(token), client.UntilMark())
		var got []string
		for r, err := range s.Records(within(t)) {
			g.must(err)
			got = append(got, string(r.Value))
		}
		if !slices.Equal(got, want) {
			t.Fatalf("read %q, want %q", got, want)
		}
		token = s.Position()
	}
}

func TestSubscriptionsReadAddedShardsFromTheirStart(t *testing.T) {
	scenario.Run(t, testSubscriptionsReadAddedShardsFromTheirStart)
}

func testSubscriptionsReadAddedShardsFromTheirStart(t *testing.T) {
	g := startGrowing(t, 2)
	c := g.Connect()
	g.oneInEach(2, "old")
	live, durable := subscribe(t, c, "s"), subscribe(t, c, "s", client.Durable("running"), client.FromLatest())
	chosen := subscribe(t, c, "s", client.Shards(0, 1))
	token, oneShard := live.Position(), subscribe(t, c, "s", client.Shards(0)).Position()
	subscribe(t, c, "s", client.Durable("closed"), client.FromLatest()).Close()
	subscribe(t, c, "s", client.Durable("split"), client.FromLatest()).Close()

	g.grow(5)
	values := g.oneInEach(5, "new")
	expectValues(t, "a live subscription", live, values)
	expectValues(t, "a durable subscription", durable, values)
	g.must(durable.Commit(within(t)))
	cursors, err := c.Cursors(within(t), "s")
	if g.must(err); len(cursors) != 15 {
		t.Errorf("%d cursors, want 3 in each shard: %+v", len(cursors), cursors)
	}
	for _, x := range cursors {
		if want := map[string]uint64{"running": 1}[x.Name]; x.Shard >= 2 && x.Offset != want {
			t.Errorf("cursor %+v, want offset %d", x, want)
		}
	}
	expectValues(t, "an older token", subscribe(t, c, "s", client.FromPosition(token), client.UntilMark()), values)
	older := subscribe(t, c, "s", client.Durable("closed"), client.FromLatest(), client.UntilMark())
	expectValues(t, "an older durable name", older, values)
	older = subscribe(t, c, "s", client.Durable("split"), client.FromLatest(), client.Shards(4), client.UntilMark())
	expectValues(t, "an older name in one shard", older, values[4:])
	atToken := subscribe(t, c, "s", client.Durable("token"), client.ResumeAt(token))
	expectValues(t, "a durable name at an older token", atToken, values)
	newName, resumed := subscribe(t, c, "s", client.Durable("new"), client.FromLatest()), subscribe(t, c, "s", client.FromPosition(oneShard))

	g.Restart()
	g.grow(6)
	later := g.oneInEach(6, "later")
	expectValues(t, "a live subscription after a restart", live, later)
	expectValues(t, "a new durable name", newName, later)
	expectValues(t, "a durable name at a token", atToken, later)
	expectValues(t, "chosen shards", chosen, slices.Concat(values[:2], later[:2]))
	expectValues(t, "a token of one shard", resumed, []string{"new0", "later0"})
}

// The gateway turns its parameters "last" and "from" into such starts.
func TestOlderDurableNameIgnoresItsStartInAddedShards(t *testing.T) {
	scenario.Run(t, testOlderDurableNameIgnoresItsStartInAddedShards)
}

func testOlderDurableNameIgnoresItsStartInAddedShards(t *testing.T) {
	g := startGrowing(t, 1)
	c := g.Connect()
	subscribe(t, c, "s", client.Durable("offsets")).Close()

	g.grow(2)
	values := g.oneInEach(2, "v")
	atEnd := client.FromOffsets(map[uint32]uint64{0: 1, 1: 1})
	if s := subscribe(t, c, "s", client.Durable("new"), atEnd); s.Lag() != 0 {
		t.Errorf("a new name starts %d records before its offsets", s.Lag())
	}
	expectValues(t, "an older name", subscribe(t, c, "s", client.Durable("offsets"), atEnd, client.UntilMark()), values)
}

func TestCommitCursorLeavesTheReadersOfAddedShardsAlone(t *testing.T) {
	scenario.Run(t, testCommitCursorLeavesTheReadersOfAddedShardsAlone)
}

func testCommitCursorLeavesTheReadersOfAddedShardsAlone(t *testing.T) {
	g := startGrowing(t, 1)
	g.grow(2)
	c := g.Connect()
	other := subscribe(t, c, "s", client.Durable("split"), client.Shards(1))
	token := subscribe(t, c, "s", client.Shards(0)).Position()
	g.must(c.CommitCursor(within(t), "s", "split", token))
	expectValues(t, "the reader of the added shard", other, g.oneInEach(2, "v")[1:])
}

func TestPublisherMovesKeysInOrderAndStoresEachRecordOnce(t *testing.T) {
	scenario.Run(t, testPublisherMovesKeysInOrderAndStoresEachRecordOnce)
}

func testPublisherMovesKeysInOrderAndStoresEachRecordOnce(t *testing.T) {
	g := startGrowing(t, 1)
	c := g.Connect()
	p, key := c.Publisher("s"), []byte(keyIn(3, 4))
	ctx, stop := context.WithCancel(within(t))
	defer stop()
	published := make(chan int, 1)
	go func() {
		n := 0
		for ; ctx.Err() == nil; n++ {
			rec := client.Record{Key: key, Value: fmt.Append(nil, n)}
			if n%50 != 0 {
				p.PublishAsync(t.Context(), rec)
			} else if _, err := p.PublishBatch(t.Context(), rec); err != nil {
				t.Error(err)
			}
		}
		published <- n
	}()
	take(t, subscribe(t, c, "s", client.FromEarliest()), 1)
	g.grow(4)
	await.True(t, "a record in the key's new shard", func() bool {
		offsets, err := c.Offsets(within(t), "s")
		return err == nil && len(offsets) == 4 && offsets[3].Latest > 0
	})
	stop()
	n := <-published
	g.must(p.Flush(within(t)))
	var all []client.Record
	for _, shard := range []uint32{0, 3} {
		for r, err := range subscribe(t, c, "s", client.FromOffset(shard, 0), client.UntilMark()).Records(within(t)) {
			g.must(err)
			all = append(all, r)
		}
	}
	if len(all) != n {
		t.Fatalf("%d records are stored, want %d", len(all), n)
	}
	for i, r := range all {
		if string(r.Value) != fmt.Sprint(i) || (i > 0 && r.AppendTime.Before(all[i-1].AppendTime)) {
			t.Fatalf("record %d is %q, appended to shard %d at %v", i, r.Value, r.Shard, r.AppendTime)
		}
	}
}

func TestReadsByKeyOfAGrownStream(t *testing.T) { scenario.Run(t, testReadsByKeyOfAGrownStream) }

func testReadsByKeyOfAGrownStream(t *testing.T) {
	g := startGrowing(t, 1)
	ctx, k := within(t), g.Connect().Cache("s")
	rewritten, kept, deleted := keyIn(1, 4), keyIn(2, 4), keyIn(3, 4)
	for _, key := range []string{rewritten, kept, deleted} {
		_, err := k.Put(ctx, key, []byte("old"))
		g.must(err)
	}
	watch, err := k.Watch(ctx)
	g.must(err)
	defer watch.Close()

	g.grow(4)
	writer := g.Connect().Cache("s")
	_, err = writer.Put(ctx, rewritten, []byte("new"))
	g.must(err)
	_, err = writer.Delete(ctx, deleted)
	g.must(err)
	for key, want := range map[string]string{rewritten: "new", kept: "old", deleted: ""} {
		if e, err := k.Get(ctx, key); string(e.Value) != want || (want == "") != errors.Is(err, code.NotFound) {
			t.Errorf("%s is %q, %v; want %q", key, e.Value, err, want)
		}
	}
	if n, err := k.Count(ctx); n != 2 {
		t.Errorf("%d keys, %v", n, err)
	}

	refused := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, code.Unsupported) || !strings.Contains(err.Error(), "shards were added") {
			t.Errorf("%s: %v", what, err)
		}
	}
	_, err = writer.Put(ctx, kept, []byte("again"), client.IfAbsent())
	refused("a condition", err)
	_, _, err = writer.Add(ctx, "counter", 1)
	refused("an increment", err)
	var ended error
	for _, err := range watch.Changes(ctx) {
		ended = err
	}
	refused("a running watch", ended)
	_, err = g.api.UpdateStream(ctx, "s", 0, admin.StreamPatch{Keep: new(control.KeepNewest)})
	wantCode(t, err, code.BadRequest, code.ClassFatal)
	_, err = g.api.EnsureStream(ctx, admin.StreamSpec{Name: "s", Shards: new(1)})
	g.must(err)
}

func TestNamedPublisherKeepsToTheOriginalShards(t *testing.T) {
	scenario.Run(t, testNamedPublisherKeepsToTheOriginalShards)
}

func testNamedPublisherKeepsToTheOriginalShards(t *testing.T) {
	g := startGrowing(t, 2)
	replay := func(n uint64) *client.Publisher {
		p := g.Connect().Publisher("s", client.ProducerName("import"))
		last, err := p.Sequences(within(t))
		g.must(err)
		for sequence := uint64(1); sequence <= n; sequence++ {
			rec := client.Record{Value: fmt.Append(nil, sequence)}.With(client.Sequence(sequence))
			shard, err := p.ShardOf(within(t), rec)
			if g.must(err); sequence > last[shard] {
				p.PublishAsync(within(t), rec)
			}
		}
		g.must(p.Flush(within(t)))
		return p
	}
	replay(4)
	g.grow(5)
	p := replay(8)
	s := subscribe(t, g.Connect(), "s", client.FromEarliest(), client.UntilMark())
	expectValues(t, "the replay", s, strings.Fields("1 2 3 4 5 6 7 8"))
	if s.Lag() != 0 {
		t.Errorf("%d records are stored twice", s.Lag())
	}
	_, err := p.Publish(within(t), client.Record{Key: []byte("k")}, client.Sequence(9))
	wantCode(t, err, code.Unsupported, code.ClassFatal)
}

func TestGroupsExtendToAddedShards(t *testing.T) { scenario.Run(t, testGroupsExtendToAddedShards) }

func testGroupsExtendToAddedShards(t *testing.T) {
	g := startGrowing(t, 1)
	ctx, q := within(t), g.Connect().Queue("s")
	config := client.GroupConfig{From: client.PlaceLatest(), MaxAttempts: 3}
	for _, name := range []string{"running", "joining", "counted", "paused", "ensured", "deleted"} {
		g.must(q.Group(name).Ensure(ctx, config))
	}
	running, err := q.Consume(ctx, "running", client.MustExist())
	g.must(err)

	g.grow(3)
	values := g.oneInEach(3, "v")
	q = g.Connect().Queue("s")
	joining, err := q.Consume(ctx, "joining", client.MustExist())
	g.must(err)
	for _, consumer := range []*client.Consumer{running, joining} {
		var got []string
		for m, err := range consumer.Messages(ctx) {
			g.must(err)
			g.must(m.Ack(ctx))
			if got = append(got, string(m.Value)); len(got) == len(values) {
				break
			}
		}
		if slices.Sort(got); !slices.Equal(got, values) {
			t.Errorf("%s received %q", consumer.Group(), got)
		}
	}
	g.must(errors.Join(q.Group("paused").Pause(ctx), q.Group("ensured").Ensure(ctx, config), q.Group("deleted").Delete(ctx)))
	for _, name := range []string{"counted", "paused", "ensured"} {
		info, err := q.Group(name).Info(ctx, client.Counted())
		if g.must(err); info.Ready != 3 || len(info.Shards) != 3 || info.Config.MaxAttempts != 3 {
			t.Errorf("%s: %+v", name, info)
		}
		if held := info.Shards[2].Held; (held == client.HeldPaused) != (name == "paused") {
			t.Errorf("%s is held for reason %v", name, held)
		}
	}
	_, err = q.Consume(ctx, "deleted", client.MustExist())
	wantCode(t, err, code.NotFound, code.ClassFatal)
}
