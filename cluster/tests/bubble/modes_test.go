// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func keyRecord(key, value string) client.Record {
	return client.Record{Key: []byte(key), Value: []byte(value)}
}

func TestReplicatedModesSurviveLeaderPowerLoss(t *testing.T) {
	for name, c := range map[string]struct {
		spec               control.LogSpec
		level              client.AckLevel
		replicas           int
		flushed, committed bool
	}{
		"ack leader": {control.LogSpec{Ack: new("leader")}, client.AckDefault, 1, true, true},
		"ask leader": {control.LogSpec{MinAck: new("none")}, client.AckLeader, 1, true, false},
		"ask none":   {control.LogSpec{MinAck: new("none")}, client.AckNone, 1, false, false},
		"interval":   {control.LogSpec{Fsync: new("interval")}, client.AckDefault, 2, false, true},
		"never":      {control.LogSpec{Fsync: new("never")}, client.AckDefault, 2, false, true},
		"memory":     {control.LogSpec{Storage: new("memory")}, client.AckDefault, 2, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "never" && name != "memory" {
				t.Skip("skipped with -short")
			}
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x, ctx := startBrokers(t, b), t.Context()
				x.create(control.PresetStream, c.spec)
				conn := x.Connect()
				p := conn.Publisher("s", client.WithAck(c.level))
				ack := must(p.Publish(ctx, keyRecord("k", "before")))(t)
				if ack.Replicas != c.replicas || ack.Flushed != c.flushed || ack.Committed != c.committed {
					t.Errorf("ack: %+v", ack)
				}
				time.Sleep(10 * time.Millisecond)
				b.Network.CutOff(x.leader().host())
				x.leader().PowerCut(nil)
				must(p.Publish(ctx, keyRecord("k", "after")))(t)
				s := must(conn.Subscribe(ctx, "s", client.FromEarliest()))(t)
				for _, want := range []string{"before", "after"} {
					if rec := must(firstRecord(soon(t), s))(t); string(rec.Value) != want || rec.Gap != nil {
						t.Errorf("got %q with gap %v, want %q", rec.Value, rec.Gap, want)
					}
				}
			})
		})
	}
}

func TestDurabilityChangesOnALiveReplicatedLog(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.create(control.PresetStream, control.LogSpec{})
		p, generation := x.Connect().Publisher("s"), x.shard().Generation
		for _, c := range []struct {
			patch    control.LogPatch
			replicas int
			flushed  bool
		}{
			{control.LogPatch{Ack: new("leader")}, 1, true},
			{control.LogPatch{Fsync: new("never")}, 1, false},
			{control.LogPatch{Ack: new("quorum")}, 2, false},
			{control.LogPatch{Fsync: new("always")}, 2, true},
		} {
			during := p.PublishAsync(ctx, keyRecord("k", "during"))
			time.Sleep(1500 * time.Microsecond) // it is appended and not yet confirmed
			must(x.api.Logs(control.PresetStream).Update(ctx, "default", "default", "s", 0, c.patch))(t)
			must(during.Wait(soon(t)))(t)
			time.Sleep(time.Second)
			ack := must(p.Publish(soon(t), keyRecord("k", "after")))(t)
			if ack.Replicas != c.replicas || ack.Flushed != c.flushed || ack.Generation != generation {
				t.Errorf("got %+v, want %d replicas, flushed %t, generation %d", ack, c.replicas, c.flushed, generation)
			}
		}
	})
}

func nextMessage(ctx context.Context, g *client.Consumer) (*client.Message, error) {
	for m, err := range g.Messages(ctx) {
		return m, err
	}
	return nil, errors.New("the consumer has ended")
}

