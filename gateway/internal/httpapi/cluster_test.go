// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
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
	for credential, want := range map[string]int{"wrong": 401, root.credential: 200} {
		var status int // 503 if the control plane misses the check's short deadline
		eventually(t, "a verified scrape", func() bool {
			status = root.as(credential).try("GET /metrics", "").status
			return status != http.StatusServiceUnavailable
		})
		if status != want {
			t.Errorf("a scrape got status %d, want %d", status, want)
		}
	}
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

func TestSettlementsAndCommitsSurviveFailover(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	const total = 600
	c := cluster.Start(t, cluster.Config{Gateway: true})
	c.Create(control.PresetQueue, control.LogSpec{Name: "q", Shards: new(6)})
	c.Create(control.PresetStream, control.LogSpec{Name: "s", Shards: new(6)})
	api := newCaller(t, c.Gateway(), c.Context().APIKey)
	api.want(200, push, numbered(0, total), "Content-Type", ndjsonType)
	api.want(200, post, numbered(0, total), "Content-Type", ndjsonType)
	first := api.page("durable=d&limit=250")
	var commits sync.WaitGroup
	for range 4 { // they take the cursors from each other on several brokers
		commits.Go(func() { api.want(204, commitAt+first.Position, "") })
	}
	commits.Wait()

	// A message whose ack is refused enters neither set, so the test ends only if it is redelivered.
	confirmed, possible := map[string]bool{}, map[string]bool{}
	killed := false
	eventually(t, "every message to be acked", func() bool {
		messages := parse[messageList](api.try("POST /queues/q/groups/g/receive?max=100&wait=0s", "").body).Items
		if !killed && len(confirmed) > 0 && len(messages) > 0 {
			c.Kill(c.Leader("q", int(messages[0].Shard)))
			killed = true
		}
		var list []string
		for _, m := range messages {
			if confirmed[m.ID] {
				t.Errorf("message %s was redelivered after its ack", m.ID)
			}
			list = append(list, m.item("ack"))
		}
		r := api.try(settleAll, items(list...))
		failures := parse[control.ProblemDocument](r.body).Errors
		if r.status != http.StatusOK && len(failures) == 0 {
			t.Fatalf("settle: %+v", r)
		}
		outcomes := map[string]string{}
		for _, f := range failures {
			outcomes[f.Path] = f.Message
		}
		for i, m := range messages {
			switch outcomes[fmt.Sprintf("items[%d]", i)] {
			case "":
				confirmed[m.ID], possible[m.ID] = true, true
			case "outcome_unknown":
				possible[m.ID] = true
			}
		}
		return len(possible) == total
	})
	if rest := api.records("durable=d&limit=1000"); len(rest) != total-len(first.Items) {
		t.Errorf("%d records follow the first %d of %d", len(rest), len(first.Items), total)
	}
}

func TestRenewedTokenSettlesWhileAShardIsDown(t *testing.T) {
	c := cluster.Start(t, cluster.Config{Gateway: true})
	c.Create(control.PresetQueue, control.LogSpec{Name: "q", Shards: new(3), Replicas: new(1)})
	must(0, c.Connect().Queue("q").Group("g").Ensure(t.Context(), client.GroupConfig{AckWait: time.Hour}))
	api := newCaller(t, c.Gateway(), c.Context().APIKey)
	for i := range 60 {
		api.want(200, fmt.Sprint(push, "?key=", i), "job")
	}
	down := c.Leader("q", 0)
	alive := map[uint32]bool{1: c.Leader("q", 1) != down, 2: c.Leader("q", 2) != down}
	var held []message
	eventually(t, "two messages of other brokers", func() bool {
		held = append(held, slices.DeleteFunc(api.receive("max=60"), func(m message) bool { return !alive[m.Shard] })...)
		return len(held) >= 2
	})
	renewed := api.as(must(c.Control().Exchange(t.Context())).Token)
	c.Kill(down)
	renewed.want(204, held[0].do("ack"), "")
	renewed.want(200, settleAll, items(held[1].item("ack")))
}

func TestStrictStartWindowCoversAllBrokers(t *testing.T) {
	const jobs, window = 30, 2
	c := cluster.Start(t, cluster.Config{Gateway: true})
	c.Create(control.PresetQueue, control.LogSpec{Name: "q", Shards: new(6)})
	api := newCaller(t, c.Gateway(), c.Context().APIKey)
	for i := range jobs {
		api.want(200, fmt.Sprintf("%s?shard_key=%d", push, i), "job")
	}
	for done := 0; done < jobs; {
		got := api.receive(fmt.Sprintf("max=%d&start_window=%d", jobs, window))
		if len(got) == 0 || countStarted(got) > window {
			t.Fatalf("%d of %d messages are started, want at most %d", countStarted(got), len(got), window)
		}
		for _, m := range got {
			if m.Attempt != 1 {
				t.Errorf("a message beyond the window has lost an attempt: %+v", m)
			}
			api.want(204, m.do("ack"), "")
		}
		done += len(got)
	}
}
