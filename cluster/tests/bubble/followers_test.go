// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func TestPublisherFollowsAThirdBrokerOnlyWhileOneIsSilent(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, sockets := startBrokers(t, b), newClientSockets(b)
		x.create(control.PresetStream, control.LogSpec{})
		x.seed = x.other().cfg.Listen
		p := x.Connect(sockets.option()).Publisher("s")
		publish(t, p, client.Record{})
		time.Sleep(time.Minute)
		sockets.want(t, 2, 1)

		x.cut(sockets.host, x.other().host())
		time.Sleep(7 * time.Second) // two pings
		sockets.want(t, 3, 1)

		b.Network.Heal()
		time.Sleep(time.Minute)
		publish(t, p, client.Record{})
		sockets.want(t, 2, 1)
	})
}

// The publisher follows its log before it knows which of the three leaders it needs.
func TestPublisherFollowsTheLeaderThatItUses(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{Shards: new(3)})
		x.seed = x.other().cfg.Listen
		for key := range 24 {
			sockets := newClientSockets(b)
			c := x.Connect(sockets.option())
			publish(t, c.Publisher("s"), client.Record{Key: fmt.Append(nil, key)})
			time.Sleep(time.Second)
			sockets.want(t, 2, 1)
			c.Close()
		}
	})
}

// A client that has asked a leader for its offsets follows three brokers, and is the measure for one that
// has only published.
func TestFollowingTwoBrokersDelaysAFailoverOnlyIfBothAreSilent(t *testing.T) {
	for name, fault := range map[string]func(x *brokers, leader, seed *Node, clients []netip.Addr){
		"the leader dies": func(_ *brokers, leader, _ *Node, _ []netip.Addr) { leader.Kill() },
		"both followed brokers are silent": func(x *brokers, leader, seed *Node, clients []netip.Addr) {
			for _, host := range clients {
				x.cut(host, seed.host())
			}
			leader.Kill()
		},
	} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 2, func(t *testing.T, b *Bubble) {
				x := startBrokers(t, b)
				x.create(control.PresetStream, control.LogSpec{})
				leader, seed := x.leader(), x.other()
				x.seed = seed.cfg.Listen
				publishers, hosts := map[int]*client.Publisher{}, []netip.Addr{}
				for _, followed := range []int{2, 3} {
					sockets := newClientSockets(b)
					c := x.Connect(sockets.option())
					publishers[followed], hosts = c.Publisher("s"), append(hosts, sockets.host)
					publish(t, publishers[followed], client.Record{})
					if followed == 3 {
						must(c.Offsets(t.Context(), "s"))(t)
					}
					time.Sleep(time.Second)
					sockets.want(t, followed, 1)
				}
				time.Sleep(time.Duration(b.Rand("phase").Int64N(int64(3 * time.Second)))) // of the pings
				start := time.Now()
				fault(x, leader, seed, hosts)
				var took [4]time.Duration
				var all sync.WaitGroup
				for followed, p := range publishers {
					all.Go(func() {
						if _, err := p.Publish(t.Context(), client.Record{}); err != nil {
							t.Error(err)
						}
						took[followed] = time.Since(start)
					})
				}
				all.Wait()
				result := fmt.Sprintf("a publish took %v through two brokers, and %v through three", took[2], took[3])
				t.Log(result)
				margin, limit := 200*time.Millisecond, 3500*time.Millisecond // the margin is the longest random pause
				if name != "the leader dies" {
					// The third follower starts after 500 ms, which counts if the new leader is there sooner.
					margin += 500 * time.Millisecond
				}
				if took[2] > took[3]+margin || took[3] > limit {
					t.Error(result)
				}
			})
		})
	}
}
