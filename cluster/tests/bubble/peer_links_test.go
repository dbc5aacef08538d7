// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/internal/netem"
	"margay.dev/wire/await"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func noiseRecord(key, size int) client.Record {
	value := make([]byte, size)
	_, _ = rand.Read(value) // never fails
	return client.Record{Key: fmt.Append(nil, key), Value: value}
}

// smallWriter creates a stream with a shard on each broker. The returned function writes to the shard
// that shares its leader with "s" until done, and returns the median time.
func (x *linkedBrokers) smallWriter() func(done func() bool) time.Duration {
	t, ctx := x.t, x.t.Context()
	must(x.api.Logs(control.PresetStream).Create(ctx, "default", "default", control.LogSpec{Name: "small", Shards: new(6)}))(t)
	time.Sleep(3 * time.Second)
	p, shards := x.Connect().Publisher("small"), must(x.api.Shards(ctx, "default", "default", "small"))(t)
	record, leader := noiseRecord(0, 100), x.shard().Leader
	for key := 1; shards[must(p.ShardOf(ctx, record))(t)].Leader != leader; key++ {
		if key == 100 {
			t.Fatalf("%s leads none of %+v", leader, shards)
		}
		record = noiseRecord(key, 100)
	}
	return func(done func() bool) time.Duration {
		var times []time.Duration
		for len(times) == 0 || !done() {
			began := time.Now()
			must(p.Publish(ctx, record))(t)
			times = append(times, time.Since(began))
			time.Sleep(47 * time.Millisecond)
		}
		slices.Sort(times)
		t.Logf("%d small writes: median %v, longest %v", len(times), times[len(times)/2], slices.Max(times))
		if slices.Max(times) > time.Second {
			t.Error("a small write took more than a second")
		}
		return times[len(times)/2]
	}
}

func elapsed(d time.Duration) func() bool {
	end := time.Now().Add(d)
	return func() bool { return time.Now().After(end) }
}

// wantCalm returns a function that checks that there has been no election and no new peer connection.
func (x *linkedBrokers) wantCalm() (check func()) {
	before, dials := x.shard(), x.dials.Load()
	return func() {
		x.t.Helper()
		if s := x.shard(); s.Generation != before.Generation || x.dials.Load() != dials {
			x.t.Errorf("generation %d became %d, with %d new connections", before.Generation, s.Generation, x.dials.Load()-dials)
		}
	}
}

// patient returns a publisher to "s" that outwaits any backlog.
func (x *linkedBrokers) patient() *client.Publisher {
	return x.Connect(client.WithDeliveryTimeout(5 * time.Minute)).Publisher("s")
}

func TestImportHoldsUpNoSmallWriteBetweenBrokers(t *testing.T) {
	type load struct {
		rate                  int64
		delay                 time.Duration
		shards, records, size int
	}
	loads := map[string]load{"short": {8e6, 40 * time.Millisecond, 1, 50, 100_000}}
	if !testing.Short() {
		loads["30 MB"] = load{8e6, 40 * time.Millisecond, 1, 3000, 10_000}
		loads["near"] = load{8e6, 20 * time.Millisecond, 1, 100, 100_000}
		loads["far"] = load{50e6, 75 * time.Millisecond, 1, 100, 900_000}
		loads["full outboxes in both directions"] = load{8e6, 40 * time.Millisecond, 24, 900, 100_000}
		loads["largest batch"] = load{2e6, 40 * time.Millisecond, 1, 1, batch.MaxBatch - 1<<10}
	}
	for name, l := range loads {
		t.Run(name, func(t *testing.T) {
			onPeerLinks(t, netem.Link{Rate: l.rate, Delay: l.delay}, func(t *testing.T, x *linkedBrokers) {
				x.create(control.PresetStream, control.LogSpec{Shards: &l.shards})
				write := x.smallWriter()
				quiet := write(elapsed(time.Second))
				defer x.wantCalm()()
				leaders := min(l.shards, 3)
				began, imported := time.Now(), make(chan error, leaders)
				for range leaders {
					p := x.patient()
					go func() {
						for i := range l.records / leaders {
							p.PublishAsync(t.Context(), noiseRecord(i, l.size))
						}
						imported <- p.Flush(t.Context())
					}()
				}
				busy := write(func() bool { return len(imported) == leaders })
				for range leaders {
					must(0, <-imported)(t)
				}
				used := float64(8*l.records*l.size/leaders) / time.Since(began).Seconds() / float64(l.rate)
				t.Logf("%.0f%% of the link", 100*used)
				want := 0.8
				if leaders > 1 || l.rate < 8e6 { // short queues cost throughput if receipts wait too, or arrive in bursts
					want = 0.65
				}
				if busy > 3*quiet || used < want {
					t.Errorf("want at most three times the quiet median, and %.0f%% of the link", 100*want)
				}
			})
		})
	}
}

