// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

const (
	callQ    = "POST /queues/q/call"
	awaitAll = "POST /queues/q/replies"
)

// startWithGroup is [start] with the group g, whose claims outlast the test.
func startWithGroup(t *testing.T, cfg Config) *fixture {
	t.Helper()
	f := start(t, cfg)
	must(0, f.node.Connect().Queue("q").Group("g").Ensure(t.Context(), client.GroupConfig{AckWait: time.Hour, MaxAttempts: 1}))
	return f
}

// pushCalls pushes and receives n calls, and returns them in the order of the batch.
func (f *fixture) pushCalls(n int) (tickets []string, messages []message) {
	pushed := f.want(200, push+"?keep_reply=1h", numbered(0, n), "Content-Type", ndjsonType)
	tickets = parse[batchAck](pushed.body).Tickets
	byID := map[string]message{}
	for len(byID) < n && !f.t.Failed() {
		for _, m := range f.receive("max=1000") {
			byID[m.ID] = m
		}
	}
	for _, id := range tickets {
		messages = append(messages, byID[idOf(id)])
	}
	return tickets, messages
}

func idOf(ticket string) string { return must(client.ParseTicket(ticket)).ID().String() }

func replyOf(ticket string) string { return "GET /queues/q/reply?ticket=" + ticket }

func listOf(tickets ...string) string { return string(must(json.Marshal(ticketList{tickets}))) }

func (c caller) await(wait string, tickets ...string) []callOutcome {
	c.t.Helper()
	return parse[callOutcomeList](c.want(200, awaitAll+"?wait="+wait, listOf(tickets...)).body).Items
}

func (c caller) wantOutcome(id, fields string) {
	c.t.Helper()
	if got, want := c.want(200, replyOf(id)+"&wait=60s", "").body, `{"id":"`+idOf(id)+`","ticket":"`+id+`",`+fields+"}\n"; got != want {
		c.t.Errorf("got %.200s, want %.200s", got, want)
	}
}

func TestCallReturnsBinaryReplyAndHoldsNoBodyMeanwhile(t *testing.T) {
	simulate(t, testCallReturnsBinaryReplyAndHoldsNoBodyMeanwhile)
}

func testCallReturnsBinaryReplyAndHoldsNoBodyMeanwhile(t *testing.T) {
	f := startWithGroup(t, Config{})
	response := make(chan reply, 1)
	go func() { response <- f.try(callQ+"?wait=60s&ttl=0s", "question") }()
	m := f.receive("wait=60s")[0]
	eventually(t, "the body's memory", func() bool { return f.gateway.bodies.TryAcquire(f.gateway.cfg.BodyMemory) })
	f.gateway.bodies.Release(f.gateway.cfg.BodyMemory)
	f.want(204, m.do("reply"), "\xff\x00")
	r := <-response
	want := `{"id":"` + m.ID + `","ticket":"` + parse[callOutcome](r.body).Ticket + `","state":"replied","value":"/wA=","encoding":"base64"}` + "\n"
	if r.status != 200 || r.body != want || *m.Value != "question" {
		t.Errorf("the call of %q returned %d %s", *m.Value, r.status, r.body)
	}
}

func TestOutcomesOfCalls(t *testing.T) { simulate(t, testOutcomesOfCalls) }

