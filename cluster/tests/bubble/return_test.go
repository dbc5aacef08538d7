// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// dials returns the number of dials so far, including those that failed.
func (s *clientSockets) dials() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.all)
}

// breakAll ends the client's connections, as a change of its network does.
func (s *clientSockets) breakAll() {
	for n := range s.dials() {
		s.breakSocket(n + 1)
	}
}

// refuse makes the dials to exactly these brokers fail.
func (s *clientSockets) refuse(addresses []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refused = addresses
}

// startPublisher returns an idle publisher that has all brokers as seeds, and is connected to two.
func startPublisher(t *testing.T, x *brokers) (*client.Publisher, *clientSockets) {
	sockets := newClientSockets(x.b)
	x.seed = x.nodes["b1"].cfg.Listen + "," + x.nodes["b2"].cfg.Listen + "," + x.nodes["b3"].cfg.Listen
	p := x.Connect(sockets.option()).Publisher("s")
	publish(t, p, client.Record{})
	time.Sleep(time.Second)
	sockets.want(t, 2, 1)
	return p, sockets
}

func TestReturningPublisherDialsOnlyItsLeaderBeforeItWorks(t *testing.T) {
	seeds(t, 2, func(t *testing.T, b *Bubble) {
		b.Network.SetWeather(Weather{Delay: 10 * time.Millisecond})
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{})
		p, sockets := startPublisher(t, x)
		before := sockets.dials()
		sockets.breakAll()
		time.Sleep(30 * time.Millisecond) // longer than the followers' first pause
		if dials := sockets.dials() - before; dials != 1 {
			t.Errorf("%d dials are in flight, want the leader's", dials)
		}
		publish(t, p, client.Record{})
		time.Sleep(time.Minute)
		sockets.want(t, 2, 1)
	})
}

func TestPublisherReturnsToARestartedClusterWithFewDials(t *testing.T) {
	seeds(t, 2, func(t *testing.T, b *Bubble) {
		b.Network.SetWeather(Weather{Delay: time.Millisecond})
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{})
		p, sockets := startPublisher(t, x)
		// The brokers of a crowd take seconds to respond.
		sockets.queue = 1500 * time.Millisecond
		before := sockets.dials()
		x.killSilently("b1", "b2", "b3")
		result := p.PublishAsync(t.Context(), client.Record{})
		time.Sleep(time.Second)
		b.Network.Heal()
		for _, n := range x.nodes {
			n.Boot()
		}
		must(result.Wait(timeout(t, 10*time.Second)))(t)
		time.Sleep(time.Minute)
		dials := sockets.dials() - before
		t.Logf("%d dials", dials)
		// A publisher that finds its connection to the new leader silent may dial a further one.
		if dials > len(x.nodes)+1 {
			t.Error("want at most one for each broker, and one more")
		}
	})
}

// The leader is cut off, so that it responds as little as a frozen one.
func TestFrozenLeaderDelaysNoStartOrReturn(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T, *brokers) (afterFreeze func() *client.Publisher){
		"start": func(_ *testing.T, x *brokers) func() *client.Publisher {
			x.seed = x.leader().cfg.Listen + "," + x.other().cfg.Listen
			return func() *client.Publisher { return x.Connect().Publisher("s") }
		},
		"reconnect": func(t *testing.T, x *brokers) func() *client.Publisher {
			p, sockets := startPublisher(t, x)
			return func() *client.Publisher {
				sockets.breakAll()
				return p
			}
		},
		"while spare connections wait": func(t *testing.T, x *brokers) func() *client.Publisher {
			p, sockets := startPublisher(t, x)
			// The dials fail at once. An unanswered one would outlast the outage, and then either connect
			// in place of a spare, or time out and pause during the failover.
			all := strings.Split(x.seed, ",")
			sockets.refuse(all)
			sockets.breakAll()
			time.Sleep(10 * time.Second)
			isLeader := func(address string) bool { return address == x.leader().cfg.Listen }
			sockets.refuse(slices.DeleteFunc(slices.Clone(all), isLeader))
			publish(t, p, client.Record{})
			time.Sleep(2 * time.Second) // the followers abandon their dials, and begin to wait
			sockets.refuse(nil)
			return func() *client.Publisher { return p }
		},
	} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 2, func(t *testing.T, b *Bubble) {
				b.Network.SetWeather(Weather{Delay: time.Millisecond})
				x := startBrokers(t, b)
				x.create(control.PresetStream, control.LogSpec{})
				// A client that follows all brokers is the measure.
				reader := x.Connect()
				must(reader.Offsets(t.Context(), "s"))(t)
				measure := reader.Publisher("s")
				publish(t, measure, client.Record{})
				afterFreeze := prepare(t, x)

				b.Network.CutOff(x.leader().host())
				start, measured := time.Now(), make(chan time.Duration, 1)
				go func() {
					if _, err := measure.Publish(t.Context(), client.Record{}); err != nil {
						t.Error(err)
					}
					measured <- time.Since(start)
				}()
				must(afterFreeze().Publish(soon(t), client.Record{}))(t)
				took, failover := time.Since(start), <-measured
				t.Logf("the publish took %v, and the failover %v", took, failover)
				if took > failover+200*time.Millisecond { // the longest random pause
					t.Error("want no further delay")
				}
				b.Network.Heal()
			})
		})
	}
}

// The probes of an evacuation block until they have a live route, which only the third broker can report.
func TestWithheldBatchAddsTheThirdFollower(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, sockets := startBrokers(t, b), newClientSockets(b)
		x.create(control.PresetQueue, control.LogSpec{Shards: new(2)})
		x.seed = x.leader().cfg.Listen
		connected := time.Now()
		q := x.Connect(sockets.option()).Queue("s")
		for range 4 {
			must(q.Push(soon(t), client.Record{}))(t)
		}
		time.Sleep(time.Until(connected.Add(10 * time.Second)))
		sockets.want(t, 2, 1)

		// The ping at 12 s stays unanswered. The next one, at 15 s, would add the follower too.
		b.Network.CutOff(sockets.host)
		time.Sleep(3300 * time.Millisecond)
		_, _ = q.Push(timeout(t, 400*time.Millisecond), client.Record{}) // no broker responds
		sockets.mu.Lock()
		dialed := len(sockets.open)
		sockets.mu.Unlock()
		if dialed != 3 {
			t.Errorf("the client has dialed %d brokers, want all three", dialed)
		}
		b.Network.Heal()
	})
}

func TestClientAsksItsSeedSourceOnceEveryBrokerIsOutOfReach(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, sockets := startBrokers(t, b), newClientSockets(b)
		x.create(control.PresetStream, control.LogSpec{})
		source := func(context.Context) ([]string, error) { return []string{"10.0.0.5:7420"}, nil }
		c := x.Connect(sockets.option(), client.WithSeedSource(source))
		publish(t, c.Publisher("s"), client.Record{})
		for _, n := range x.nodes {
			x.cut(sockets.host, n.host())
		}
		sockets.breakAll()
		x.addNumberedBroker(4)
		must(c.Publisher("s").Publish(timeout(t, 25*time.Second), client.Record{}))(t)
		b.Network.Heal()
	})
}
