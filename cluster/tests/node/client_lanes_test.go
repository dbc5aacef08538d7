// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// servingGoroutines counts the goroutines that serve clients' connections and lanes.
func servingGoroutines() (n int) {
	stacks := make([]byte, 16<<20)
	for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if strings.Contains(stack, "margay.dev/broker/ingress.") {
			n++
		}
	}
	return n
}

// useAndDelete creates a stream, a cache and a queue, opens every kind of lane to them, and deletes them.
// It closes nothing.
func useAndDelete(ctx context.Context, n *margaytest.Node, c *client.Client, suffix int) error {
	api := n.Control()
	s, k, q := fmt.Sprint("s", suffix), fmt.Sprint("c", suffix), fmt.Sprint("q", suffix)
	orPanic(api.CreateStream(ctx, "default", "default", control.StreamSpec{Name: s, Shards: new(2)}))
	orPanic(api.CreateCache(ctx, "default", "default", control.CacheSpec{Name: k}))
	orPanic(api.CreateQueue(ctx, "default", "default", control.QueueSpec{Name: q}))
	orPanic(c.Subscribe(ctx, s))
	orPanic(c.Publisher(s).Publish(ctx, client.Record{}))
	orPanic(c.Cache(k).Watch(ctx))
	orPanic(c.Cache(k).Put(ctx, "k", nil))
	orPanic(c.Cache(k).Get(ctx, "k"))
	orPanic(c.Queue(q).Consume(ctx, "g"))
	orPanic(c.Queue(q).Push(ctx, client.Record{}))
	logs := n.Admin()
	return errors.Join(logs.DeleteStream(ctx, s, 0), logs.DeleteCache(ctx, k, 0), logs.DeleteQueue(ctx, q, 0))
}

func TestLanesEndWithTheirDeletedLog(t *testing.T) {
	for _, transport := range []string{"quic", "tls"} {
		t.Setenv("MARGAY_TEST_TRANSPORT", transport)
		scenario.Case(t, transport, func(t *testing.T) {
			const rounds = 10
			n := startWithLogs(t)
			c := n.Connect()
			after := func(from, to int) int {
				for i := from; i < to; i++ {
					if err := useAndDelete(t.Context(), n, c, i); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(5 * time.Second)
				return servingGoroutines()
			}
			before := after(0, 3) // opens the connections and the lanes that all logs share
			if grown := after(3, 3+rounds) - before; before == 0 || grown >= rounds {
				t.Errorf("the node had %d goroutines for clients, and %d more after %d rounds", before, grown, rounds)
			}
		})
	}
}

func TestWritesContinueInARecreatedLogAfterTheLaneHasClosed(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		n, ctx := startWithLogs(t), t.Context()
		grant := token.Grant{Actions: []token.Action{token.Publish}, Resource: "default/default/s"}
		p := orPanic(client.Connect(ctx, n.URL(), append(n.ClientOptions(),
			client.WithCA([]byte(n.Context().CA)), client.WithToken(n.Token("default", time.Hour, grant)))...))
		defer p.Close()
		publisher := p.Publisher("s")
		for range 3 {
			if ack, err := publisher.Publish(ctx, client.Record{}); err != nil || ack.Offset != 0 {
				t.Fatalf("offset %d, error %v; want the first record of a new log", ack.Offset, err)
			}
			if err := n.Control().DeleteStream(ctx, "default", "default", "s", 0); err != nil {
				t.Fatal(err)
			}
			time.Sleep(3 * time.Second)
			orPanic(n.Control().CreateStream(ctx, "default", "default", control.StreamSpec{Name: "s"}))
		}
	})
}
