// SPDX-License-Identifier: Apache-2.0

package cluster_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// The client keeps its open lanes to a leader that cannot know whether it has been replaced.
func TestLeaderWithoutALeaseRefusesReads(t *testing.T) {
	c := cluster.Start(t, cluster.Config{})
	c.Create(control.PresetCache, control.LogSpec{Name: "c", Shards: new(1)})
	c.Await("c", local.Online)
	cache := c.Connect().Cache("c")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, put := cache.Put(ctx, "k", []byte("v"))
	_, get := cache.Get(ctx, "k")
	if err := errors.Join(put, get); err != nil {
		t.Fatal(err)
	}
	leader := c.Leader("c", 0)
	followers := slices.DeleteFunc(slices.Clone(c.Brokers()), func(b string) bool { return b == leader })
	c.Kill(followers...)
	for get == nil || !strings.Contains(get.Error(), "majority") {
		if ctx.Err() != nil {
			t.Fatalf("the leader never refused a read for want of a majority; last result: %v", get)
		}
		attempt, stop := context.WithTimeout(ctx, time.Second)
		_, get = cache.Get(attempt, "k")
		stop()
	}
	c.Start(followers[0])
	if e, err := cache.Get(ctx, "k"); err != nil || string(e.Value) != "v" {
		t.Fatalf("with a majority again: %q, %v", e.Value, err)
	}
}
