// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// drainKeys acks a group's messages until none has arrived for a while, and returns their sorted keys.
func drainKeys(t *testing.T, q *client.Queue, group string) (keys []string) {
	t.Helper()
	g := must(q.Consume(t.Context(), group))(t)
	defer g.Close()
	for {
		m, _ := nextMessage(timeout(t, 20*time.Second), g)
		if m == nil {
			return slices.Sorted(slices.Values(keys))
		}
		keys = append(keys, string(m.Key))
		must(0, m.Ack(t.Context()))(t)
	}
}

func TestFilteredGroupsSurviveAFailover(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetQueue, control.LogSpec{Replicas: new(3)})
		q := x.Connect().Queue("s")
		must(0, q.Group("eu").Ensure(soon(t), client.GroupConfig{Filter: client.MatchKeys("eu/#")}))(t)
		for _, key := range []string{"eu/1", "us/1", "eu/2"} {
			must(q.Push(t.Context(), client.Record{Key: []byte(key)}))(t)
		}
		generation := x.shard().Generation
		x.leader().Kill()
		x.awaitLeaderAfter(generation)
		must(0, q.Group("us").Ensure(t.Context(), client.GroupConfig{Filter: client.MatchKeys("us/#")}))(t)
		for group, want := range map[string][]string{"eu": {"eu/1", "eu/2"}, "us": {"us/1"}} {
			if got := drainKeys(t, q, group); !slices.Equal(got, want) {
				t.Errorf("%s got %q, want %q", group, got, want)
			}
		}
	})
}

func TestFilteredGroupExtendsToAddedShards(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{Replicas: new(1)})
		must(0, x.Connect().Queue("s").Group("g").Ensure(soon(t), client.GroupConfig{Filter: client.MatchKeys("+/a")}))(t)
		must(x.api.Logs(control.PresetStream).Update(t.Context(), "default", "default", "s", 0, control.LogPatch{Shards: new(4), MoveKeys: true}))(t)
		x.awaitOnline()
		c := x.Connect()
		var want []string
		for i := range 10 {
			publish(t, c.Publisher("s"), keyRecord(fmt.Sprint(i, "/a"), ""))
			publish(t, c.Publisher("s"), keyRecord(fmt.Sprint(i, "/b"), ""))
			want = append(want, fmt.Sprint(i, "/a"))
		}
		if got := drainKeys(t, c.Queue("s"), "g"); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestFilteredGroupDownloadsAColdBacklogOnlyToDeliverIt(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBilled(t, b, control.LogSpec{})
		x.fill(300, func(i int, r *client.Record) { r.Key = fmt.Append(nil, i%10, "/", i) })
		g := x.group(client.GroupConfig{Filter: client.MatchKeys("3/#")})
		time.Sleep(5 * time.Minute)
		info := must(g.Info(t.Context(), client.Counted()))(t)
		if got := x.takeBill(); info.Exact || got.downloaded > billedSegment {
			t.Errorf("an idle group has cost %+v, and reports %+v", got, info)
		}
		wantLag := func(lag int64, bound bool) {
			page := must(x.API().Consumers(t.Context(), control.UsageQuery{}, ""))(t)
			if got := page.Items[0]; got.Lag != lag || got.LagIsUpperBound != bound || page.Totals.Exact == bound {
				t.Errorf("got %+v and %+v, want a lag of %d, as a bound: %t", got, page.Totals, lag, bound)
			}
		}
		wantLag(int64(info.Ready), true)
		keys := drainKeys(t, x.client.Queue("s"), "g")
		if got := x.takeBill(); len(keys) != 30 || keys[0][0] != '3' || keys[29][0] != '3' || got.downloaded > x.stored*3/2 {
			t.Errorf("got %q for %+v of %d bytes", keys, got, x.stored)
		}
		wantLag(0, false)
	})
}

// Without a consumer, the scan of a cold backlog is paused.
func TestUnroutedMessagesAreCancelledExactlyAndLostAsABound(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBilled(t, b, control.LogSpec{}), t.Context()
		x.fill(300, func(i int, r *client.Record) { r.Key = fmt.Append(nil, i%10, "/", i) })
		g := x.group(client.GroupConfig{Filter: client.MatchKeys("3/#")})
		if n, err := g.Cancel(ctx, client.MessageID{Offset: 1}, client.MessageID{Offset: 999}); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("cancelled %d messages of other groups: %v", n, err)
		}
		n := must(x.client.Queue("s").Cancel(ctx, client.MessageID{Offset: 12}, client.MessageID{Offset: 13}))(t)
		if got := must(g.Info(ctx))(t).Totals; n != 1 || got != (client.GroupTotals{Cancelled: 1}) {
			t.Errorf("cancelled %d messages, want 1: %+v", n, got)
		}
		must(x.client.Trim(ctx, "s", client.TrimBeforeOffset(0, 100)))(t)
		if got := must(g.Info(ctx))(t).Totals; got.Lost < 9 || !got.LostIsUpperBound {
			t.Errorf("after a trim: %+v", got)
		}
		must(0, g.Update(ctx, client.GroupConfig{Filter: &client.KeyFilter{}}))(t)
		if got := must(g.Info(ctx))(t); got.Config.Filter != nil || !got.Totals.LostIsUpperBound {
			t.Errorf("without the filter: %+v", got)
		}
	})
}

// R8: what a queue relocates on a full disk depends on the bytes of its live messages, not on their number.
func TestFullDiskIsFreedUnlessTheOldestSegmentHasMuchToRelocate(t *testing.T) {
	for _, tc := range []struct {
		name             string
		kept, size, tiny int // unmatched messages, their size, and the small settled messages before them
		freed            bool
	}{
		{"small among large", 3, 10, 0, true},
		{"one large", 1, 8<<20 - 4096, 100, false},
		{"large among small", 12, 1 << 20, 400, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				n, ctx := b.Start(), t.Context()
				spec := control.QueueSpec{Name: "s", SegmentBytes: new(int64(14 << 20))}
				must(n.API().CreateQueue(ctx, "default", "default", spec))(t)
				q := n.Connect().Queue("s")
				must(0, q.Group("g").Ensure(ctx, client.GroupConfig{Filter: client.MatchKeys("busy")}))(t)
				var busy []client.MessageID
				push := func(key string, count, size int) {
					for range count {
						ack := must(q.Push(ctx, client.Record{Key: []byte(key), Value: make([]byte, size)}))(t)
						if key == "busy" {
							busy = append(busy, client.MessageID{Offset: ack.Offset})
						}
					}
				}
				push("busy", tc.tiny, 1)
				push("kept", tc.kept, tc.size)
				push("busy", 22-tc.kept*tc.size>>20, 1<<20)
				used := n.Disk().Used()
				n.Disk().SetCapacity(used + 6<<20) // less than the reserve
				time.Sleep(2 * time.Minute)
				must(q.Cancel(ctx, busy...))(t)
				time.Sleep(2 * time.Minute)
				_, err := q.Push(ctx, client.Record{})
				if grown := n.Disk().Used() - used; (err == nil) != tc.freed || grown > 1<<20 {
					t.Errorf("the files have grown by %d bytes, and a push returns %v", grown, err)
				}
				must(0, q.Group("rest").Ensure(ctx, client.GroupConfig{Filter: client.MatchKeys("kept")}))(t)
				if got := drainKeys(t, q, "rest"); len(got) != tc.kept {
					t.Errorf("%d messages were kept, want %d", len(got), tc.kept)
				}
				time.Sleep(2 * time.Minute)
				must(q.Push(ctx, client.Record{}))(t)
			})
		})
	}
}
