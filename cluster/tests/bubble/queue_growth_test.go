// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func addShards(t *testing.T, api *control.Client, queue string, shards int) error {
	_, err := api.Logs(control.PresetQueue).Update(t.Context(), "default", "default", queue, 0, control.LogPatch{Shards: &shards, MoveKeys: true})
	return err
}

// repeatEvery calls step with rising numbers until stop, which returns the number of calls.
func repeatEvery(t *testing.T, pause time.Duration, step func(i int)) (stop func() int) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	n := 0
	running.Go(func() {
		for ; ctx.Err() == nil; n++ {
			step(n)
			time.Sleep(pause)
		}
	})
	stop = func() int {
		cancel()
		running.Wait()
		return n
	}
	t.Cleanup(func() { stop() })
	return stop
}

// worked is what a worker has handled.
type worked struct {
	mu   sync.Mutex
	byID map[client.MessageID]client.Record // a redelivery counts once
}

// startWork runs a worker until the test ends. It must not end by itself.
func startWork(t *testing.T, q *client.Queue, group string, opts ...client.ConsumeOption) *worked {
	w := &worked{byID: map[client.MessageID]client.Record{}}
	g := must(q.Consume(t.Context(), group, opts...))(t)
	var running sync.WaitGroup
	running.Go(func() {
		err := g.Handle(t.Context(), 8, func(_ context.Context, m *client.Message) error {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.byID[m.ID()] = m.Record
			return nil
		})
		if t.Context().Err() == nil {
			t.Errorf("the worker of %s has ended: %v", group, err)
		}
	})
	t.Cleanup(func() {
		running.Wait()
		g.Close()
	})
	return w
}

