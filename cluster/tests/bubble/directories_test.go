// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"margay.dev/node"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

func (x *brokers) publishKeys(from, to int) {
	c := x.Connect()
	defer c.Close()
	for i := from; i < to; i++ {
		must(c.Publisher("s").Publish(x.t.Context(), keyRecord(fmt.Sprint("k", i), "v")))(x.t)
	}
}

// follower returns a broker that neither leads the shard nor is the clients' seed.
func (x *brokers) follower() string {
	if x.shard().Leader == "b2" {
		return "b3"
	}
	return "b2"
}

func TestRestoredDirectoryCountsAsWipedAfterAnyNumberOfStarts(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		links := x.controlLinks()
		x.create(control.PresetStream, control.LogSpec{})
		x.publishKeys(0, 5)
		name := x.follower()
		n := x.nodes[name]
		wasLost := func() bool {
			return slices.ContainsFunc(must(x.api.Events(t.Context(), 0))(t), func(e control.Event) bool {
				return e.Kind == control.EventLost && e.Node == name
			})
		}
		// restart starts the broker repeatedly without the control plane, and then lets it register.
		restart := func(times int) {
			links[name].setDown(true)
			for range times {
				n.Stop()
				n.Boot()
			}
			links[name].setDown(false)
			time.Sleep(5 * time.Second)
			x.awaitOnline()
		}
		n.Stop()
		backup := n.disk.Crash(nil)
		if restart(3); wasLost() {
			t.Fatal("restarts on the same directory count as a wipe")
		}
		x.publishKeys(5, 10)

		n.Stop()
		n.disk = backup
		if restart(5); !wasLost() {
			t.Fatal("the restored directory was not detected as stale")
		}
		if kept, err := n.disk.List(n.cfg.Dir + "/lost"); len(kept) != 1 {
			t.Errorf("lost/ holds %v, %v", kept, err)
		}
	})
}

func TestForcedPromotionChoosesTheBestCopyOnDisk(t *testing.T) {
	for _, tc := range []struct {
		preset string
		all    bool // the lagging broker starts on an empty directory too
	}{{control.PresetStream, true}, {control.PresetStream, false}, {control.PresetCache, true}, {control.PresetQueue, true}} {
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x, ctx := startBrokers(t, b), t.Context()
				x.create(tc.preset, control.LogSpec{})
				c := x.Connect()
				write := func(from, to int) {
					for i := from; i < to; i++ {
						must(c.Publisher("s").Publish(ctx, keyRecord(fmt.Sprint("k", i), "v")))(t)
					}
				}
				write(0, 5)
				x.nodes["b1"].Stop()
				write(5, 10)
				c.Close()
				emptied := []*Node{x.nodes["b2"], x.nodes["b3"], x.nodes["b1"]}
				if !tc.all {
					emptied = emptied[:2]
				}
				var own []*memfs.FS
				for _, n := range emptied {
					n.Stop()
					own, n.disk = append(own, n.disk), memfs.New(b.Rand("empty"+n.cfg.Cluster.Name))
				}
				for _, n := range emptied {
					n.Boot()
				}
				for i, n := range emptied {
					n.Stop()
					n.disk = own[i]
				}
				for _, n := range x.nodes {
					n.Boot()
				}
				time.Sleep(10 * time.Second)

				p := must(x.api.PromoteShard(ctx, "default", "default", "s", 0, control.PromoteRequest{Force: true}))(t)
				if p.Node == "b1" {
					t.Fatalf("the lagging copy was promoted: %+v", p)
				}
				x.awaitOnline()
				if got := must(x.Connect().Offsets(ctx, "s"))(t)[0]; got.Latest-got.Earliest < 10 {
					t.Errorf("the shard holds %+v, want 10 records", got)
				}
			})
		})
	}
}

func TestSecondBrokerWithALiveBrokersNameIsRefused(t *testing.T) {
	for _, cutOff := range []bool{false, true} {
		t.Run(fmt.Sprint("only peers reach the first=", cutOff), func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startBrokers(t, b)
				link := x.controlLinks()["b3"]
				x.create(control.PresetStream, control.LogSpec{})
				link.setDown(cutOff)
				time.Sleep(3 * time.Second)

				cfg, member := x.nodes["b3"].cfg, *x.nodes["b3"].cfg.Cluster
				cfg.Cluster, cfg.Dir, cfg.FS = &member, t.TempDir(), memfs.New(b.Rand("second"))
				cfg.Listen, member.PeerListen, cfg.HTTP, member.Dialer = "10.0.0.4:7520", "10.0.0.4:7522", "127.0.0.1:7521", link.Dialer
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				defer time.AfterFunc(20*time.Second, func() { link.setDown(false) }).Stop()
				if err := node.Run(ctx, cfg); !errors.Is(err, node.ErrRejected) {
					t.Errorf("the second broker ended with %v", err)
				}
				if s := x.shard(); s.State != control.ShardOnline || len(x.nodes["b3"].done) > 0 {
					t.Errorf("the first broker was disturbed: %+v", s)
				}
			})
		})
	}
}
