// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	storeDir      = "/store"
	tieredRecords = 160 // records of 1 KB each: ten times the local limit
)

// withStore is a disk on which a shared file system is mounted at storeDir.
type withStore struct {
	vfs.FS
	store vfs.FS
}

func (m withStore) at(name string) vfs.FS {
	if strings.HasPrefix(name, storeDir) {
		return m.store
	}
	return m.FS
}

func (m withStore) Create(name string) (vfs.File, error)   { return m.at(name).Create(name) }
func (m withStore) OpenRead(name string) (vfs.File, error) { return m.at(name).OpenRead(name) }
func (m withStore) Remove(name string) error               { return m.at(name).Remove(name) }
func (m withStore) Rename(from, to string) error           { return m.at(from).Rename(from, to) }
func (m withStore) MkdirAll(dir string) error              { return m.at(dir).MkdirAll(dir) }
func (m withStore) List(dir string) ([]string, error)      { return m.at(dir).List(dir) }
func (m withStore) Stat(name string) (vfs.Info, error)     { return m.at(name).Stat(name) }
func (m withStore) SyncDir(dir string) error               { return m.at(dir).SyncDir(dir) }

// tiered is three brokers with a tiered stream, most of which is only in the store.
type tiered struct {
	*brokers
	store  *faultfs.FS
	client *client.Client
	times  []time.Time // by offset
}

func startTiered(t *testing.T, b *Bubble, edit func(offset int, r *client.Record)) *tiered {
	x := &tiered{store: faultfs.Wrap(memfs.New(b.Rand("store")))}
	must(0, x.store.MkdirAll(storeDir))(t)
	x.brokers = startBrokers(t, b, func(cfg *node.Config) {
		cfg.FS = withStore{cfg.FS, x.store}
		cfg.Tier = node.Tier{URL: "file://" + storeDir}
	})
	must(x.api.ClaimTier(t.Context(), control.TierClaimRequest{}))(t)
	x.create(control.PresetStream, control.LogSpec{Tiered: new(true), SegmentBytes: new(int64(8 << 10)), LocalMaxBytes: new(int64(16 << 10))})
	x.client = x.Connect()
	p := x.client.Publisher("s")
	for i := range tieredRecords {
		r := client.Record{Key: fmt.Append(nil, i%10), Value: segmentedValue(i)}
		if edit != nil {
			edit(i, &r)
		}
		x.times = append(x.times, publish(t, p, r).AppendTime)
	}
	waitUntil(t, "the files are deleted", func() bool { return len(x.segmentFiles(x.leader())) <= 4 })
	return x
}

// hangStore blocks all calls of the store until resume is called.
func (x *tiered) hangStore() (resume func()) {
	ctx, resume := context.WithCancel(x.t.Context())
	x.store.Add(&faultfs.Rule{Hook: func(faultfs.Call) { <-ctx.Done() }})
	return resume
}

// wantOffsets requires that a subscription delivers every step-th record from an offset on.
func (x *tiered) wantOffsets(from, step int, opts ...client.SubscribeOption) {
	x.t.Helper()
	ctx := timeout(x.t, patience)
	s := must(x.client.Subscribe(ctx, "s", append(opts, client.UntilMark())...))(x.t)
	defer s.Close()
	for r, err := range s.Records(ctx) {
		if err != nil || r.Offset != uint64(from) || string(r.Value) != string(segmentedValue(from)) {
			x.t.Fatalf("got offset %d, %v; want %d", r.Offset, err, from)
		}
		from += step
	}
	if from < tieredRecords {
		x.t.Fatalf("the subscription has ended before offset %d", from)
	}
}

// wantMessages settles the messages with offsets in [from, to), none of which may have had an attempt.
func (x *tiered) wantMessages(g *client.Consumer, from, to int, settle func(*client.Message) error) {
	x.t.Helper()
	for ; from < to; from++ {
		m := must(nextMessage(timeout(x.t, patience), g))(x.t)
		if m.Offset != uint64(from) || m.Attempt != 1 || string(m.Value) != string(segmentedValue(from)) {
			x.t.Fatalf("got attempt %d of offset %d, want offset %d", m.Attempt, m.Offset, from)
		}
		must(0, settle(m))(x.t)
	}
}