// await waits until the group is idle. It then checks that the worker has had as many messages as wanted for each
// first part of a key, that none was stored twice, and that they came from all shards.
func (w *worked) await(t *testing.T, g *client.Group, shards int, want map[string]int) {
	t.Helper()
	waitUntil(t, "group "+g.Name()+" is idle", func() bool {
		info := must(g.Info(t.Context(), client.Counted()))(t)
		return info.Ready+info.InFlight+info.Delayed == 0
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	got, seen, used := map[string]int{}, map[string]bool{}, map[uint32]bool{}
	for id, rec := range w.byID {
		tick, _ := rec.Tick()
		content := fmt.Sprintf("%s %s %v", rec.Key, rec.Value, tick.Time)
		if seen[content] {
			t.Errorf("group %s got two messages with %s", g.Name(), content)
		}
		kind, _, _ := strings.Cut(string(rec.Key), "/")
		got[kind]++
		seen[content], used[id.Shard] = true, true
	}
	if !maps.Equal(got, want) || len(used) != shards {
		t.Errorf("group %s got %v from %d shards, want %v from %d", g.Name(), got, len(used), want, shards)
	}
}

// The queue drops what no group selects, and deletes what its groups have settled. So the group "late" misses a
// message if any shard has ever served without it.
func TestQueueGrowsUnderKillsAndLosesNothing(t *testing.T) {
	for seed := range uint64(2) {
		t.Run(fmt.Sprint(seed+1), func(t *testing.T) { Run(t, seed+1, testQueueGrowsUnderKills) })
	}
}

func testQueueGrowsUnderKills(t *testing.T, b *Bubble) {
	const name = "invoices" // the processor's destination
	x, ctx := startBrokers(t, b), t.Context()
	billing := NewBilling(t, x.api, x.Connect())
	must(x.api.Logs(control.PresetQueue).Update(ctx, "default", "default", name, 0, control.LogPatch{Unmatched: new(control.UnmatchedDrop)}))(t)
	b.Network.SetWeather(Weather{Delay: 5 * time.Millisecond})
	q, schedules := x.Connect().Queue(name), []string{"daily", "hourly", "weekly"}
	for group, filter := range map[string]*client.KeyFilter{
		"jobs": client.MatchKeys("job/#"), "calls": client.MatchKeys("call/#"),
		"late": {Prefixes: []string{"job/", "call/", "trip/"}, Keys: schedules},
	} {
		must(0, q.Group(group).Ensure(ctx, client.GroupConfig{Filter: filter}))(t)
	}
	everySecond := client.ScheduleConfig{Every: time.Second}
	for _, s := range schedules {
		must(q.Schedule(s).Create(ctx, everySecond))(t)
	}
	jobs := startWork(t, x.Connect().Queue(name), "jobs", client.MustExist())
	echoCalls(t, x.Connect().Queue(name), "calls")
	billing.Start(x.Connect())
	stopTrips := billing.Drive("trip", time.Second)
	pushes := func(kind string) (stop func() int) {
		return repeatEvery(t, 100*time.Millisecond, func(i int) {
			if _, err := q.Push(ctx, keyRecord(fmt.Sprint(kind, "/", i), "")); err != nil {
				t.Errorf("push %s %d: %v", kind, i, err)
			}
		})
	}
	stopJobs, stopNoise := pushes("job"), pushes("noise")
	stopCalls := repeatEvery(t, 200*time.Millisecond, func(i int) {
		key := fmt.Sprint("call/", i)
		if r, err := q.Call(ctx, keyRecord(key, key), client.ReplyFrom("calls")); err != nil || string(r.Value) != key {
			t.Errorf("%s got the reply %q, %v", key, r.Value, err)
		}
	})

	rng := b.Rand("kills")
	cutPower := func(shard int) {
		var leader *Node
		waitUntil(t, "the shard has a leader", func() bool {
			leader = x.nodes[must(x.api.Shards(ctx, "default", "default", name))(t)[shard].Leader]
			return leader != nil
		})
		leader.PowerCut(rng)
		time.Sleep(3 * time.Second)
		leader.Boot()
		time.Sleep(3 * time.Second)
	}
	// The first kill takes the source of the adoption, and the second a shard that adopts.
	for _, step := range []struct{ shards, victim int }{{4, 0}, {7, 6}} {
		time.Sleep(2 * time.Second)
		waitUntil(t, "the shards are added", func() bool { return addShards(t, x.api, name, step.shards) == nil })
		time.Sleep(time.Duration(rng.IntN(50)) * time.Millisecond)
		cutPower(step.victim)
	}
	time.Sleep(5 * time.Second)

	stopTrips()
	want, noise := map[string]int{"job": stopJobs(), "call": stopCalls()}, stopNoise()
	billing.AwaitExact("trip")
	must(0, readEra(billing, "trips", "trip", func(string, trip) { want["trip"]++ }))(t)
	for _, s := range schedules {
		if must(q.Schedule(s).Create(ctx, everySecond))(t).Created {
			t.Errorf("a second schedule %s was created", s)
		}
		want[s] = int(must(q.Schedule(s).Pause(ctx))(t).Ticks)
	}
	if dropped := must(q.Dropped(ctx))(t); dropped != uint64(noise) {
		t.Errorf("%d messages were dropped, want %d", dropped, noise)
	}
	jobs.await(t, q.Group("jobs"), 7, map[string]int{"job": want["job"]})
	startWork(t, q, "late", client.MustExist()).await(t, q.Group("late"), 7, want)
}

func TestNoPushFailsOrWaitsLongWhileAQueueGrows(t *testing.T) {
	for name, start := range map[string]func(*Bubble) *Node{
		"single":  func(b *Bubble) *Node { return b.Start() },
		"brokers": func(b *Bubble) *Node { n, _ := b.StartBrokers(); return n },
		"joined":  func(b *Bubble) *Node { n, _ := b.StartJoined(); return n },
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) { testPushesWhileAQueueGrows(t, b, start(b)) })
		})
	}
}

