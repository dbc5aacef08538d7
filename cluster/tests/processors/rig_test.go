// SPDX-License-Identifier: Apache-2.0

// Package processors_test tests exactly-once processors through the client, against a node in virtual time.
package processors_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

type trip struct {
	Cents int64
	Note  string `json:",omitempty"`
}

type vehicle struct {
	Trips int
	Cents int64
	Pad   string `json:",omitempty"`
}

type invoice struct {
	Number int
	Cents  int64
}

type handler = func(context.Context, *client.Tx, trip, *vehicle) error

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		ok(t, err)
		return v
	}
}

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fleet is a node with the logs of a billing processor: trips, vehicles, invoices and revenue.
type fleet struct {
	t     *testing.T
	node  *margaytest.Node
	admin *admin.Client
	c     *client.Client
	// billed has the cents of each vehicle's trips that must take effect, in order.
	billed map[string][]int64

	mu  sync.Mutex
	log strings.Builder // the instances' log
}

// shards gives the number of shards of the input, of the state and of each output.
type shards struct{ input, state, outputs int }

func withFleet(t *testing.T, s shards, test func(*testing.T, *fleet)) {
	synctest.Test(t, func(t *testing.T) {
		n := margaytest.Start(t)
		f := &fleet{t: t, node: n, admin: n.Admin(), c: n.Connect(), billed: map[string][]int64{}}
		must(f.admin.CreateStream(t.Context(), admin.StreamSpec{Name: "trips", Shards: &s.input}))(t)
		must(f.admin.CreateCache(t.Context(), admin.CacheSpec{Name: "vehicles", Shards: &s.state}))(t)
		must(f.admin.CreateCache(t.Context(), admin.CacheSpec{Name: "revenue", Shards: &s.outputs}))(t)
		must(f.admin.CreateQueue(t.Context(), admin.QueueSpec{Name: "invoices", Shards: &s.outputs}))(t)
		test(t, f)
	})
}

var oneShard = shards{1, 1, 1}

func (f *fleet) Write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log.Write(p)
}

func (f *fleet) logged() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log.String()
}

// bill returns the processor's usual handler. then, unless nil, runs after it has changed the state and added its effects.
func bill(c *client.Client, then handler) handler {
	invoices, revenue := c.QueueOf[invoice]("invoices"), c.Cache("revenue")
	return func(ctx context.Context, tx *client.Tx, t trip, v *vehicle) error {
		v.Trips++
		v.Cents += t.Cents
		tx.Add(revenue, "total", t.Cents)
		tx.Push(invoices, tx.Key(), invoice{v.Trips, t.Cents})
		if then != nil {
			return then(ctx, tx, t, v)
		}
		return nil
	}
}

