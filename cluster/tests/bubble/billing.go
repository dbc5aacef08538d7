// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// Billing is a processor with every kind of effect, and a checker that recomputes its results from its input.
//
// The input is the stream trips, and the state the cache vehicles. Each trip adds to a counter in the cache revenue,
// and puts a receipt into the stream receipts and the queue invoices. Every key starts with the name of an era, so
// that the results after an accepted loss can be checked by themselves.
type Billing struct {
	T *testing.T
	// Client writes the input and reads the results. A test replaces it if the site changes.
	Client *client.Client
}

type trip struct {
	ID    uint64
	Depot string
	Cents int64
}

type vehicle struct {
	Trips, Cents int64
	Luck         uint32 // sum of its receipts' numbers, which differ between runs of the handler
}

type receipt struct {
	Trip   uint64
	Number int64 // counts the vehicle's trips from 1
	Luck   uint32
}

// NewBilling creates the logs. Their numbers of shards differ, so that a round has several commits.
func NewBilling(t *testing.T, api *control.Client, c *client.Client) *Billing {
	t.Helper()
	for _, l := range []struct {
		preset, name string
		shards       int
	}{
		{control.PresetStream, "trips", 2},
		{control.PresetCache, "vehicles", 3},
		{control.PresetCache, "revenue", 1},
		{control.PresetStream, "receipts", 2},
		{control.PresetQueue, "invoices", 1},
	} {
		if _, err := api.Logs(l.preset).Create(t.Context(), "default", "default", control.LogSpec{Name: l.name, Shards: &l.shards}); err != nil {
			t.Fatal(err)
		}
	}
	return &Billing{T: t, Client: c}
}

// Process runs an instance of the processor until ctx ends.
func (*Billing) Process(ctx context.Context, c *client.Client) error {
	revenue, receipts, invoices := c.Cache("revenue"), c.StreamOf[receipt]("receipts"), c.QueueOf[receipt]("invoices")
	return c.StreamOf[trip]("trips").Process(ctx, "billing", c.CacheOf[vehicle]("vehicles"),
		func(_ context.Context, tx *client.Tx, t trip, v *vehicle) error {
			r := receipt{Trip: t.ID, Number: v.Trips + 1, Luck: rand.Uint32()}
			*v = vehicle{Trips: r.Number, Cents: v.Cents + t.Cents, Luck: v.Luck + r.Luck}
			tx.Add(revenue, t.Depot, t.Cents)
			tx.Publish(receipts, tx.Key(), r)
			tx.Push(invoices, tx.Key(), r)
			return nil
		})
}

// background runs work until stop is called, or the test ends.
func (b *Billing) background(work func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(b.T.Context())
	var wg sync.WaitGroup
	wg.Go(func() { work(ctx) })
	stop = func() {
		cancel()
		wg.Wait()
	}
	b.T.Cleanup(stop)
	return stop
}

// Start runs an instance until stop is called. It must not end by itself.
func (b *Billing) Start(c *client.Client) (stop func()) {
	return b.background(func(ctx context.Context) {
		if err := b.Process(ctx, c); ctx.Err() == nil {
			b.T.Errorf("an instance has ended: %v", err)
		}
	})
}

// Send publishes one trip of an era for each of 12 vehicles, and waits for the outcomes. The checker reads the input,
// so they do not matter.
func (b *Billing) Send(ctx context.Context, era string) {
	trips := b.Client.StreamOf[trip]("trips")
	var wg sync.WaitGroup
	for i := range 12 {
		t := trip{ID: rand.Uint64(), Depot: fmt.Sprint(era, "/depot", i%3), Cents: 1 + rand.Int64N(1000)}
		wg.Go(func() { _, _ = trips.Publish(ctx, fmt.Sprint(era, "/", i), t) })
	}
	wg.Wait()
}

// Drive calls [Billing.Send] after each pause, until stop is called.
func (b *Billing) Drive(era string, pause time.Duration) (stop func()) {
	return b.background(func(ctx context.Context) {
		for ctx.Err() == nil {
			b.Send(b.T.Context(), era) // an abandoned trip could be stored after the check
			time.Sleep(pause)
		}
	})
}

// readEra calls visit for each record of an era in a log.
func readEra[T any](b *Billing, log, era string, visit func(key string, v T)) error {
	sub, err := b.Client.Subscribe(b.T.Context(), log, client.FromEarliest(), client.UntilMark())
	if err != nil {
		return err
	}
	defer sub.Close()
	for rec, err := range sub.Records(b.T.Context()) {
		if err != nil {
			return err
		}
		if key := string(rec.Key); strings.HasPrefix(key, era+"/") {
			var v T
			if err := json.Unmarshal(rec.Value, &v); err != nil {
				return err
			}
			visit(key, v)
		}
	}
	return nil
}