// checkLossIsReported calls endanger, writes and reads a record, calls lose, and checks every kind of
// client once the record's offset has been reused.
func checkLossIsReported(t *testing.T, x *brokers, endanger, lose func()) {
	ctx, c := t.Context(), x.Connect()
	p, k := c.Publisher("s"), c.Cache("s")
	live := must(c.Subscribe(ctx, "s"))(t)
	durable := must(c.Subscribe(ctx, "s", client.Durable("d")))(t)
	mirror := must(k.Mirror(ctx))(t)
	consumer := must(c.Queue("s").Consume(ctx, "g"))(t)
	endanger()
	lost := must(p.Publish(ctx, keyRecord("k", "lost")))(t)
	must(firstRecord(soon(t), live))(t)
	must(firstRecord(soon(t), durable))(t)
	must(0, mirror.WaitFor(soon(t), "k", lost.Version()))(t)
	claim, position := must(nextMessage(soon(t), consumer))(t), live.Position()
	lose()
	x.awaitLeaderAfter(lost.Generation)

	reused := must(p.Publish(ctx, keyRecord("k", "new")))(t)
	if reused.Offset != lost.Offset {
		t.Fatalf("offset %d was not reused: %+v", lost.Offset, reused)
	}
	waitUntil(t, "the mirror has the new value", func() bool {
		e, _ := mirror.Get("k")
		return string(e.Value) == "new"
	})
	must(0, durable.Commit(soon(t)))(t)
	if cursors := must(c.Cursors(ctx, "s"))(t); cursors[0].Offset != lost.Offset {
		t.Errorf("the cursor has passed an unread record: %+v", cursors)
	}
	resumed := must(c.Subscribe(ctx, "s", client.FromPosition(position)))(t)
	for name, s := range map[string]*client.Subscription{"live": live, "durable": durable, "resumed": resumed} {
		rec, want := must(firstRecord(soon(t), s))(t), client.Gap{From: lost.Offset, To: lost.Offset + 1, Reason: client.GapCut}
		if string(rec.Value) != "new" || rec.Gap == nil || *rec.Gap != want {
			t.Errorf("%s: got %q with gap %v", name, rec.Value, rec.Gap)
		}
	}
	if claim.Ack(soon(t)) == nil {
		t.Error("the ack of a lost message succeeded")
	}
	if m := must(nextMessage(soon(t), consumer))(t); string(m.Value) != "new" || m.Ack(soon(t)) != nil {
		t.Errorf("the consumer got %q, or could not acknowledge it", m.Value)
	}
	if _, err := k.Put(ctx, "k", nil, client.IfVersionOf(lost.Version(), lost.Generation)); !errors.Is(err, client.ErrConflict) {
		t.Errorf("stale compare-and-set: %v", err)
	}
	e := must(k.Get(ctx, "k"))(t)
	must(k.Put(ctx, "k", nil, client.IfVersionOf(e.Version, e.Generation)))(t)
}

func TestLossyFailoverIsReported(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{Ack: new("leader")})
		checkLossIsReported(t, x, x.isolateLeader, func() {})
		b.Network.Heal()
		x.awaitOnline() // the old leader has discarded its tail
	})
}

func TestDurableSubscriptionSkipsNothingAfterALossyFailover(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.create(control.PresetStream, control.LogSpec{Ack: new("leader")})
		c := x.Connect()
		p, old := c.Publisher("s"), must(c.Subscribe(ctx, "s", client.Durable("old")))(t)
		time.Sleep(time.Second)
		x.isolateLeader()
		lost := must(p.Publish(ctx, keyRecord("k", "lost")))(t)
		must(firstRecord(soon(t), old))(t)
		must(0, old.Commit(ctx))(t)
		position := old.Position()
		old.Close()
		must(c.Subscribe(ctx, "s", client.Durable("young"), client.FromLatest()))(t).Close()
		x.awaitLeaderAfter(lost.Generation)
		must(p.Publish(ctx, keyRecord("k", "new")))(t)

		for _, tc := range []struct {
			name string
			opts []client.SubscribeOption
			gap  bool
		}{
			{"young", []client.SubscribeOption{client.FromLatest()}, false},
			{"old", nil, false}, // its commit was lost with the record
			{"old", []client.SubscribeOption{client.FromPosition(position)}, true},
		} {
			s := must(c.Subscribe(ctx, "s", append(tc.opts, client.Durable(tc.name), client.ManualCommit())...))(t)
			if rec, err := firstRecord(soon(t), s); string(rec.Value) != "new" || (rec.Gap != nil) != tc.gap {
				t.Errorf("%+v: got %q with gap %v, error %v", tc, rec.Value, rec.Gap, err)
			}
			s.Close()
		}
	})
}