func TestCatchUpHoldsUpNoSmallWriteBetweenBrokers(t *testing.T) {
	if testing.Short() {
		t.Skip("restarts brokers over both transports")
	}
	onPeerLinks(t, netem.Link{}, func(t *testing.T, x *linkedBrokers) {
		x.create(control.PresetStream, control.LogSpec{})
		write, followers, p := x.smallWriter(), x.followersOfS(), x.patient()
		followers[0].Stop()
		must(p.Publish(t.Context(), noiseRecord(0, 1<<20)))(t)
		x.setLinks(nil, netem.Link{Rate: 1e6, Delay: 40 * time.Millisecond})
		followers[0].Boot()
		time.Sleep(3 * time.Second)
		followers[1].Kill()                                                           // so that the small writes need the link of the copy
		if median := write(elapsed(6 * time.Second)); median > 400*time.Millisecond { // the copy takes 9 s
			t.Error("the small writes waited for the copy")
		}
		followers[1].Boot()
		x.awaitOnline()
	})
}

func (x *linkedBrokers) followersOfS() (followers []*Node) {
	s := x.shard()
	for _, name := range s.Replicas {
		if name != s.Leader {
			followers = append(followers, x.nodes[name])
		}
	}
	return followers
}

// The batch takes longer than a commit may, and longer than a repair's fetch may.
func TestSlowTransferBetweenBrokersDoesNotTimeOut(t *testing.T) {
	const size, transfer = 600_000, 20 * time.Second
	onPeerLinks(t, netem.Link{Rate: 256e3, Delay: 20 * time.Millisecond}, func(t *testing.T, x *linkedBrokers) {
		x.create(control.PresetStream, control.LogSpec{SegmentBytes: new(int64(4 << 10))})
		calm, p := x.wantCalm(), x.patient()
		dropped := x.countDrops()
		p.PublishAsync(t.Context(), noiseRecord(0, size))
		time.Sleep(transfer / 2)
		before := x.leader().diskBytes(x)
		p.PublishAsync(t.Context(), noiseRecord(1, 5000))
		time.Sleep(time.Second)
		if x.leader().diskBytes(x) == before {
			t.Error("the leader refuses writes while a batch is in transit")
		}
		must(0, p.Flush(t.Context()))(t)
		// The link queues only two packets. A few pings in a row that are dropped would end a session.
		if n := dropped(); n > 400 {
			t.Errorf("the links dropped %d packets", n)
		}
		must(p.Publish(t.Context(), noiseRecord(2, 5000)))(t)
		x.awaitOnline()
		calm()

		n := x.followersOfS()[0]
		n.Stop()
		large := slices.IndexFunc(x.segmentFiles(n), func(name string) bool {
			data, _, _ := x.scanFile(n, name)
			return len(data) > size
		})
		x.flipBit(n, large, "header")
		n.Boot()
		await.Poll{Every: time.Second, Limit: 2 * transfer}.True(t, "the segment is repaired", func() bool {
			if s := x.shard(); len(s.Lost) > 0 {
				t.Fatalf("the repair was abandoned: %+v", s)
			}
			return x.isIntact(n)
		})
	})
}

// The stall timeout is that of `margay pub`, scaled down like the record. An anonymous publisher cannot resend.
func TestPublishWaitsForItsReplicationOverAThinLink(t *testing.T) {
	const stall = 2 * time.Second
	onPeerLinks(t, netem.Link{Rate: 1e6, Delay: 20 * time.Millisecond}, func(t *testing.T, x *linkedBrokers) {
		x.create(control.PresetStream, control.LogSpec{Shards: new(2)}) // so that the first batch takes a shared lane
		p := x.Connect(client.WithStallTimeout(stall)).Publisher("s", client.WithoutIdempotence())
		start := time.Now()
		must(p.Publish(t.Context(), noiseRecord(0, 700_000)))(t)
		if took := time.Since(start); took < 2*stall {
			t.Errorf("the publish was to outlast its timeout, and took %v", took)
		}

		const untilStall = 3 * time.Second
		time.AfterFunc(untilStall, func() { x.setLinks(nil, netem.Link{Delay: time.Minute}) })
		start = time.Now()
		_, err := p.Publish(t.Context(), noiseRecord(0, 700_000))
		if late := time.Since(start) - untilStall; err == nil || late < 0 || late > 2*stall {
			t.Errorf("the publish ended %v after the links had stalled: %v", late, err)
		}
		x.setLinks(nil, netem.Link{})
	})
}

// diskBytes returns the size of the segments of a broker's only shard.
func (n *Node) diskBytes(x *linkedBrokers) (size int) {
	for _, name := range x.segmentFiles(n) {
		data, _, _ := x.scanFile(n, name)
		size += len(data)
	}
	return size
}