func (x *tiered) ack(m *client.Message) error { return m.Ack(x.t.Context()) }

func (x *tiered) consume(group string, cfg client.GroupConfig) *client.Consumer {
	q := x.client.Queue("s")
	must(0, q.Group(group).Ensure(x.t.Context(), cfg))(x.t)
	g := must(q.Consume(x.t.Context(), group, client.MaxInFlight(1)))(x.t)
	x.t.Cleanup(g.Close)
	return g
}

func TestEveryReaderReadsTheStore(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startTiered(t, b, nil)
		ctx := t.Context()
		x.wantOffsets(37, 1, client.FromOffset(0, 37))
		x.wantOffsets(21, 1, client.FromTime(x.times[21]))
		x.wantOffsets(3, 10, client.FromEarliest(), client.KeyExact("3"))
		x.wantOffsets(50, 1, client.FromTime(x.times[50]), client.Durable("cursor"))

		before := x.shard()
		x.leader().Kill() // the next leader's cache is empty
		x.awaitLeaderAfter(before.Generation)
		q := x.client.Queue("s")
		g := x.consume("g", client.GroupConfig{From: client.PlaceTime(x.times[70])})
		x.wantMessages(g, 70, tieredRecords, x.ack)
		must(0, q.Group("g").Seek(ctx, client.PlaceTime(x.times[45])))(t)
		x.wantMessages(g, 45, 46, x.ack)
		var offset uint64
		for r, err := range q.Find(ctx) {
			if err != nil || r.Offset != offset {
				t.Fatalf("a search has found offset %d, %v; want %d", r.Offset, err, offset)
			}
			offset++
		}
		if offset != tieredRecords {
			t.Errorf("a search has ended at offset %d", offset)
		}
	})
}

func TestTrimOfTheStoreIsExact(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startTiered(t, b, nil)
		trim := func(at time.Time) ([]client.Trimmed, error) {
			return x.client.Trim(timeout(t, 5*time.Second), "s", client.TrimBeforeTime(at))
		}
		resume := x.hangStore()
		if got, err := trim(x.times[3]); err == nil {
			t.Fatalf("a trim by time has not needed the store: %v", got)
		}
		time.Sleep(15 * time.Second) // until then the broker may still complete the request
		resume()
		x.wantOffsets(0, 1, client.FromEarliest())
		for offset := range 20 { // more than two objects
			if got := must(trim(x.times[offset]))(t); got[0].Earliest != uint64(offset) {
				t.Fatalf("a trim to the time of offset %d has left %v", offset, got)
			}
			x.wantOffsets(offset, 1, client.FromEarliest())
		}
	})
}

func TestHungStoreDelaysOnlyItsReaders(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startTiered(t, b, nil)
		ctx := t.Context()
		group := x.client.Queue("s").Group("g")
		g := x.consume("g", client.GroupConfig{From: client.PlaceEarliest(), AckWait: time.Second, MaxAttempts: 1})
		x.wantMessages(g, 0, 5, func(m *client.Message) error { return m.Reject(ctx, "for now") })
		x.wantMessages(g, 5, tieredRecords, x.ack)

		resume := x.hangStore()
		before, killed := x.shard(), time.Now()
		x.leader().Kill()
		p := x.client.Publisher("s")
		write := func(offset int) { publish(t, p, client.Record{Value: segmentedValue(offset)}) }
		write(tieredRecords)
		if took := time.Since(killed); took > 5*time.Second {
			t.Errorf("the failover took %v", took)
		}
		x.wantMessages(g, tieredRecords, tieredRecords+1, x.ack)
		x.awaitLeaderAfter(before.Generation)
		elected := x.shard().Generation

		// The group assigns these without a read, so their claims begin while only the store has them.
		if n := must(group.Redrive(ctx, client.RedriveOptions{All: true}))(t); n != 5 {
			t.Fatalf("%d dead letters were redriven", n)
		}
		replay := must(x.client.Subscribe(ctx, "s", client.FromEarliest()))(t)
		defer replay.Close()
		live := must(x.client.Subscribe(ctx, "s"))(t)
		defer live.Close()
		seconds := 600
		if testing.Short() {
			seconds = 40
		}
		for i := range seconds / 10 {
			began := time.Now()
			write(tieredRecords + 1 + i)
			if take(t, live, 1); time.Since(began) > 100*time.Millisecond {
				t.Fatalf("a live record took %v", time.Since(began))
			}
			time.Sleep(10 * time.Second)
		}
		if info := must(group.Info(ctx))(t); info.Dead != 0 || x.shard().Generation != elected {
			t.Errorf("%d dead letters, and generation %d after %d", info.Dead, x.shard().Generation, elected)
		}

		resume()
		x.wantMessages(g, 0, 5, x.ack)
		for i, r := range take(t, replay, tieredRecords+1+seconds/10) {
			if r.Offset != uint64(i) {
				t.Fatalf("record %d of the replay has offset %d", i, r.Offset)
			}
		}
	})
}

