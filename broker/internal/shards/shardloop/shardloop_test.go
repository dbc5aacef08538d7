// SPDX-License-Identifier: Apache-2.0

package shardloop_test

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// inbox is full for its first posts, and responds to nothing.
type inbox struct{ full, accepted int }

func (in *inbox) Post(shard.Event, shardloop.Waiter) *code.Error {
	if in.full > 0 {
		in.full--
		return code.New(code.Overloaded, "full").Retry(time.Second)
	}
	in.accepted++
	return nil
}

func (*inbox) Ask(context.Context, func(*shard.Core)) error { return nil }

func TestResultWaitsForAFullInboxUntilTheShardEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := &inbox{full: 3}
		tasks := shardloop.NewTasks(&shardloop.Runner{}, in)
		post := func() { tasks.Post(shard.Time{}, shardloop.Discard{}) }
		tasks.Start(post)
		tasks.Wait()
		if in.accepted != 1 {
			t.Fatalf("the inbox accepted %d results, want 1", in.accepted)
		}
		in.full = math.MaxInt
		tasks.Start(post)
		tasks.Stop()
		tasks.Resume(func() { t.Error("work resumed after the shard ended") })
		tasks.Wait()
	})
}

func TestOutcomeIsUnknownIfTheShardEndsFirst(t *testing.T) {
	quit := make(chan struct{})
	close(quit)
	_, err := shardloop.DoUntil(t.Context(), &inbox{}, func(to any) shard.Event { return &shard.AwaitEnd{To: to} }, quit, 0)
	if !errors.Is(err, code.OutcomeUnknown) {
		t.Errorf("got %v, want an unknown outcome", err)
	}
}
