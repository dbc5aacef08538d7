// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

func TestTailHasNoGapAcrossFailover(t *testing.T) {
	const shards, rounds, perRound = 4, 30, 20
	c := cluster.Start(t, cluster.Config{Gateway: true})
	c.Create(control.PresetStream, control.LogSpec{Name: "s", Shards: new(shards)})
	api := newCaller(t, c.Gateway(), c.Context().APIKey)
	publish := func(round int) {
		for range 10 {
			body := numbered(round*perRound, (round+1)*perRound)
			if api.try(post, body, "Content-Type", ndjsonType, "Idempotency-Key", fmt.Sprint(round)).status == http.StatusOK {
				return
			}
		}
		t.Errorf("round %d was never acknowledged", round)
	}
	tail := api.tail("/streams/s/records")
	var next [shards]uint64
	seen := map[string]bool{}
	readUpTo := func(total int) {
		for len(seen) < total {
			r := parse[Record](tail.want(eventMessage))
			if r.Offset != next[r.Shard] || r.Gap != nil || seen[*r.Value] {
				t.Fatalf("got %s at %d/%d, want a new value at offset %d", *r.Value, r.Shard, r.Offset, next[r.Shard])
			}
			next[r.Shard], seen[*r.Value] = r.Offset+1, true
		}
	}

	// One tail stays open while a leader is killed under load.
	leader := c.Leader("s", 0)
	var load sync.WaitGroup
	defer load.Wait()
	load.Go(func() {
		for round := range rounds {
			publish(round)
		}
	})
	readUpTo(3 * perRound)
	c.Kill(leader)
	load.Wait()
	publish(rounds)
	publish(rounds + 1)
	readUpTo((rounds+2)*perRound - 7)

	// Its last id resumes at a new gateway process, after another failover.
	c.Start(leader)
	c.Await("s", local.Online)
	c.Kill(c.Leader("s", 0), local.Gateway)
	c.Start(local.Gateway)
	api.http.CloseIdleConnections()
	publish(rounds + 1) // all duplicates
	publish(rounds + 2)
	tail = api.tail("/streams/s/records", "Last-Event-ID", tail.id)
	readUpTo((rounds + 3) * perRound)
	c.Stop(local.Gateway) // fails unless it exits cleanly with the tail open
}

func TestClusterGateway(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	c := cluster.Start(t, cluster.Config{Gateway: true})
	c.Create(control.PresetQueue, control.LogSpec{Name: "q", Shards: new(6)})
	api := newCaller(t, c.Gateway(), c.Context().APIKey)
	receivesFromAllShards(t, api, 6)

	root := api.as(must(c.Control().Exchange(t.Context())).Token)
	root.base = c.Gateway()
	root.as("wrong").want(401, "GET /metrics", "")
	root.want(200, "GET /metrics", "")
	c.Kill("cp1")
	root.as("wrong").want(503, "GET /metrics", "")
	if r := root.want(200, "GET /metrics", ""); !strings.Contains(r.body, `{operation="push-messages",status="200"} 1`) {
		t.Errorf("metrics: %s", r.body)
	}
	for _, path := range []string{"/livez", "/readyz", "/docs"} {
		root.as("").want(200, "GET "+path, "")
	}
	api.want(200, push, "with a pooled key")
	api.as(root.credential).want(200, push, "with a new token")
}