// instance is one call of Process, with a client of its own.
type instance struct {
	c      *client.Client
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

func (f *fleet) connect(opts ...client.Option) *client.Client {
	return f.node.Connect(append(opts, client.WithLogger(slog.New(slog.NewTextHandler(f, nil))))...)
}

func (f *fleet) run(c *client.Client, h handler, opts ...client.ProcessOption) *instance {
	ctx, cancel := context.WithCancel(context.Background())
	in := &instance{c: c, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(in.done)
		in.err = c.StreamOf[trip]("trips").Process(ctx, "billing", c.CacheOf[vehicle]("vehicles"), h, opts...)
	}()
	f.t.Cleanup(func() { in.stop() })
	return in
}

func (f *fleet) start(then handler, opts ...client.ProcessOption) *instance {
	c := f.connect()
	return f.run(c, bill(c, then), opts...)
}

func (in *instance) stop() error {
	in.cancel()
	<-in.done
	return in.err
}

// result waits for Process to return by itself.
func (in *instance) result(t *testing.T) error {
	t.Helper()
	select {
	case <-in.done:
	case <-time.After(time.Minute):
		t.Fatal("Process has not returned")
	}
	return in.err
}

// drive publishes n trips that must be billed, for vehicles in turn.
func (f *fleet) drive(n, vehicles int) {
	f.t.Helper()
	p, trips := f.c.Publisher("trips"), f.c.StreamOf[trip]("trips")
	for i := range n {
		key := fmt.Sprint("van-", i%vehicles)
		cents := int64(1 + len(f.billed[key]) + i%7)
		f.billed[key] = append(f.billed[key], cents)
		p.PublishAsync(f.t.Context(), must(trips.Record(key, trip{Cents: cents}))(f.t))
	}
	ok(f.t, p.Close(f.t.Context()))
}

// publish stores a record that is not expected to be billed.
func (f *fleet) publish(key string, value []byte) client.Ack {
	f.t.Helper()
	rec := client.Record{Value: value}
	if key != "" {
		rec.Key = []byte(key)
	}
	return must(f.c.Queue("trips").Push(f.t.Context(), rec))(f.t)
}

// eventually waits for up to a minute until check returns nil.
func (f *fleet) eventually(check func() error) {
	f.t.Helper()
	var err error
	for start := time.Now(); time.Since(start) < time.Minute; time.Sleep(250 * time.Millisecond) {
		if err = check(); err == nil {
			return
		}
	}
	f.t.Fatalf("%v\n%s", err, f.logged())
}

func (f *fleet) describe() (control.ProcessorDocument, error) {
	return client.Internal.DescribeProcessor(f.t.Context(), f.c, "vehicles")
}

// awaitBlock returns the only blocked shard, once it has the cause.
func (f *fleet) awaitBlock(cause string) (shard control.ProcessorShard) {
	f.t.Helper()
	f.eventually(func() error {
		doc, err := f.describe()
		if blocked := doc.Blocked(); len(blocked) == 1 && blocked[0].Blocked.Cause == cause {
			shard = blocked[0]
			return nil
		}
		return fmt.Errorf("want one block with cause %s, got %+v, %w", cause, doc.Blocked(), err)
	})
	return shard
}

// resume accepts the present blocks of some shards.
func (f *fleet) resume(shards ...uint32) error {
	var at []control.ProcessorPosition
	for _, shard := range shards {
		p := control.ProcessorPosition{Shard: shard}
		if b := must(f.describe())(f.t).Shards[shard].Blocked; b != nil {
			p.Offset = b.Offset
		}
		at = append(at, p)
	}
	return client.Internal.ResumeProcessor(f.t.Context(), f.c, "vehicles", at...)
}

// awaitIdle waits until the processor has no lag and no block, and has stored its effects.
func (f *fleet) awaitIdle() {
	f.t.Helper()
	f.eventually(func() error {
		doc, err := f.describe()
		if err != nil || doc.Lag > 0 || len(doc.Blocked()) > 0 {
			return fmt.Errorf("the processor is not idle: %+v, %w", doc, err)
		}
		cursors, err := client.Internal.CursorsWithLag(f.t.Context(), f.c, "trips")
		for _, c := range cursors {
			if c.Name != "margay-processor.billing" || c.Lag > 0 {
				return fmt.Errorf("got cursor %+v", c)
			}
		}
		if len(cursors) != len(doc.Shards) {
			return fmt.Errorf("got %d cursors, %w", len(cursors), err)
		}
		return nil
	})
}

func (f *fleet) read(name string) (all []client.Record) {
	f.t.Helper()
	sub := must(f.c.Subscribe(f.t.Context(), name, client.FromEarliest(), client.UntilMark()))(f.t)
	defer sub.Close()
	for rec, err := range sub.Records(f.t.Context()) {
		ok(f.t, err)
		all = append(all, rec)
	}
	return all
}

func (f *fleet) states() map[string]vehicle {
	f.t.Helper()
	states := map[string]vehicle{}
	for e, err := range f.c.Cache("vehicles").List(f.t.Context()) {
		ok(f.t, err)
		states[e.Key] = must(f.c.CacheOf[vehicle]("vehicles").Decode(e.Value))(f.t)
	}
	return states
}

func (f *fleet) revenue() int64 {
	f.t.Helper()
	e := must(f.c.Cache("revenue").Get(f.t.Context(), "total"))(f.t)
	return must(e.Int64())(f.t)
}

// wantBilled checks that exactly the trips in f.billed have taken effect, each once and in order.
func (f *fleet) wantBilled() {
	f.t.Helper()
	var total int64
	wantStates, wantInvoices := map[string]vehicle{}, map[string]string{}
	for key, trips := range f.billed {
		var v vehicle
		for i, cents := range trips {
			v.Trips, v.Cents, total = v.Trips+1, v.Cents+cents, total+cents
			wantInvoices[key] += fmt.Sprintf(`{"Number":%d,"Cents":%d}`, i+1, cents)
		}
		wantStates[key] = v
	}
	if got := f.states(); !maps.Equal(got, wantStates) {
		f.t.Errorf("got states %.600s, want %.600s", fmt.Sprint(got), fmt.Sprint(wantStates))
	}
	invoices := map[string]string{}
	for _, rec := range f.read("invoices") {
		invoices[string(rec.Key)] += string(rec.Value)
	}
	if !maps.Equal(invoices, wantInvoices) {
		f.t.Errorf("got invoices %.600s, want %.600s", fmt.Sprint(invoices), fmt.Sprint(wantInvoices))
	}
	f.wantRevenue(total)
}

func (f *fleet) wantRevenue(total int64) {
	f.t.Helper()
	if got := f.revenue(); got != total {
		f.t.Errorf("got a revenue of %d, want %d", got, total)
	}
}

func (f *fleet) wantExact() {
	f.t.Helper()
	f.awaitIdle()
	f.wantBilled()
}

func wantError(t *testing.T, err, want error, text string) {
	t.Helper()
	if !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want %v with %q", err, want, text)
	}
}
