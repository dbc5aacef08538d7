// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/controlplane"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

const deleteAfter = 20 * time.Second

func temporaryGroup() client.GroupConfig {
	return client.GroupConfig{Filter: client.MatchKeys("eu/#"), DeleteAfter: deleteAfter}
}

// shardsWithGroup counts the shards that have the queue's only group.
func shardsWithGroup(t *testing.T, q *client.Queue) int {
	t.Helper()
	groups := must(q.Groups(t.Context()))(t)
	if len(groups) == 0 {
		return 0
	}
	return len(groups[0].Shards)
}

// Q21
func TestDropsSurviveCompactionAndAFailover(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.create(control.PresetQueue, control.LogSpec{Replicas: new(3), SegmentBytes: new(int64(16 << 10)), Unmatched: new(control.UnmatchedDrop)})
		q := x.Connect().Queue("s")
		must(0, q.Group("eu").Ensure(soon(t), client.GroupConfig{Filter: client.MatchKeys("eu/#")}))(t)
		must(q.Push(ctx, keyRecord("eu/1", "")))(t)
		for range 40 {
			must(q.Push(ctx, client.Record{Key: []byte("us"), Value: make([]byte, 4<<10)}))(t)
		}
		waitUntil(t, "the space is freed", func() bool {
			for l, err := range x.api.LogUsage(ctx, control.UsageQuery{}) {
				return err == nil && l.Usage.Bytes != nil && *l.Usage.Bytes < 48<<10
			}
			return false
		})
		generation := x.shard().Generation
		x.leader().Kill()
		x.awaitLeaderAfter(generation)
		if got := drainKeys(t, q, "later"); !slices.Equal(got, []string{"eu/1"}) || must(q.Dropped(ctx))(t) != 40 {
			t.Errorf("a later group got %q, and %d messages count as dropped", got, must(q.Dropped(ctx))(t))
		}
	})
}

// Q24
func TestTemporaryGroupThatRemainsInOneShard(t *testing.T) {
	t.Run("the first shard has deleted it", func(t *testing.T) {
		Run(t, 1, func(t *testing.T, b *Bubble) { testRemainder(t, startBrokers(t, b), 0) })
	})
	t.Run("the second shard has deleted it, and the consumer declares it", func(t *testing.T) {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			testRemainder(t, startBrokers(t, b), 1, client.EnsureGroup(temporaryGroup()))
		})
	})
}

func testRemainder(t *testing.T, x *brokers, lacking int, opts ...client.ConsumeOption) {
	ctx := t.Context()
	x.create(control.PresetQueue, control.LogSpec{Replicas: new(1), Shards: new(2), Unmatched: new(control.UnmatchedDrop)})
	shards := must(x.api.Shards(ctx, "default", "default", "s"))(t)
	if shards[0].Leader == shards[1].Leader {
		t.Fatalf("one broker leads both shards: %+v", shards)
	}
	q, host, far := x.Connect().Queue("s"), x.b.Network.NewHost(), x.nodes[shards[lacking].Leader].host()
	partial := x.ConnectFrom(host).Queue("s")
	first := must(partial.Consume(ctx, "g", client.EnsureGroup(temporaryGroup())))(t)
	defer first.Close()
	x.b.Network.Cut(host, far)
	x.b.Network.Cut(far, host)
	waitUntil(t, "one shard deletes the group", func() bool { return shardsWithGroup(t, q) == 1 })
	if got := x.metricSum("margay_groups_abandoned_total"); got != 1 {
		t.Errorf("%v deletions are counted", got)
	}
	if _, err := partial.Consume(soon(t), "g", opts...); err == nil {
		t.Error("a consumer has started without one of the shards")
	}
	if _, err := q.Consume(soon(t), "g", client.MustExist()); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("with MustExist: got %v, want ErrNotFound", err)
	}

	second := must(q.Consume(ctx, "g", opts...))(t)
	defer second.Close()
	x.b.Network.Heal()
	if _, err := nextMessage(timeout(t, time.Minute), first); !errors.Is(err, client.ErrDeleted) {
		t.Errorf("the first consumer: got %v, want ErrDeleted", err)
	}
	first.Close()
	for i := range 8 {
		must(q.Push(ctx, keyRecord(fmt.Sprint("us/", i), "")))(t)
		must(q.Push(ctx, keyRecord(fmt.Sprint("eu/", i), "")))(t)
		m := must(nextMessage(timeout(t, time.Minute), second))(t)
		if string(m.Key) != fmt.Sprint("eu/", i) {
			t.Fatalf("got %q", m.Key)
		}
		must(0, m.Ack(ctx))(t)
	}
	second.Close()
	waitUntil(t, "both shards delete the group", func() bool { return shardsWithGroup(t, q) == 0 })
}

