// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/session/sessiontest"
)

// soon is the most virtual time that an available message takes to arrive.
const soon = time.Second

// onSlowLink is set under bench/slowlink. No packet leaves a bubble, so its network imitates that link.
var onSlowLink = os.Getenv("MARGAY_TEST_SLOW_LINK") != ""

const (
	slowRate  = 10_000_000            // bits per second
	slowDelay = 40 * time.Millisecond // each way
)

// slack returns d on the slow link, and otherwise zero.
func slack(d time.Duration) time.Duration {
	if onSlowLink {
		return d
	}
	return 0
}

func newHost(b *bubble.Bubble) netip.Addr {
	host := b.Network.NewHost()
	if onSlowLink {
		b.Network.LimitRate(host, slowRate)
	}
	return host
}

// world is a node with one queue, q, whose group g the test creates.
type world struct {
	t *testing.T
	b *bubble.Bubble
	n *bubble.Node
	c *client.Client
	q *client.Queue
	g *client.Group
}

// run runs a test in a bubble. The spec may be nil.
func run(t *testing.T, spec *control.QueueSpec, cfg client.GroupConfig, test func(t *testing.T, w *world), with ...func(*node.Config)) {
	t.Helper()
	bubble.Run(t, 1, func(t *testing.T, b *bubble.Bubble) {
		n := b.Start(with...)
		if sessiontest.Transport() == "tls" {
			n.OverTLS()
		}
		own := control.QueueSpec{}
		if spec != nil {
			own = *spec
		}
		own.Name = "q"
		if _, err := n.API().CreateQueue(t.Context(), control.DefaultTenant, control.DefaultNamespace, own); err != nil {
			t.Fatal(err)
		}
		if onSlowLink {
			t.Log("the slow link is simulated") // bench/slowlink counts this line
			b.Network.SetWeather(bubble.Weather{Delay: slowDelay, Loss: 0.005})
			b.Network.LimitRate(bubble.NodeAddress().Addr(), slowRate)
		}
		c := n.ConnectFrom(newHost(b))
		w := &world{t: t, b: b, n: n, c: c, q: c.Queue("q")}
		w.g = w.q.Group("g")
		if err := w.g.Ensure(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		test(t, w)
	})
}

// push stores messages with these bodies.
func (w *world) push(bodies ...string) (ids []client.MessageID) {
	w.t.Helper()
	for _, body := range bodies {
		ids = append(ids, w.pushRecord(client.Record{Value: []byte(body)}))
	}
	return ids
}

func (w *world) pushRecord(rec client.Record, opts ...client.RecordOption) client.MessageID {
	w.t.Helper()
	ack, err := w.q.Push(w.t.Context(), rec, opts...)
	if err != nil {
		w.t.Fatalf("push %q: %v", rec.Value, err)
	}
	return client.MessageID{Shard: ack.Shard, Offset: ack.Offset}
}

// pushN stores n messages whose bodies are their numbers, from 1.
func (w *world) pushN(n int) {
	w.t.Helper()
	for i := range n {
		w.q.PushAsync(w.t.Context(), client.Record{Value: fmt.Append(nil, i+1)})
	}
	if err := w.q.Flush(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
}

// restart stops the node gracefully and starts it again.
func (w *world) restart() { w.n.Stop(); w.n.Boot() }
func (w *world) kill()    { w.n.Kill(); w.n.Boot() }

func (w *world) info() *client.GroupInfo {
	w.t.Helper()
	i, err := w.g.Info(w.t.Context(), client.Counted())
	if err != nil {
		w.t.Fatal(err)
	}
	return i
}

// dead lists the dead letters.
func (w *world) dead() (all []*client.QueueRecord) {
	w.t.Helper()
	for m, err := range w.g.DeadLetters(w.t.Context()) {
		if err != nil {
			w.t.Fatal(err)
		}
		all = append(all, m)
	}
	return all
}

// worker is a consumer on a host of its own.
type worker struct {
	*client.Consumer

	w    *world
	host netip.Addr
	c    *client.Client
}

// consume creates a consumer of g.
func (w *world) consume(name string, opts ...client.ConsumeOption) *worker {
	w.t.Helper()
	host := newHost(w.b)
	c := w.n.ConnectFrom(host)
	g, err := c.Queue("q").Consume(w.t.Context(), "g", append(opts, client.ConsumerName(name))...)
	if err != nil {
		w.t.Fatalf("consume as %s: %v", name, err)
	}
	w.t.Cleanup(g.Close)
	return &worker{g, w, host, c}
}

// take waits up to d for the next message, and returns nil if none arrives.
func (k *worker) take(d time.Duration) *client.Message {
	k.w.t.Helper()
	ctx, cancel := context.WithTimeout(k.w.t.Context(), d)
	defer cancel()
	for m, err := range k.Messages(ctx) {
		if err != nil && ctx.Err() == nil {
			k.w.t.Fatal(err)
		}
		return m
	}
	return nil
}

// next returns the next message, which must arrive soon.
func (k *worker) next() *client.Message {
	k.w.t.Helper()
	limit := soon + slack(10*time.Second) // it may have to reconnect
	m := k.take(limit)
	if m == nil {
		k.w.t.Fatalf("no message within %v: %+v", limit, k.w.info())
	}
	return m
}

// nextN returns the next n messages.
func (k *worker) nextN(n int) (all []*client.Message) {
	k.w.t.Helper()
	for range n {
		all = append(all, k.next())
	}
	return all
}

// nothing checks that no message arrives for d.
func (k *worker) nothing(d time.Duration) {
	k.w.t.Helper()
	if m := k.take(d); m != nil {
		k.w.t.Fatalf("got message %s, %q, at attempt %d; want no message", m.ID(), m.Value, m.Attempt)
	}
}

// rest receives and acks messages until none arrives for a while, and returns their bodies.
func (k *worker) rest(quiet time.Duration) (bodies []string) {
	k.w.t.Helper()
	for m := k.take(quiet); m != nil; m = k.take(quiet) {
		bodies = append(bodies, string(m.Value))
		k.w.ack(m)
	}
	return bodies
}

func (w *world) ack(all ...*client.Message) {
	w.t.Helper()
	for _, m := range all {
		if err := m.Ack(w.t.Context()); err != nil {
			w.t.Fatalf("ack %q: %v", m.Value, err)
		}
	}
}

func (w *world) nack(m *client.Message, after time.Duration) {
	w.t.Helper()
	if err := m.Nack(w.t.Context(), after); err != nil {
		w.t.Fatalf("nack %q: %v", m.Value, err)
	}
}

// lost checks that an operation was refused because the claim has ended.
func (w *world) lost(what string, err error) {
	w.t.Helper()
	if !errors.Is(err, client.ErrNoLongerOwner) {
		w.t.Errorf("%s: got %v, want ErrNoLongerOwner", what, err)
	}
}

// is checks a message's body and attempt.
func (w *world) is(m *client.Message, body string, attempt int) {
	w.t.Helper()
	if string(m.Value) != body || m.Attempt != attempt {
		w.t.Fatalf("got %q at attempt %d, want %q at attempt %d", m.Value, m.Attempt, body, attempt)
	}
}

// are checks the received bodies, in any order.
func (w *world) are(got []string, want ...string) {
	w.t.Helper()
	got = slices.Clone(got)
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		w.t.Fatalf("got %q, want %q", got, want)
	}
}

// eventually waits, in virtual time, for a condition.
func (w *world) eventually(what string, holds func() bool) {
	w.t.Helper()
	info := func() string { return fmt.Sprintf("%+v", w.info()) }
	await.Poll{Every: 50 * time.Millisecond, Limit: 10 * time.Minute, Explain: info}.True(w.t, what, holds)
}

// numbers returns the bodies that pushN gives its messages.
func numbers(from, to int) (all []string) {
	for i := from; i <= to; i++ {
		all = append(all, fmt.Sprint(i))
	}
	return all
}

// fastestFsync is the flush mode for scenarios that do not test durability.
func fastestFsync() *string {
	if trio.Enabled() {
		return new(control.FsyncAlways) // the only replicated mode
	}
	return new(control.FsyncNever)
}