func testOutcomesOfCalls(t *testing.T) {
	f := startWithGroup(t, Config{})
	tickets, m := f.pushCalls(6)
	for _, query := range []string{"", "&wait=1ms"} {
		if got := parse[callOutcome](f.want(202, replyOf(tickets[0])+query, "").body); got.State != "pending" {
			t.Errorf("before its settlement: %+v", got)
		}
	}
	f.want(200, settleAll, items(
		m[0].item("reply", `"value":"é"`), m[1].item("reply", `"value":""`), m[2].item("reply", `"value":"/wA="`, `"encoding":"base64"`),
		m[3].item("ack"), m[4].item("reject", `"reason":"broken"`), m[5].item("nack", `"reason":"again"`),
	))
	for i, fields := range []string{
		`"state":"replied","value":"é","encoding":"text"`, `"state":"replied","value":"","encoding":"text"`,
		`"state":"replied","value":"/wA=","encoding":"base64"`, `"state":"acked"`,
		`"state":"rejected","reason":"broken"`, `"state":"failed","reason":"again"`,
	} {
		f.wantOutcome(tickets[i], fields)
	}

	cancelled := parse[callOutcome](f.want(202, callQ+"?wait=0s&ttl=0s&keep_reply=1h", "v").body).Ticket
	f.want(200, "POST /queues/q/messages/"+idOf(cancelled)+"/cancel", "")
	expired := parse[callOutcome](f.try(callQ+"?wait=1ms&keep_reply=1h", "v").body).Ticket // the wait is its TTL
	for id, want := range map[string]string{cancelled: "cancelled", expired: "expired"} {
		if got := f.await("60s", id); len(got) != 1 || got[0].State != want {
			t.Errorf("got %+v, want %s", got, want)
		}
	}
}

func TestRepeatedCallIsStoredOnce(t *testing.T) { simulate(t, testRepeatedCallIsStoredOnce) }

func testRepeatedCallIsStoredOnce(t *testing.T) {
	f := startWithGroup(t, Config{})
	const secret = "0123456789abcdef0123456789abcdef"
	for _, query := range []string{"", "&sequence=1"} {
		first := f.want(202, callQ+"?wait=0s&ttl=0s"+query, "v", "Idempotency-Key", secret).body
		if again := f.want(202, callQ+"?wait=0s&ttl=0s"+query, "v", "Idempotency-Key", secret).body; again != first {
			t.Errorf("%q: got %s, and then %s", query, first, again)
		}
	}
	lines := `{"value":"a","keep_reply":"1h"}` + "\n" + `{"value":"b"}` + "\n" + `{"value":"c","reply_from":"g"}`
	var results []outcome
	eventually(t, "all lines", func() bool { // a line that is slower than the others fails
		r := f.try(push+"?each=true&sequence=2,3,4", lines, "Idempotency-Key", secret, "Content-Type", ndjsonType)
		results = parse[outcomes](r.body).Results
		return r.status == 200
	})
	f.want(202, replyOf(results[0].Ticket), "")
	f.want(202, replyOf(results[2].Ticket), "")
	if results[1].Ticket != "" {
		t.Errorf("a plain line: %+v", results[1])
	}
	if depth := parse[groupDepth](f.want(200, "GET /queues/q/groups/g/depth", "").body); depth.Ready != 5 {
		t.Errorf("depth: %+v", depth)
	}
}

func TestTooLargeReplyLeavesMessageUnsettled(t *testing.T) {
	simulate(t, testTooLargeReplyLeavesMessageUnsettled)
}

func testTooLargeReplyLeavesMessageUnsettled(t *testing.T) {
	f := startWithGroup(t, Config{})
	tickets, m := f.pushCalls(2)
	largest := strings.Repeat("x", client.MaxReply)
	if p := parse[control.ProblemDocument](f.want(413, m[0].do("reply"), largest+"x").body); p.Code != "too_large" {
		t.Errorf("%+v", p)
	}
	p := parse[control.ProblemDocument](f.want(413, settleAll, items(m[0].item("reply", `"value":"x`+largest+`"`), m[1].item("ack"))).body)
	if len(p.Errors) != 1 || p.Errors[0] != (control.Problem{Path: "items[0]", Message: "too_large"}) {
		t.Errorf("%+v", p)
	}
	f.want(202, replyOf(tickets[0]), "")
	f.want(204, m[0].do("reply"), largest)
	f.wantOutcome(tickets[0], `"state":"replied","value":"`+largest+`","encoding":"text"`)
}

func TestMissingGroupAndOutcomeDifferFromMissingQueue(t *testing.T) {
	simulate(t, testMissingGroupAndOutcomeDifferFromMissingQueue)
}

