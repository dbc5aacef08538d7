// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
)

const push = "POST /queues/q/messages"

func TestReceipts(t *testing.T) { simulate(t, testReceipts) }

func testReceipts(t *testing.T) {
	f := start(t, Config{})
	if got := f.receive("wait=0"); got == nil || len(got) > 0 {
		t.Errorf("an empty queue returned %+v", got)
	}
	f.want(200, push, "job")
	var m message
	for i, verb := range []string{"release", "nack?delay=1ms", "reject?reason=broken"} {
		if m = f.receive("max=5")[0]; m.Attempt != max(i, 1) || *m.Value != "job" {
			t.Errorf("before %s: %+v", verb, m)
		}
		f.want(204, m.do(verb), "")
		f.want(409, m.do("ack"), "")
	}
	if dead := f.operator().want(200, "GET /logs/q/groups/g/dead-letters", ""); !strings.Contains(dead.body, "broken") {
		t.Errorf("dead letters: %s", dead.body)
	}
	f.want(200, push, "job")
	m = f.receive("")[0]
	if x := parse[extension](f.want(200, m.do("extend?by=1h"), "").body); x.Deadline.Sub(m.Deadline) < 50*time.Minute {
		t.Errorf("extended from %v to %v", m.Deadline, x.Deadline)
	}
	f.want(400, m.do("extend?by=13h"), "")
	f.want(409, strings.Replace(m.do("ack"), "/g/", "/h/", 1), "")
	f.another((*httptest.Server).Start).want(409, m.do("ack"), "")
	f.key("producer", "publish:default/q").want(403, m.do("ack"), "")
	f.key("worker", "consume:default/q").want(204, m.do("ack"), "{}")
	eventually(t, "the leases to end", func() bool { return len(f.gateway.readers) == 0 })
}

func TestDeliveriesOfAMessageShareADedupID(t *testing.T) {
	simulate(t, testDeliveriesOfAMessageShareADedupID)
}

func testDeliveriesOfAMessageShareADedupID(t *testing.T) {
	f := start(t, Config{})
	f.want(200, push, "job")
	first := f.receive("")[0]
	f.want(204, first.do("release"), "")
	again := f.receive("")[0]
	f.want(204, again.do("ack"), "")
	f.want(200, push, "job")
	other := f.receive("")[0]
	if !strings.HasPrefix(first.DedupID, "q") || again.DedupID != first.DedupID || other.DedupID == first.DedupID {
		t.Errorf("got the dedup ids %q and %q, and %q for another message", first.DedupID, again.DedupID, other.DedupID)
	}
}

func TestAbandonedClaimCountsAsAttempt(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for a lease to expire")
	}
	simulate(t, testAbandonedClaimCountsAsAttempt)
}

func testAbandonedClaimCountsAsAttempt(t *testing.T) {
	f := start(t, Config{})
	f.want(200, push, "job")
	m := f.receive("")[0]
	f.want(200, m.do("extend?by=100ms"), "")
	eventually(t, "the lease to end", func() bool { return len(f.gateway.readers) == 0 })
	if again := f.receive("")[0]; again.Attempt != 2 {
		t.Errorf("redelivered as %+v", again)
	}
	f.want(409, m.do("ack"), "")
}

// receivesFromAllShards checks that a backlog in one shard does not starve the others.
func receivesFromAllShards(t *testing.T, c caller, shards int) {
	c.want(200, push, numbered(0, 4000), "Content-Type", ndjsonType)
	seen := map[uint32]bool{}
	for i := 0; len(seen) < shards; i++ {
		if i == 500 {
			t.Fatalf("only shards %v were served", seen)
		}
		seen[c.receive("")[0].Shard] = true
	}
}

func TestReceiveServesAllShards(t *testing.T) { receivesFromAllShards(t, start(t, Config{}).caller, 2) }

func TestGatewayHoldsOnlyReturnedMessages(t *testing.T) {
	simulate(t, testGatewayHoldsOnlyReturnedMessages)
}

func testGatewayHoldsOnlyReturnedMessages(t *testing.T) {
	f := start(t, Config{})
	group := f.node.Connect().Queue("q").Group("g")
	must(0, group.Ensure(t.Context(), client.GroupConfig{AckWait: time.Hour}))
	f.want(200, push, numbered(0, 20), "Content-Type", ndjsonType)
	got := f.receive("max=3")
	f.want(204, got[0].do("ack"), "")
	eventually(t, "the other messages to be ready", func() bool {
		return must(group.Info(t.Context())).InFlight == uint64(len(got)-1)
	})
}

// unannouncedStop is a context that has ended once stopped returns true, but wakes no waiter. That is
// the state of a gateway right after Close begins.
type unannouncedStop struct {
	context.Context
	stopped func() bool
}

func (c unannouncedStop) Err() error {
	if c.stopped() {
		return context.Canceled
	}
	return nil
}

func TestStoppingGatewayReturnsNoMessages(t *testing.T) {
	simulate(t, testStoppingGatewayReturnsNoMessages)
}

func testStoppingGatewayReturnsNoMessages(t *testing.T) {
	f := start(t, Config{})
	f.want(200, push, "job")
	cfg := f.gateway.cfg
	cfg.Registerer = nil
	g := must(New(cfg))
	g.stopping = unannouncedStop{context.Background(), func() bool { return len(g.readers) > 0 }}
	server := f.newServer(g.Handler(http.NotFoundHandler()))
	server.Start()
	defer server.Close()
	defer g.Close()
	f.callerAt(server.URL).want(503, "POST /queues/q/groups/g/receive?wait=60s", "")
	if got := f.receive("wait=60s"); len(got) != 1 {
		t.Errorf("another gateway received %+v", got)
	}
}

func TestPostponeCountsNoAttempt(t *testing.T) { simulate(t, testPostponeCountsNoAttempt) }

func testPostponeCountsNoAttempt(t *testing.T) {
	f := start(t, Config{})
	must(0, f.node.Connect().Queue("q").Group("g").Ensure(t.Context(), client.GroupConfig{MaxAttempts: 1}))
	f.want(200, push, "job")
	m := f.receive("")[0]
	f.want(422, m.do("postpone"), "")
	f.want(204, m.do("postpone?delay=1ms"), "")
	f.want(409, m.do("ack"), "")
	m = f.receive("")[0]
	f.want(200, "POST /queues/q/groups/g/settle", `{"items":[{"receipt":"`+m.Receipt+`","action":"postpone","delay":"1h"}]}`)
	if got := f.state("g", m.ID); m.Attempt != 1 || got.State != "delayed" || got.Attempts != 0 || time.Until(got.Due) < 30*time.Minute {
		t.Errorf("after attempt %d: %+v", m.Attempt, got)
	}
}
