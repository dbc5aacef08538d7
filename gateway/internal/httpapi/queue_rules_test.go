// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func TestErrorReplies(t *testing.T) { simulate(t, testErrorReplies) }

func testErrorReplies(t *testing.T) {
	f := startWithGroup(t, Config{})
	tickets, m := f.pushCalls(3)
	f.want(400, m[0].do("error?type=a%0Ab"), "")
	f.want(400, settleAll, items(m[1].item("error", `"type":"`+strings.Repeat("x", 129)+`"`)))
	f.want(400, settleAll, items(m[1].item("nack", `"type":"not_found"`)))
	f.want(204, m[0].do("error?type=not_found"), "no such image")
	f.want(200, settleAll, items(m[1].item("error", `"type":"too_big"`, `"message":"9 GB"`), m[2].item("error")))
	for i, fields := range []string{
		`"state":"rejected","reason":"not_found: no such image","error_reply":{"type":"not_found","message":"no such image"}`,
		`"state":"rejected","reason":"too_big: 9 GB","error_reply":{"type":"too_big","message":"9 GB"}`,
		`"state":"rejected","reason":"error","error_reply":{"type":"error","message":""}`,
	} {
		f.wantOutcome(tickets[i], fields)
	}
	if got := f.await("60s", tickets[1]); len(got) != 1 || *got[0].ErrorReply != (errorReply{"too_big", "9 GB"}) {
		t.Errorf("the list has %+v", got)
	}
	if dead := f.deadLetters(); dead != 0 {
		t.Errorf("%d dead letters", dead)
	}
}

func TestCallReportsItsLastErrorWhenItsWaitEnds(t *testing.T) {
	simulate(t, testCallReportsItsLastErrorWhenItsWaitEnds)
}

func testCallReportsItsLastErrorWhenItsWaitEnds(t *testing.T) {
	f := start(t, Config{})
	must(0, f.node.Connect().Queue("q").Group("g").Ensure(t.Context(), client.GroupConfig{}))
	response := make(chan reply, 1)
	go func() { response <- f.try(callQ+"?wait=5s&ttl=1h", "v") }()
	f.want(204, f.receive("")[0].do("nack?delay=10m&reason=broken"), "")
	if got := parse[callOutcome]((<-response).body); got.State != "pending" || got.Reason != "broken" {
		t.Errorf("got %+v", got)
	}
}

func TestDeadlineBindsOnlyTheReplyingGroup(t *testing.T) {
	simulate(t, testDeadlineBindsOnlyTheReplyingGroup)
}

func testDeadlineBindsOnlyTheReplyingGroup(t *testing.T) {
	f := startWithGroup(t, Config{})
	must(0, f.node.Connect().Queue("q").Group("audit").Ensure(t.Context(), client.GroupConfig{}))
	for _, query := range []string{"reply_within=0s", "reply_within=1s&ttl=1s", "reply_within=1s&delay=2s", "reply_within="} {
		f.want(400, push+"?reply_from=g&"+query, "v")
	}
	f.want(400, push+"?reply_from=g&reply_within=1s", numbered(0, 2), "Content-Type", ndjsonType)
	f.want(200, push+"?reply_from=g&reply_within=3s", "v")
	line := `{"value":"v","reply_from":"g","reply_within":"3s"}`
	f.want(200, push+"?each=true&sequence=1", line, "Idempotency-Key", strings.Repeat("ab", 16), "Content-Type", ndjsonType)
	time.Sleep(4 * time.Second)
	if got := f.receive("wait=1s"); len(got) > 0 {
		t.Errorf("the replying group got %+v", got)
	}
	for range 2 {
		got := parse[messageList](f.want(200, "POST /queues/q/groups/audit/receive", "").body).Items
		if len(got) != 1 || got[0].StartWithin != nil {
			t.Errorf("the other group got %+v", got)
		}
	}
}

func TestDeadlineCountsTheTimeInTheGateway(t *testing.T) {
	simulate(t, testDeadlineCountsTheTimeInTheGateway)
}

// Each request waits in the gateway for the end of its body.
func testDeadlineCountsTheTimeInTheGateway(t *testing.T) {
	const waited = 3 * time.Second
	f := startWithGroup(t, Config{})
	ndjson := []string{"Idempotency-Key", strings.Repeat("ab", 16), "Content-Type", ndjsonType}
	for _, c := range []struct {
		request, body string
		headers       []string
		left          time.Duration // the stored TTL; zero if the call has expired
	}{
		{push + "?reply_within=20s", "v", nil, 20*time.Second - waited},
		{callQ + "?wait=20s", "v", nil, 20*time.Second - waited},
		{push + "?each=true&sequence=1", `{"value":"v","reply_within":"20s"}`, ndjson, 20*time.Second - waited},
		{push + "?ttl=20s", "v", nil, 20 * time.Second},
		{push + "?reply_within=2s", "v", nil, 0},
	} {
		body, sender := io.Pipe()
		status := make(chan int, 1)
		go func() {
			resp := f.send(c.request, body, c.headers...)
			defer resp.Body.Close()
			status <- resp.StatusCode
		}()
		must(io.WriteString(sender, c.body))
		time.Sleep(waited)
		must(0, sender.Close())
		stored := time.Now()
		time.Sleep(time.Second)

		var left time.Duration
		for _, m := range f.receive("wait=1s") {
			left = m.Expires.Sub(stored)
			f.want(204, m.do("ack"), "")
		}
		if (left - c.left).Abs() > time.Second {
			t.Errorf("%s: %v were left when the message was stored, want %v", c.request, left, c.left)
		}
		if got := <-status; got != 200 {
			t.Errorf("%s: status %d", c.request, got)
		}
	}
}

