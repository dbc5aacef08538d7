// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

func TestWipedBrokerHealsWhileWritesExceedTheCopyRate(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		for _, n := range x.nodes {
			n.Stop()
			n.cfg.Cluster.CopyRate = 64 << 10
			n.Boot()
		}
		x.create(control.PresetStream, control.LogSpec{MaxBytes: new(int64(2 << 20)), SegmentBytes: new(int64(1 << 20))})
		p := x.Connect().Publisher("s")
		write := func() { must(p.Publish(t.Context(), client.Record{Value: make([]byte, 64<<10)}))(t) }
		for range 48 {
			write()
		}
		wiped := x.nodes["b1"]
		if wiped == x.leader() {
			wiped = x.nodes["b2"]
		}
		wiped.Stop()
		wiped.disk = memfs.New(b.Rand("new disk"))
		wiped.Boot()
		waitUntil(t, "the copy is lost", func() bool { return len(x.shard().Replicas) < 3 })
		waitUntil(t, "the copy is rebuilt", func() bool {
			write() // ten times the copy rate
			return x.shard().State == control.ShardOnline
		})
	})
}

func TestRaisedCopyRateAppliesAtOnce(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		for _, n := range x.nodes {
			n.Stop()
			n.cfg.Cluster.CopyRate = 1 << 10 // each batch owes four minutes
			n.Boot()
		}
		x.create(control.PresetStream, control.LogSpec{})
		p := x.Connect().Publisher("s")
		for range 12 {
			must(p.Publish(t.Context(), client.Record{Value: make([]byte, 256<<10)}))(t)
		}
		leader, wiped := x.leader(), x.nodes["b1"]
		if wiped == leader {
			wiped = x.nodes["b2"]
		}
		wiped.Stop()
		wiped.disk = memfs.New(b.Rand("new disk"))
		wiped.Boot()
		time.Sleep(20 * time.Second)
		if x.shard().State == control.ShardOnline {
			t.Fatal("the copy was rebuilt at the low rate")
		}
		leader.info.SetCopyRate(64 << 20)
		time.Sleep(10 * time.Second)
		if state := x.shard().State; state != control.ShardOnline {
			t.Errorf("10 s after the rate was raised, the shard is %s", state)
		}
	})
}

func TestMoveOfADamagedOnlyCopy(t *testing.T) {
	// Damage in the newest segment keeps the log from opening. In an older one, it stops the learner.
	for name, segmentBytes := range map[string]int64{"newest segment": 1 << 20, "older segment": 4 << 10} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x, ctx := startBrokers(t, b), t.Context()
				x.create(control.PresetStream, control.LogSpec{Replicas: new(1), SegmentBytes: &segmentBytes})
				p, from, to := x.Connect().Publisher("s"), x.shard().Leader, "b1"
				if from == to {
					to = "b2"
				}
				for range 8 {
					must(p.Publish(ctx, client.Record{Value: make([]byte, 2<<10)}))(t)
				}
				n, log := x.leader(), must(x.api.Logs(control.PresetStream).Get(ctx, "default", "default", "s"))(t)
				f := must(n.disk.OpenFile(fmt.Sprintf("%s/shards/%s/0/%s", n.cfg.Dir, log.ID, segment.Name(0))))(t)
				must(f.WriteAt([]byte("damage"), 1<<10))(t)
				must(0, f.Close())(t)

				move := func() error {
					_, err := x.api.MoveShard(ctx, "default", "default", "s", 0, control.MoveRequest{To: to})
					return err
				}
				must(0, move())(t) // the broker has not noticed the damage yet
				waitUntil(t, "the move reports the damage", func() bool {
					return strings.Contains(must(x.api.Moves(ctx))(t)[0].Waiting, "damaged")
				})
				if s := x.shard(); s.State == control.ShardElecting {
					t.Errorf("the shard seems about to recover: %+v", s)
				}
				must(0, x.api.CancelMove(ctx, "default", "default", "s", 0))(t)
				waitUntil(t, "the move has ended", func() bool { return len(must(x.api.Moves(ctx))(t)) == 0 })
				if name == "older segment" {
					must(p.Publish(soon(t), keyRecord("k", "v")))(t)
					return
				}

				waitUntil(t, "the shard is quarantined", func() bool { return strings.Contains(x.shard().Reason, "quarantined") })
				if err := move(); err == nil || !strings.Contains(err.Error(), "damaged") {
					t.Errorf("second move: %v", err)
				}
				must(x.api.DrainNode(ctx, from))(t)
				time.Sleep(2 * time.Second)
				if m := must(x.api.Moves(ctx))(t)[0]; m.State != control.MovePending || !strings.Contains(m.Waiting, "damaged") {
					t.Errorf("drain: %+v", m)
				}
			})
		})
	}
}
