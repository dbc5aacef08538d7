// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"context"
	"errors"
	"iter"
	"os"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

// orPanic is for the steps that set a test up.
func orPanic[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func firstOf[T any](seq iter.Seq2[T, error]) (v T, err error) {
	for v, err = range seq {
		break
	}
	return v, err
}

// startWithLogs starts a node with the stream s, the cache c and the queue q.
func startWithLogs(t *testing.T) *margaytest.Node {
	t.Helper()
	n := margaytest.Start(t)
	orPanic(n.Control().CreateStream(t.Context(), "default", "default", control.StreamSpec{Name: "s"}))
	orPanic(n.Control().CreateCache(t.Context(), "default", "default", control.CacheSpec{Name: "c"}))
	orPanic(n.Control().CreateQueue(t.Context(), "default", "default", control.QueueSpec{Name: "q"}))
	return n
}

func TestTimeoutNamesWhyTheNodeIsUnreachable(t *testing.T) {
	trio.Skip(t, "it replaces a single node")
	reinstall := func(n *margaytest.Node) {
		n.Stop()
		if err := os.RemoveAll(n.Dir()); err != nil {
			panic(err)
		}
		n.StartAgain()
	}
	for _, tc := range []struct {
		name, transport string
		fault           func(*margaytest.Node)
		cause           string
	}{
		{"stopped", "tls", (*margaytest.Node).Stop, "refused"},
		{"stopped", "quic", (*margaytest.Node).Stop, "127.0.0.1:"}, // silence has no cause but its address
		{"reinstalled", "tls", reinstall, "certificate"},
		{"reinstalled", "quic", reinstall, "certificate"},
	} {
		t.Setenv("MARGAY_TEST_TRANSPORT", tc.transport)
		scenario.Case(t, tc.name+" "+tc.transport, func(t *testing.T) {
			n := startWithLogs(t)
			calls := callsThatWait(t.Context(), n)
			tc.fault(n)
			for _, call := range calls {
				ctx, cancel := context.WithTimeout(t.Context(), 1700*time.Millisecond)
				err := call.run(ctx)
				cancel()
				e := client.AsError(err)
				if e == nil || !strings.Contains(e.Message, tc.cause) {
					t.Errorf("%s: %v, want the cause %q", call.name, err, tc.cause)
					continue
				}
				timedOut := e.Code == client.ErrTimeout && errors.Is(err, context.DeadlineExceeded)
				if !timedOut || e.Class != call.class || errors.Is(err, client.ErrUnavailable) {
					t.Errorf("%s: %v of class %v, want only a timeout of class %v", call.name, err, e.Class, call.class)
				}
			}
		})
	}
}

type waitingCall struct {
	name  string
	class client.Class
	run   func(context.Context) error
}

// callsThatWait uses the node, and returns calls that wait for the client's goroutines to reach it again.
func callsThatWait(ctx context.Context, n *margaytest.Node) []waitingCall {
	c := n.Connect(client.WithBufferBytes(1 << 20))
	p, cache, q := c.Publisher("s"), c.Cache("c"), c.Queue("q")
	sub := orPanic(c.Subscribe(ctx, "s", client.Durable("d"), client.ManualCommit()))
	workers := orPanic(q.Consume(ctx, "g"))
	orPanic(p.Publish(ctx, client.Record{}))
	orPanic(cache.Put(ctx, "k", nil))
	orPanic(cache.Get(ctx, "k"))
	orPanic(q.Push(ctx, client.Record{}))
	orPanic(firstOf(sub.Records(ctx)))
	m := orPanic(firstOf(workers.Messages(ctx)))
	watch := orPanic(cache.Watch(ctx, client.FromNow()))
	large := client.Record{Value: make([]byte, 600<<10)}
	return []waitingCall{
		{"Publish", client.Unknown, func(ctx context.Context) error { return errorOf(p.Publish(ctx, large)) }},
		{"Publish to a full buffer", client.Refused, func(ctx context.Context) error { return errorOf(p.Publish(ctx, large)) }},
		{"Flush", client.Unknown, p.Flush},
		{"Put", client.Unknown, func(ctx context.Context) error { return errorOf(cache.Put(ctx, "k", nil)) }},
		{"Push", client.Unknown, func(ctx context.Context) error { return errorOf(q.Push(ctx, client.Record{})) }},
		{"Get", client.Refused, func(ctx context.Context) error { return errorOf(cache.Get(ctx, "k")) }},
		{"Publish during a lookup", client.Refused, func(ctx context.Context) error {
			fresh := c.Publisher("s")
			go fresh.PublishAsync(context.WithoutCancel(ctx), client.Record{})
			time.Sleep(time.Millisecond)
			return errorOf(fresh.Publish(ctx, client.Record{}))
		}},
		{"Records", client.Refused, func(ctx context.Context) error { return errorOf(firstOf(sub.Records(ctx))) }},
		{"Changes", client.Refused, func(ctx context.Context) error { return errorOf(firstOf(watch.Changes(ctx))) }},
		{"Messages", client.Refused, func(ctx context.Context) error { return errorOf(firstOf(workers.Messages(ctx))) }},
		{"Commit", client.Unknown, sub.Commit},
		{"Extend", client.Unknown, func(ctx context.Context) error { return m.Extend(ctx, 0) }},
		{"Ack", client.Unknown, m.Ack},
		{"Consumer.Flush", client.Unknown, workers.Flush},
	}
}