func TestMissingObjectIsNamedAndATrimPassesIt(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startTiered(t, b, nil)
		log := must(x.api.Logs(control.PresetStream).Get(t.Context(), "default", "default", "s"))(t)
		dir := fmt.Sprintf("%s/%s/0", storeDir, log.ID)
		name := must(x.store.List(dir))(t)[0]
		must(0, x.store.Remove(dir+"/"+name))(t)

		told := make(chan error, 1)
		s := must(x.client.Subscribe(t.Context(), "s", client.FromEarliest(), client.OnStatus(func(s client.Status) {
			if s.Err != nil && len(told) == 0 {
				told <- s.Err
			}
		})))(t)
		err := <-told
		s.Close()
		if !strings.Contains(err.Error(), "margay tier accept-loss") || !errors.Is(err, code.Unavailable) || !strings.Contains(err.Error(), name) {
			t.Fatalf("the subscriber is told: %v", err)
		}
		offset := int(must(x.client.LostObjects(t.Context(), "s"))(t)[0].To)
		must(x.client.Trim(t.Context(), "s", client.TrimBeforeOffset(0, uint64(offset))))(t)
		x.wantOffsets(offset, 1, client.FromEarliest())
	})
}

func TestExpirySweepReadsOnlyObjectsWithATTL(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startTiered(t, b, func(offset int, r *client.Record) {
			if offset == 60 {
				r.TTL = time.Second
			}
		})
		group := x.client.Queue("s").Group("g")
		must(0, group.Ensure(t.Context(), client.GroupConfig{From: client.PlaceEarliest()}))(t)
		time.Sleep(65 * time.Second) // a sweep begins a minute after the group
		fetched := x.metricSum("margay_tier_fetched_bytes_total")
		if info := must(group.Info(t.Context()))(t); info.Totals.Expired != 1 || fetched > 30<<10 {
			t.Errorf("%d messages have expired, after a download of %v bytes", info.Totals.Expired, fetched)
		}
	})
}

func TestTieredStreamRefusesRequestsByKey(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startTiered(t, b, nil)
		ctx, keys := timeout(t, time.Minute), x.client.Cache("s")
		for what, request := range map[string]func() error{
			"get":     func() error { return errOf(keys.Get(ctx, "1")) },
			"count":   func() error { return errOf(keys.Count(ctx)) },
			"watch":   func() error { return errOf(keys.Watch(ctx, client.WithSnapshot())) },
			"changes": func() error { return errOf(keys.Watch(ctx, client.FromNow())) },
			"touch":   func() error { return errOf(keys.Touch(ctx, "1", time.Hour)) },
			"condition": func() error {
				return errOf(x.client.Publisher("s").Publish(ctx, client.Record{Key: []byte("1")}, client.IfAbsent()))
			},
			"counter": func() error {
				_, _, err := keys.Add(ctx, "n", 1)
				return err
			},
			"list": func() error {
				for _, err := range keys.List(ctx) {
					return err
				}
				return nil
			},
		} {
			if err := request(); !errors.Is(err, code.Unsupported) || !strings.Contains(err.Error(), "tiered") {
				t.Errorf("%s: %v", what, err)
			}
		}
	})
}

func errOf[T any](_ T, err error) error { return err }