func TestMessageHasTheRestOfItsTTL(t *testing.T) { simulate(t, testMessageHasTheRestOfItsTTL) }

func testMessageHasTheRestOfItsTTL(t *testing.T) {
	f := startWithGroup(t, Config{})
	for _, query := range []string{"?ttl=20s", "?reply_within=20s"} {
		f.want(200, push+query, "v")
		time.Sleep(5 * time.Second)
		m := f.receive("")[0]
		if left := time.Until(m.Expires); m.StartWithin == nil || *m.StartWithin > 15_500 || left <= 0 || left > 15500*time.Millisecond {
			t.Errorf("%s: %v are left of %+v", query, left, m)
		}
	}
}

func TestRefusedPushSaysThatNoGroupSelectsIt(t *testing.T) {
	simulate(t, testRefusedPushSaysThatNoGroupSelectsIt)
}

func testRefusedPushSaysThatNoGroupSelectsIt(t *testing.T) {
	f := start(t, Config{})
	f.operator().want(201, "POST /queues", `{"name":"strict","unmatched":"refuse"}`, "Content-Type", jsonType)
	f.operator().want(201, "POST /queues/strict/groups", `{"name":"g","settings":{"filter":{"prefixes":["eu/"]}}}`, "Content-Type", jsonType)
	const push = "POST /queues/strict/messages"
	f.want(200, push+"?key=eu/1", "v")
	for _, r := range []reply{
		f.want(404, push+"?key=us/1", "v"),
		f.want(404, push, `{"key":"us/1","value":"v"}`, "Content-Type", ndjsonType),
	} {
		doc := parse[control.ProblemDocument](r.body)
		explained := slices.Contains(doc.Errors, control.Problem{Path: "group", Message: "no group selects the message"})
		if !explained || !strings.Contains(doc.Detail, "us/1") || !strings.Contains(doc.Remedy, "unmatched") {
			t.Errorf("got %s", r.body)
		}
	}
}

func TestHTTPWorkerKeepsATemporaryGroup(t *testing.T) {
	simulate(t, testHTTPWorkerKeepsATemporaryGroup)
}

func testHTTPWorkerKeepsATemporaryGroup(t *testing.T) {
	const keepAlive = "POST /queues/q/groups/g/keep-alive"
	f := start(t, Config{})
	f.operator().want(201, "POST /queues/q/groups", `{"name":"g","settings":{"delete_after":"4s"}}`, "Content-Type", jsonType)
	for range 4 { // short polls, with pauses between them
		f.receive("wait=0s&create=false")
		time.Sleep(2500 * time.Millisecond)
	}
	f.want(200, push, "long job")
	m := f.receive("create=false")[0]
	time.Sleep(12 * time.Second)
	f.want(204, m.do("ack"), "")
	for range 4 {
		time.Sleep(2500 * time.Millisecond)
		if got := parse[groupLifetime](f.want(200, keepAlive, "").body); got.DeleteAfter != 4000 {
			t.Errorf("got %+v", got)
		}
	}
	time.Sleep(9 * time.Second) // the credential's pooled client is still connected
	f.want(404, keepAlive, "")
	f.want(404, "POST /queues/q/groups/g/receive?create=false", "")
}

// Q7
func TestFullQueueRefusesPushesOverHTTP(t *testing.T) {
	simulate(t, testFullQueueRefusesPushesOverHTTP)
}

func testFullQueueRefusesPushesOverHTTP(t *testing.T) {
	f := start(t, Config{})
	f.operator().want(201, "POST /queues", `{"name":"small","max_bytes":16384,"segment_bytes":16384}`, "Content-Type", jsonType)
	const push = "POST /queues/small/messages"
	f.want(200, push, strings.Repeat("x", 16384))
	for _, r := range []reply{f.want(507, push, "v"), f.want(507, push, `{"value":"v"}`, "Content-Type", ndjsonType)} {
		if doc := parse[control.ProblemDocument](r.body); !strings.Contains(doc.Detail, "it has no group") {
			t.Errorf("got %s", r.body)
		}
	}
}