// Check returns an error unless each trip of an era has taken effect exactly once, all from one run of the handler.
func (b *Billing) Check(era string) error {
	ctx := b.T.Context()
	owners, want, revenue := map[uint64]string{}, map[string]vehicle{}, map[string]int64{}
	err := readEra(b, "trips", era, func(key string, t trip) {
		owners[t.ID] = key
		want[key] = vehicle{Trips: want[key].Trips + 1, Cents: want[key].Cents + t.Cents}
		revenue[t.Depot] += t.Cents
	})
	if err != nil || len(owners) == 0 {
		return errors.Join(fmt.Errorf("read %d trips", len(owners)), err)
	}
	states := map[string]vehicle{}
	for key, w := range want {
		v, err := b.Client.CacheOf[vehicle]("vehicles").Get(ctx, key)
		if states[key] = v; err != nil || v.Trips != w.Trips || v.Cents != w.Cents {
			return errors.Join(fmt.Errorf("the state of %s is %+v, want %+v", key, v, w), err)
		}
	}
	for depot, cents := range revenue {
		if e, err := b.Client.Cache("revenue").Get(ctx, depot); err != nil || string(e.Value) != strconv.FormatInt(cents, 10) {
			return errors.Join(fmt.Errorf("the revenue of %s is %s, want %d", depot, e.Value, cents), err)
		}
	}
	return errors.Join(b.checkReceipts("receipts", era, owners, states), b.checkReceipts("invoices", era, owners, states))
}

// checkReceipts compares an output with the vehicle of each trip, and with the vehicles' states.
func (b *Billing) checkReceipts(log, era string, owners map[uint64]string, states map[string]vehicle) error {
	type numbered struct {
		key    string
		number int64
	}
	var wrong error
	missing, used, luck := maps.Clone(owners), map[numbered]bool{}, map[string]uint32{}
	err := readEra(b, log, era, func(key string, r receipt) {
		n := numbered{key, r.Number}
		if missing[r.Trip] != key || used[n] || r.Number > states[key].Trips {
			wrong = fmt.Errorf("%s has a repeated or unknown receipt %+v of %s", log, r, key)
		}
		delete(missing, r.Trip)
		used[n] = true
		luck[key] += r.Luck
	})
	if err = errors.Join(err, wrong); err != nil {
		return err
	}
	if len(missing) > 0 {
		return fmt.Errorf("%s lacks %d of %d receipts", log, len(missing), len(owners))
	}
	for key, v := range states {
		if luck[key] != v.Luck {
			return fmt.Errorf("%s and the state of %s come from different runs of the handler", log, key)
		}
	}
	return nil
}

// Blocks returns the causes of the blocked shards. Each must give a reason.
func (b *Billing) Blocks() (causes []string) {
	b.T.Helper()
	d, err := client.Internal.DescribeProcessor(b.T.Context(), b.Client, "vehicles")
	if err != nil && !errors.Is(err, client.ErrNotFound) { // the first instance has yet to start
		b.T.Fatal(err)
	}
	for _, s := range d.Shards {
		if s.Blocked == nil {
			continue
		}
		if s.Blocked.Cause == "" || s.Blocked.Reason == "" {
			b.T.Errorf("shard %d is blocked without a reason: %+v", s.Shard, *s.Blocked)
		}
		causes = append(causes, s.Blocked.Cause)
	}
	return causes
}

// awaitExact polls until an era is exact and no shard is blocked, or until onBlock returns true.
func (b *Billing) awaitExact(era string, onBlock func(causes []string) (done bool)) {
	b.T.Helper()
	var last error
	poll := await.Poll{Every: time.Second, Limit: 3 * time.Minute, Explain: func() string { return fmt.Sprint(last, b.Blocks()) }}
	poll.True(b.T, "exact results of the era "+era, func() bool {
		if causes := b.Blocks(); len(causes) > 0 {
			return onBlock(causes)
		}
		last = b.Check(era)
		return last == nil
	})
}

// AwaitExact waits until an era is exact without an operator.
func (b *Billing) AwaitExact(era string) {
	b.T.Helper()
	b.awaitExact(era, func([]string) bool { return false })
}

// AwaitExactOrBlocked waits until an era is exact, or else returns the causes of the blocks.
func (b *Billing) AwaitExactOrBlocked(era string) (causes []string) {
	b.T.Helper()
	b.awaitExact(era, func(found []string) bool {
		causes = found
		return true
	})
	return causes
}

// ResumeUntilExact accepts the loss of each block until an era is exact.
func (b *Billing) ResumeUntilExact(era string) {
	b.T.Helper()
	b.awaitExact(era, func(causes []string) bool {
		doc, err := client.Internal.DescribeProcessor(b.T.Context(), b.Client, "vehicles")
		if err == nil {
			var at []control.ProcessorPosition
			for _, s := range doc.Shards {
				if s.Blocked != nil {
					at = append(at, control.ProcessorPosition{Shard: s.Shard, Offset: s.Blocked.Offset})
				}
			}
			err = client.Internal.ResumeProcessor(b.T.Context(), b.Client, "vehicles", at...)
		}
		if err != nil {
			b.T.Logf("resume after %v: %v", causes, err)
		}
		return false
	})
}