func testMissingGroupAndOutcomeDifferFromMissingQueue(t *testing.T) {
	f := start(t, Config{})
	for request, want := range map[string]string{
		callQ: "group", push + "?keep_reply=1m": "group", replyOf("0/7@any"): "ticket",
		"POST /queues/missing/call": "", "GET /queues/missing/reply?ticket=0/7@any": "",
	} {
		got := ""
		for _, e := range parse[control.ProblemDocument](f.want(404, request, "").body).Errors {
			got += e.Path
		}
		if got != want {
			t.Errorf("%s blames %q, want %q", request, got, want)
		}
	}
	f.want(404, "POST /queues/missing/replies", listOf("0/7@any"))
}

func TestPublisherReadsOnlyItsOwnOutcomes(t *testing.T) {
	simulate(t, testPublisherReadsOnlyItsOwnOutcomes)
}

func testPublisherReadsOnlyItsOwnOutcomes(t *testing.T) {
	f := startWithGroup(t, Config{})
	ann, bob := f.key("ann", "publish:default/q"), f.key("bob", "publish:default/q")
	id := parse[callOutcome](ann.want(202, callQ+"?wait=0s&ttl=0s&keep_reply=1h", "v").body).Ticket
	bob.want(404, replyOf(id)+"&wait=60s", "") // while ann's wait lingers
	f.want(204, f.receive("wait=60s")[0].do("reply"), "secret")
	for _, reader := range []caller{ann, f.key("worker", "consume:default/q")} {
		reader.wantOutcome(id, `"state":"replied","value":"secret","encoding":"text"`)
	}
	bob.want(404, replyOf(id), "")
	if got := bob.await("60s", id); len(got) != 1 || got[0].Value != nil || got[0].Error == nil || got[0].Error.Code != "not_found" {
		t.Errorf("another publisher got %+v", got)
	}
	f.key("reader", "subscribe:default/q").want(403, awaitAll, listOf(id))
}

func TestAwaitReturnsEndedCallsAndFreesItsWaits(t *testing.T) {
	simulate(t, testAwaitReturnsEndedCallsAndFreesItsWaits)
}

func testAwaitReturnsEndedCallsAndFreesItsWaits(t *testing.T) {
	f := startWithGroup(t, Config{})
	tickets, m := f.pushCalls(100)
	if got := f.await("1ms", tickets...); len(got) != 0 {
		t.Errorf("before any settlement: %+v", got)
	}
	f.want(204, m[42].do("reply"), "r")
	if got := f.await("60s", append(tickets, tickets[42])...); len(got) != 1 || got[0].Ticket != tickets[42] || got[0].State != "replied" {
		t.Errorf("after one: %+v", got)
	}
	if got := f.await("60s", tickets[0], "9/0@any"); len(got) != 1 || got[0].ID != "9/0" || got[0].Error == nil {
		t.Errorf("with a shard that does not exist: %+v", got)
	}
	eventually(t, "the waits to end", func() bool { return f.gateway.waits.TryAcquire(defaultMaxWaits) })
}

func TestOnlyACallHasATicketAndItsIDIsNone(t *testing.T) {
	simulate(t, testOnlyACallHasATicketAndItsIDIsNone)
}

func testOnlyACallHasATicketAndItsIDIsNone(t *testing.T) {
	f := startWithGroup(t, Config{})
	if plain := f.want(200, push, "v").body; strings.Contains(plain, "ticket") {
		t.Errorf("a plain push: %s", plain)
	}
	ticket := parse[ack](f.want(200, push+"?keep_reply=1m", "v").body).Ticket
	id := idOf(ticket)
	for given, status := range map[string]int{ticket: 202, id + "@any": 202, id + "@1-00000000": 404, id: 400, id + "@1": 400, "0" + ticket: 400} {
		f.want(status, replyOf(given), "")
	}
	f.want(400, awaitAll, listOf(id))
}

func TestCallThatRepeatsAPlainPushIsAConflict(t *testing.T) {
	simulate(t, testCallThatRepeatsAPlainPushIsAConflict)
}