func testPushesWhileAQueueGrows(t *testing.T, b *Bubble, n *Node) {
	api, ctx := n.API(), t.Context()
	waitUntil(t, "the queue exists", func() bool {
		_, err := api.CreateQueue(ctx, "default", "default", control.QueueSpec{Name: "s"})
		return err == nil
	})
	q := n.Connect().Queue("s")
	permanent := startWork(t, q, "g")
	temporary := startWork(t, q, "t", client.EnsureGroup(client.GroupConfig{DeleteAfter: deleteAfter}))
	b.Network.SetWeather(Weather{Delay: 2 * time.Millisecond})
	stops := map[string]func() int{}
	for kind, record := range map[string]func(text string) client.Record{
		"":      func(text string) client.Record { return client.Record{Value: []byte(text)} },
		"keyed": func(text string) client.Record { return keyRecord("keyed/"+text, "") },
		"dedup": func(text string) client.Record { return client.Record{Key: []byte("dedup/" + text), DedupID: text} },
	} {
		own, longest := n.Connect().Queue("s"), time.Duration(0)
		t.Cleanup(func() { t.Logf("the longest push of the kind %q took %v", kind, longest) })
		stops[kind] = repeatEvery(t, 10*time.Millisecond, func(i int) {
			began := time.Now()
			_, err := own.Push(ctx, record(fmt.Sprint(i)))
			longest = max(longest, time.Since(began))
			if took := time.Since(began); err != nil || took > 2*time.Second {
				t.Errorf("push %d of the kind %q took %v, and returned %v", i, kind, took, err)
			}
		})
	}
	time.Sleep(time.Second)
	must(0, addShards(t, api, "s", 4))(t)
	time.Sleep(4 * time.Second)
	want := map[string]int{}
	for kind, stop := range stops {
		want[kind] = stop()
	}
	permanent.await(t, q.Group("g"), 4, want)
	temporary.await(t, q.Group("t"), 4, want)
}

// growingQueue is a queue of one shard with the group g.
type growingQueue struct {
	*brokers
	preset string
	q      *client.Queue
}

func startGrowingQueue(t *testing.T, b *Bubble) growingQueue {
	return startGrowing(t, b, control.PresetQueue)
}

func startGrowing(t *testing.T, b *Bubble, preset string) growingQueue {
	x := growingQueue{brokers: startBrokers(t, b), preset: preset}
	x.create(preset, control.LogSpec{})
	x.q = x.Connect().Queue("s")
	must(0, x.q.Group("g").Ensure(t.Context(), client.GroupConfig{}))(t)
	return x
}

// grow returns once the client knows of four shards, and all are open.
func (x growingQueue) grow() {
	must(x.api.Logs(x.preset).Update(x.t.Context(), "default", "default", "s", 0, control.LogPatch{Shards: new(4), MoveKeys: true}))(x.t)
	time.Sleep(time.Second)
	must(x.q.Groups(x.t.Context()))(x.t)
}

// unaware runs op with a client that began it before meanwhile, and reaches no broker until after.
func (x growingQueue) unaware(op func(*client.Queue) error, meanwhile func()) error {
	host := x.b.Network.NewHost()
	q := x.ConnectFrom(host).Queue("s")
	must(q.Groups(x.t.Context()))(x.t)
	x.b.Network.CutOff(host)
	result := make(chan error, 1)
	go func() { result <- op(q) }()
	meanwhile()
	x.b.Network.Heal()
	return <-result
}

// groups describes each group as NAME:SHARDS:READY.
func (x growingQueue) groups() string {
	var all []string
	for _, g := range must(x.q.Groups(x.t.Context(), client.Counted()))(x.t) {
		all = append(all, fmt.Sprint(g.Name, ":", len(g.Shards), ":", g.Ready))
	}
	return strings.Join(all, " ")
}

func (x growingQueue) pushKeys(n int) (ids []client.MessageID) {
	for i := range n {
		ack := must(x.q.Push(x.t.Context(), keyRecord(fmt.Sprint(i), "")))(x.t)
		ids = append(ids, client.MessageID{Shard: ack.Shard, Offset: ack.Offset})
	}
	return ids
}

