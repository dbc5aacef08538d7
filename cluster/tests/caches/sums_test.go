// SPDX-License-Identifier: Apache-2.0

package caches_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// compactedIncrement starts a node whose cache "c" has added 5 with the dedup id "a", then 7, and is compacted.
func compactedIncrement(t *testing.T, options ...margaytest.Option) (*margaytest.Node, *client.Client) {
	t.Helper()
	n := margaytest.Start(t, options...)
	create(t, n, control.CacheSpec{Name: "c", Shards: new(1)})
	c, ctx := n.Connect(), within(t)
	_, _, first := c.Cache("c").Add(ctx, "k", 5, client.DedupID("a"))
	_, _, second := c.Cache("c").Add(ctx, "k", 7)
	_, err := n.Control().CompactAndWait(ctx, "default", "default", "c", 20*time.Second)
	if err := errors.Join(first, second, err); err != nil {
		t.Fatal(err)
	}
	return n, c
}

// C3
func TestRepeatedIncrementReturnsItsSumAfterCompaction(t *testing.T) {
	scenario.Run(t, testRepeatedIncrementReturnsItsSumAfterCompaction)
}

func testRepeatedIncrementReturnsItsSumAfterCompaction(t *testing.T) {
	_, c := compactedIncrement(t)
	k, ctx := c.Cache("c"), within(t)
	if sum, version, err := k.Add(ctx, "k", 5, client.DedupID("a")); sum != 5 || version != 1 || err != nil {
		t.Errorf("the repeat returns %d at version %d, %v; want 5 at version 1", sum, version, err)
	}
	if sum, _, err := k.Add(ctx, "other", 3, client.DedupID("a")); sum != 3 || err != nil {
		t.Errorf("another key with that id gets the sum %d, %v; want its own", sum, err)
	}
	if sum, _, err := k.Add(ctx, "k", 0); sum != 12 || err != nil {
		t.Errorf("the counter is %d, %v", sum, err)
	}
}

// C3
func TestRepeatedIncrementReturnsItsSumAfterARestart(t *testing.T) {
	scenario.Run(t, testRepeatedIncrementReturnsItsSumAfterARestart)
}

func testRepeatedIncrementReturnsItsSumAfterARestart(t *testing.T) {
	trio.Skip(t, "it restarts the node")
	n, c := compactedIncrement(t)
	n.Restart()
	if sum, version, err := c.Cache("c").Add(within(t), "k", 5, client.DedupID("a")); sum != 5 || version != 1 || err != nil {
		t.Errorf("the repeat returns %d at version %d, %v; want 5 at version 1", sum, version, err)
	}
}

// C3
func TestWorkerDoesNotRepeatAnIncrementWhoseSumIsLost(t *testing.T) {
	scenario.Run(t, testWorkerDoesNotRepeatAnIncrementWhoseSumIsLost)
}

func testWorkerDoesNotRepeatAnIncrementWhoseSumIsLost(t *testing.T) {
	trio.Skip(t, "it restarts the node")
	n, c := compactedIncrement(t, margaytest.With(func(c *node.Config) { c.MaxFormat = 9 })) // its checkpoints have no sums
	n.Restart()
	createLog(t, n, control.PresetQueue, control.LogSpec{Name: "q", Shards: new(1)})
	k, q := c.Cache("c"), c.Queue("q")
	ctx, cancel := context.WithCancel(within(t))
	_, version, err := k.Add(ctx, "k", 5, client.DedupID("a"))
	if e := client.AsError(err); e == nil || e.Class != client.Unknown || version != 1 || strings.Contains(e.Error(), "send it again") {
		t.Errorf("the repeat returns version %d, %v", version, err)
	}

	if _, err := q.Push(ctx, client.Record{Value: []byte("event")}); err != nil {
		t.Fatal(err)
	}
	var worker sync.WaitGroup
	defer worker.Wait()
	defer cancel()
	worker.Go(func() {
		_ = q.Work(ctx, "g", func(ctx context.Context, m *client.Message) error {
			if m.Attempt > 1 {
				t.Error("the job is repeated, and would count again after the dedup window")
				return client.RejectMessage(nil)
			}
			_, _, err := k.Add(ctx, "k", 5, client.DedupID("a"))
			return err
		})
	})
	await.True(t, "a dead letter", func() bool {
		info, err := q.Group("g").Info(ctx)
		return err == nil && info.Dead == 1
	})
}