// Q23
func TestTemporaryGroupOutlastsTimeWithoutALeader(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetQueue, control.LogSpec{Replicas: new(3)})
		q := x.Connect().Queue("s")
		must(0, q.Group("g").Ensure(t.Context(), temporaryGroup()))(t)
		leader := x.leader()
		for _, n := range x.nodes {
			if n != leader {
				n.Kill()
			}
		}
		time.Sleep(3 * deleteAfter)
		for _, n := range x.nodes {
			if n != leader {
				n.Boot()
			}
		}
		must(q.Push(t.Context(), keyRecord("eu/1", "")))(t)
		if shardsWithGroup(t, q) != 1 {
			t.Fatal("the group was deleted while no consumer could join")
		}
		waitUntil(t, "the group is deleted", func() bool { return shardsWithGroup(t, q) == 0 })
	})
}

func TestTemporaryGroupExtendsToAddedShards(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.create(control.PresetStream, control.LogSpec{Replicas: new(1)})
		q := x.Connect().Queue("s")
		consumer := must(q.Consume(ctx, "g", client.EnsureGroup(temporaryGroup())))(t)
		defer consumer.Close()
		must(x.api.Logs(control.PresetStream).Update(ctx, "default", "default", "s", 0, control.LogPatch{Shards: new(3), MoveKeys: true}))(t)
		time.Sleep(2 * deleteAfter)
		for i := range 8 {
			must(q.Push(ctx, keyRecord(fmt.Sprint("eu/", i), "")))(t)
			must(0, must(nextMessage(soon(t), consumer))(t).Ack(ctx))(t)
		}
		consumer.Close()
		time.Sleep(deleteAfter + 3*time.Second)
		if n := shardsWithGroup(t, q); n != 0 {
			t.Errorf("%d shards still have the group", n)
		}
	})
}

// A standby's promotion writes its catalog in the same way.
func TestRestoreKeepsTheQueueRules(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, ctx := b.Start(), t.Context()
		must(n.API().CreateQueue(ctx, "default", "default", control.QueueSpec{Name: "s", Unmatched: new(control.UnmatchedDrop)}))(t)
		q := n.Connect().Queue("s")
		must(0, q.Group("g").Ensure(ctx, temporaryGroup()))(t)
		must(0, q.Group("g").Update(ctx, client.GroupConfig{Throttle: &client.Throttle{MaxRunning: 2}}))(t)
		must(q.Push(ctx, keyRecord("us/1", "")))(t)
		export, name := must(n.API().ExportCatalog(ctx))(t), must(n.API().Nodes(ctx))(t)[0].Name
		n.Stop()
		time.Sleep(time.Hour)
		dir := filepath.Join(n.cfg.Dir, "control")
		must(0, os.RemoveAll(dir))(t)
		plan := must(controlplane.PlanRestore(controlplane.RestoreConfig{
			Backup: "b", Catalog: &export, Logs: must(controlplane.ExportedLogs(&export))(t),
			Cluster: export.Cluster, Brokers: []brokerapi.Node{{ID: name}}, Single: true,
		}))(t)
		must(0, plan.WriteCatalog(ctx, dir, ""))(t)
		n.Boot()

		q = n.Connect().Queue("s")
		must(q.Push(ctx, keyRecord("us/2", "")))(t)
		time.Sleep(deleteAfter / 2)
		if dropped := must(q.Dropped(ctx))(t); dropped != 2 || shardsWithGroup(t, q) != 1 {
			t.Errorf("%d dropped, and the group in %d shards", dropped, shardsWithGroup(t, q))
		}
		if got := must(q.Group("g").Info(ctx))(t).Config.Throttle.String(); got != "max_running 2" {
			t.Errorf("the throttle is %s", got)
		}
		waitUntil(t, "the group is deleted", func() bool { return shardsWithGroup(t, q) == 0 })
	})
}