func TestGroupCommandReachesShardsThatWereAddedMeanwhile(t *testing.T) {
	for _, tc := range []struct {
		name, want string
		op         func(context.Context, *client.Queue) error
	}{
		{"create", "g:4:20 h:4:20", func(ctx context.Context, q *client.Queue) error {
			return q.Group("h").Ensure(ctx, client.GroupConfig{})
		}},
		{"delete", "", func(ctx context.Context, q *client.Queue) error { return q.Group("g").Delete(ctx) }},
		{"seek", "g:4:0", func(ctx context.Context, q *client.Queue) error { return q.Group("g").Seek(ctx, client.PlaceLatest()) }},
		{"update", "g:4:1", func(ctx context.Context, q *client.Queue) error {
			return q.Group("g").Update(ctx, client.GroupConfig{Filter: client.MatchKeys("7")})
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startGrowingQueue(t, b)
				must(0, x.unaware(func(q *client.Queue) error { return tc.op(t.Context(), q) }, func() {
					x.grow()
					x.pushKeys(20)
				}))(t)
				if got := x.groups(); got != tc.want {
					t.Errorf("got the groups %q, want %q", got, tc.want)
				}
			})
		})
	}
}

// Q6
func TestRepeatedDeletionSparesARecreatedGroupInAddedShards(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startGrowingQueue(t, b)
		once := control.WithIdempotencyKey(t.Context(), "once")
		must(0, x.q.Group("g").Delete(once))(t)
		must(0, x.q.Group("g").Ensure(t.Context(), client.GroupConfig{}))(t)
		x.grow()
		x.pushKeys(20)
		must(0, x.q.Group("g").Delete(once))(t)
		if got := x.groups(); got != "g:4:20" {
			t.Errorf("got the groups %q", got)
		}
	})
}

// Q6
func TestRepeatedSeekSparesShardsThatWereAddedSince(t *testing.T) {
	for _, preset := range []string{control.PresetQueue, control.PresetStream} {
		t.Run(preset, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startGrowing(t, b, preset)
				once := control.WithIdempotencyKey(t.Context(), "once")
				must(0, x.q.Group("g").Seek(once, client.PlaceLatest()))(t)
				x.grow()
				x.pushKeys(20)
				must(0, x.Connect().Queue("s").Group("g").Seek(once, client.PlaceLatest()))(t)
				if got := x.groups(); got != "g:4:20" {
					t.Errorf("got the groups %q", got)
				}
			})
		})
	}
}

// Q6
func TestRepeatedSeekCompletesInAddedShards(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startGrowingQueue(t, b)
		x.grow()
		x.pushKeys(20)
		once := control.WithIdempotencyKey(t.Context(), "once")
		must(0, x.q.Group("g").Seek(once, client.PlaceLatest().InShard(0)))(t) // as if it were interrupted
		must(0, x.q.Group("g").Seek(once, client.PlaceLatest()))(t)
		if got := x.groups(); got != "g:4:0" {
			t.Errorf("got the groups %q", got)
		}
	})
}

// Q6
func TestRepeatedRefusedDeletionSparesALaterGroupInAddedShards(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startGrowingQueue(t, b)
		once := control.WithIdempotencyKey(t.Context(), "once")
		refused := func() {
			if err := x.q.Group("h").Delete(once); !errors.Is(err, client.ErrNotFound) {
				t.Fatalf("got %v, want not_found", err)
			}
		}
		refused()
		must(0, x.q.Group("h").Ensure(t.Context(), client.GroupConfig{}))(t)
		x.grow()
		x.pushKeys(20)
		refused()
		if got := x.groups(); got != "g:4:20 h:4:20" {
			t.Errorf("got the groups %q", got)
		}
	})
}

func TestRepeatedCreationKeepsItsPositionInAddedShards(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startGrowingQueue(t, b)
		x.grow()
		x.pushKeys(20)
		once := control.WithIdempotencyKey(t.Context(), "once")
		latest := client.GroupConfig{From: client.PlaceLatest()}
		b.Network.SetWeather(Weather{Delay: 50 * time.Millisecond})
		short, cancel := context.WithTimeout(once, 75*time.Millisecond) // only shard 0 gets it
		defer cancel()
		if err := x.q.Group("h").Ensure(short, latest); err == nil {
			t.Fatal("the creation was not interrupted")
		}
		time.Sleep(time.Second)
		if got := x.groups(); got != "g:4:20 h:1:0" {
			t.Fatalf("after the interruption, got the groups %q", got)
		}
		must(0, x.q.Group("h").Ensure(once, latest))(t)
		if got := x.groups(); got != "g:4:20 h:4:0" {
			t.Errorf("got the groups %q", got)
		}
	})
}