func testCallThatRepeatsAPlainPushIsAConflict(t *testing.T) {
	f := startWithGroup(t, Config{})
	f.want(200, push, "v", "Idempotency-Key", "job")
	f.want(409, callQ, "v", "Idempotency-Key", "job")
}

func TestAwaitPagesLargeRepliesWithinItsLimitOfWaits(t *testing.T) {
	simulate(t, testAwaitPagesLargeRepliesWithinItsLimitOfWaits)
}

func testAwaitPagesLargeRepliesWithinItsLimitOfWaits(t *testing.T) {
	f := startWithGroup(t, Config{maxWaits: 4 * 3})
	tickets, messages := f.pushCalls(7)
	left, value := map[string]bool{}, strings.Repeat("x", maxPageBytes*2/3)
	for i, m := range messages {
		f.want(204, m.do("reply"), value)
		left[tickets[i]] = true
	}
	for len(tickets) > 0 {
		got := f.await("60s", tickets...)
		if len(got) == 0 || len(got) > 2 {
			t.Fatalf("got %d of %d outcomes, want 1 or 2", len(got), len(tickets))
		}
		for _, o := range got {
			if !left[o.Ticket] || o.Value == nil || *o.Value != value {
				t.Fatalf("call %s is %s", o.Ticket, o.State)
			}
			delete(left, o.Ticket)
		}
		tickets = slices.Collect(maps.Keys(left))
	}
}

func TestMalformedCallsAndRepliesChangeNothing(t *testing.T) {
	simulate(t, testMalformedCallsAndRepliesChangeNothing)
}

func testMalformedCallsAndRepliesChangeNothing(t *testing.T) {
	f := startWithGroup(t, Config{})
	tickets, m := f.pushCalls(1)
	for _, query := range []string{"wait=0s", "wait=61s", "wait=-1s", "keep_reply=0s", "keep_reply=31d", "keep_reply=", "reply_from=", "reply_from=A/B", "delay=1h"} {
		f.want(400, callQ+"?"+query, "v")
	}
	f.want(400, callQ, `{"value":1}`, "Content-Type", ndjsonType)
	f.want(400, push, `{"value":1,"keep_reply":"1m"}`, "Content-Type", ndjsonType)
	for _, body := range []string{"", "{}", `{"tickets":[]}`, `{"tickets":[1]}`, listOf("x"), listOf("0/0@any") + "x", `{"id":"0/0"}`} {
		f.want(400, awaitAll, body)
	}
	f.want(413, awaitAll, listOf(slices.Repeat(tickets, maxAwaitedTickets+1)...))
	for _, item := range []string{
		m[0].item("reply"), m[0].item("ack", `"value":"v"`), m[0].item("reply", `"value":{}`), m[0].item("reply", "\"value\":\"\xff\""),
		m[0].item("reply", `"value":"!"`, `"encoding":"base64"`), m[0].item("reply", `"value":"v"`, `"encoding":"hex"`),
	} {
		f.want(400, settleAll, items(item))
	}
	if depth := parse[groupDepth](f.want(200, "GET /queues/q/groups/g/depth", "").body); depth.InFlight != 1 || depth.Ready+depth.Delayed != 0 {
		t.Errorf("depth: %+v", depth)
	}
}

func TestStoppingGatewayReturnsTheIDOfAStoredCall(t *testing.T) {
	simulate(t, testStoppingGatewayReturnsTheIDOfAStoredCall)
}

func testStoppingGatewayReturnsTheIDOfAStoredCall(t *testing.T) {
	f := startWithGroup(t, Config{closeGrace: patience})
	response := make(chan reply, 1)
	go func() { response <- f.try(callQ+"?wait=60s&ttl=0s", "v") }()
	id := f.receive("wait=60s")[0].ID
	f.gateway.Close()
	if r := <-response; r.status != 202 || parse[callOutcome](r.body).ID != id {
		t.Errorf("got %d %s", r.status, r.body)
	}
}