// offer publishes to "s" at a rate in bytes per second. The returned function stops that, and checks that
// every record is stored once.
func (x *linkedBrokers) offer(p *client.Publisher, rate int) (stop func()) {
	ctx, cancel := context.WithCancel(x.t.Context())
	var running sync.WaitGroup
	records := 0
	running.Go(func() {
		for ; ctx.Err() == nil; records++ {
			p.PublishAsync(x.t.Context(), noiseRecord(records, rate/4))
			time.Sleep(time.Second / 4)
		}
	})
	x.t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
		must(0, p.Flush(x.t.Context()))(x.t)
		if ack := must(p.Publish(x.t.Context(), noiseRecord(0, 1)))(x.t); ack.Offset != uint64(records) {
			x.t.Errorf("the log has %d of %d records", ack.Offset, records)
		}
	}
}

// blamed returns the brokers for which the status gives a fault.
func (x *linkedBrokers) blamed() (faults string) {
	for _, n := range must(x.api.Nodes(x.t.Context()))(x.t) {
		if n.Reason != "" {
			faults += n.Name + ": " + n.Reason + "\n"
		}
	}
	return faults
}

func TestBrokerWithSlowLinksHandsOver(t *testing.T) {
	for _, ack := range []string{control.AckQuorum, control.AckLeader} {
		t.Run(ack, func(t *testing.T) {
			onPeerLinks(t, netem.Link{}, func(t *testing.T, x *linkedBrokers) {
				x.create(control.PresetStream, control.LogSpec{Ack: &ack})
				before, slow := x.shard(), x.leader()
				stop := x.offer(x.Connect().Publisher("s"), 160_000)
				time.Sleep(time.Second)
				x.setLinks(slow, netem.Link{Rate: 1e6, Loss: 0.02, Delay: 5 * time.Millisecond})
				began := time.Now()
				x.awaitLeaderAfter(before.Generation)
				t.Logf("handed over after %v", time.Since(began))
				stop()
				if ack == control.AckLeader { // the rest does not depend on acks
					return
				}
				calm, checks := x.wantCalm(), 6 // idle, and longer than a recovery takes
				if testing.Short() {
					checks = 1
				}
				for range checks {
					time.Sleep(8 * time.Second)
					faults := x.blamed()
					named := strings.HasPrefix(faults, before.Leader+": its links are slow") && strings.Count(faults, "\n") == 1
					if !named || x.leader() == slow || x.verdict() == "healthy" {
						t.Fatalf("the cluster is %s with faults %q, and the shard is %+v", x.verdict(), faults, x.shard())
					}
				}
				calm()
				x.setLinks(nil, netem.Link{})
				waitUntil(t, "the cluster is healthy", func() bool { return x.verdict() == "healthy" })
			})
		})
	}
}

func TestLeaderStaysUnlessOnlyItsLinksAreSlow(t *testing.T) {
	thin := netem.Link{Rate: 1e6, Loss: 0.02, Delay: 5 * time.Millisecond}
	for name, tc := range map[string]struct {
		rate    int
		degrade func(x *linkedBrokers)
	}{
		"all are slow":  {160_000, func(x *linkedBrokers) { x.setLinks(nil, thin) }},
		"it is distant": {4_000_000, func(x *linkedBrokers) { x.setLinks(x.leader(), netem.Link{Delay: 150 * time.Millisecond}) }},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && tc.rate > 1e6 {
				t.Skip("too much traffic for -short")
			}
			onPeerLinks(t, netem.Link{}, func(t *testing.T, x *linkedBrokers) {
				x.create(control.PresetStream, control.LogSpec{})
				defer x.wantCalm()()
				tc.degrade(x)
				stop := x.offer(x.patient(), tc.rate)
				for range 15 {
					time.Sleep(time.Second)
					if faults := x.blamed(); faults != "" {
						t.Errorf("the status blames %s", faults)
					}
				}
				stop()
			})
		})
	}
}

func TestFailoverBetweenRegionsTakesOneElection(t *testing.T) {
	if testing.Short() {
		t.Skip("restarts brokers over both transports")
	}
	onPeerLinks(t, netem.Link{Rate: 10e6, Loss: 0.005, Delay: 75 * time.Millisecond}, func(t *testing.T, x *linkedBrokers) {
		x.create(control.PresetStream, control.LogSpec{})
		p := x.patient()
		for _, end := range []func(*Node){(*Node).Kill, (*Node).Stop} {
			before, leader, began := x.shard(), x.leader(), time.Now()
			end(leader)
			must(p.Publish(t.Context(), noiseRecord(0, 100)))(t)
			took := time.Since(began)
			leader.Boot()
			x.awaitOnline()
			if s := x.shard(); s.Generation != before.Generation+1 || took > 5*time.Second {
				t.Errorf("generation %d became %d, and writes resumed after %v", before.Generation, s.Generation, took)
			}
		}
	})
}