func TestDeletionRemovesWhatAnInterruptedOneHasLeftInAddedShards(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startGrowingQueue(t, b), t.Context()
		x.grow()
		b.Network.SetWeather(Weather{Delay: 50 * time.Millisecond})
		if err := x.q.Group("g").Delete(timeout(t, 75*time.Millisecond)); err == nil { // only shard 0 gets it
			t.Fatal("the deletion was not interrupted")
		}
		time.Sleep(time.Second)
		if got := x.groups(); got != "g:3:0" {
			t.Fatalf("after the interruption, got the groups %q", got)
		}
		if err := x.q.Group("g").Ensure(ctx, client.GroupConfig{}); err == nil {
			t.Fatal("a new group does not conflict with the remainder")
		}
		must(0, x.q.Group("g").Delete(ctx))(t)
		if got := x.groups(); got != "" {
			t.Errorf("got the groups %q", got)
		}
	})
}

// The worker meets the added shards before it can learn of the deletion from shard 0.
func TestWorkerDoesNotCreateADeletedGroupInAddedShards(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, host := startGrowingQueue(t, b), b.Network.NewHost()
		g := must(x.ConnectFrom(host).Queue("s").Consume(t.Context(), "g"))(t)
		defer g.Close()
		b.Network.Cut(x.leader().host(), host)
		b.Network.Cut(host, x.leader().host())
		must(0, x.q.Group("g").Delete(t.Context()))(t)
		x.grow()
		time.Sleep(5 * time.Second)
		b.Network.Heal()
		_, err := nextMessage(timeout(t, time.Minute), g)
		time.Sleep(10 * time.Second)
		if got := x.groups(); got != "" || client.AsError(err).Class != client.Fatal {
			t.Errorf("got the groups %q, and the worker ended with %v", got, err)
		}
	})
}

func TestMessagesKeepTheirIDsKeysAndTicketsWhenAQueueGrows(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startGrowingQueue(t, b), t.Context()
		old := x.pushKeys(8)
		pushCalls := func() (tickets []client.Ticket) {
			for i := range 8 {
				rec := client.Record{Key: fmt.Append(nil, "call", i), Value: []byte("v"), DedupID: "id"}
				tickets = append(tickets, must(x.q.Push(ctx, rec, client.KeepReply(time.Hour)))(t).Ticket())
			}
			return tickets
		}
		tickets := pushCalls()
		x.grow()
		if repeated := pushCalls(); !slices.Equal(repeated, tickets) {
			t.Errorf("the repeated calls have the tickets %v, want %v", repeated, tickets)
		}
		ids := x.pushKeys(8)
		for i := range ids {
			var got []client.MessageID
			for m, err := range x.q.Find(ctx, client.Key(fmt.Sprint(i)), client.OfGroup("g")) {
				got = append(got, must(m, err)(t).ID())
			}
			if want := []client.MessageID{old[i], ids[i]}; !slices.Equal(got, want) {
				t.Errorf("key %d has the messages %v, want %v", i, got, want)
			}
		}
		if n := must(x.q.Cancel(ctx, append(old, ids...)...))(t); n != 16 {
			t.Errorf("cancelled %d messages, want 16", n)
		}
		echoCalls(t, x.q, "g")
		for _, ticket := range tickets {
			wantKeptReply(t, x.q, ticket, "v")
		}
	})
}

func TestCancelAndPurgeReachShardsThatTheClientHasNotHeardOf(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startGrowingQueue(t, b), t.Context()
		pushed := make(chan []client.MessageID, 1)
		var cancelled, purged uint64
		must(0, x.unaware(func(q *client.Queue) (err error) {
			if cancelled, err = q.Cancel(ctx, <-pushed...); err == nil {
				purged, err = q.Purge(ctx)
			}
			return err
		}, func() {
			x.grow()
			pushed <- x.pushKeys(20)[:12]
			time.Sleep(time.Millisecond)
		}))(t)
		if got := x.groups(); cancelled != 12 || purged != 8 || got != "g:4:0" {
			t.Errorf("cancelled %d and purged %d messages, and got the groups %q", cancelled, purged, got)
		}
	})
}