func TestForcedPromotionToAnEmptyShardIsReported(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{Replicas: new(1)})
		checkLossIsReported(t, x, func() {}, x.forceAnotherLeader)
	})
}

// forceAnotherLeader destroys the leader and promotes another broker.
func (x *brokers) forceAnotherLeader() {
	old, next := x.leader(), "b1"
	if old == x.nodes[next] {
		next = "b2"
	}
	x.b.Network.CutOff(old.host())
	old.PowerCut(nil)
	waitUntil(x.t, "the promotion is accepted", func() bool {
		_, err := x.api.PromoteShard(x.t.Context(), "default", "default", "s", 0, control.PromoteRequest{Node: next, Force: true})
		return err == nil
	})
}

func TestLostGroupIsRestoredFromAnotherShard(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.create(control.PresetQueue, control.LogSpec{Replicas: new(1), Shards: new(2)})
		q := x.Connect().Queue("s")
		must(0, q.Group("g").Ensure(ctx, client.GroupConfig{OrderByKey: true}))(t)
		consumer := must(q.Consume(ctx, "g"))(t)
		x.forceAnotherLeader()
		for i := range 8 {
			must(q.Push(ctx, keyRecord(fmt.Sprint(i), "v")))(t)
			must(0, must(nextMessage(soon(t), consumer))(t).Ack(ctx))(t)
		}
		if info := must(q.Group("g").Info(ctx))(t); !info.Config.OrderByKey {
			t.Errorf("the settings were lost: %+v", info.Config)
		}
	})
}

func TestPublishesFollowPlannedLeaderChanges(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.create(control.PresetStream, control.LogSpec{Ack: new("leader")})
		p := x.Connect().Publisher("s")
		last := must(p.Publish(ctx, keyRecord("k", "v")))(t)
		for range 3 {
			var stalls []time.Duration
			var stopping sync.WaitGroup
			leader, generation := x.leader(), last.Generation
			stopping.Go(leader.Stop)
			for last.Generation == generation {
				began := time.Now()
				ack := must(p.Publish(ctx, keyRecord("k", "v")))(t)
				if ack.Offset != last.Offset+1 {
					t.Errorf("offset %d follows %d", ack.Offset, last.Offset)
				}
				last, stalls = ack, append(stalls, time.Since(began))
			}
			t.Log("longest stall:", slices.Max(stalls))
			if slices.Max(stalls) >= 250*time.Millisecond {
				t.Error("want less than 250ms of virtual time")
			}
			stopping.Wait()
			leader.Boot()
			x.awaitOnline()
			last = must(p.Publish(ctx, keyRecord("k", "v")))(t)
		}
	})
}

func TestReplicatedDropOldestKeepsAcceptingRecords(t *testing.T) {
	if testing.Short() {
		t.Skip("replicates 48 MiB")
	}
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		for _, n := range x.nodes {
			n.disk.SetCapacity(n.disk.Used() + 24<<20)
		}
		x.create(control.PresetStream, control.LogSpec{OnFull: new("drop-oldest"), SegmentBytes: new(int64(2 << 20))})
		c := x.Connect()
		var publishers []*client.Publisher
		for range 8 {
			p := x.Connect().Publisher("s")
			publishers = append(publishers, p)
			for range 96 {
				p.PublishAsync(ctx, client.Record{Value: make([]byte, 64<<10)})
			}
		}
		for _, p := range publishers {
			must(0, p.Flush(ctx))(t)
		}
		if o := must(c.Offsets(ctx, "s"))(t)[0]; o.Latest != 768 || o.Earliest == 0 {
			t.Errorf("offsets: %+v", o)
		}
	})
}
