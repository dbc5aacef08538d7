// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"fmt"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/await"
)

// pushJob pushes a message and returns its id. All such messages are in one shard.
func (c caller) pushJob(query string) string {
	ack := parse[client.MessageID](c.want(200, push+"?key=k&"+query, "job").body)
	return ack.String()
}

func (c caller) state(group, id string) messageState {
	return parse[messageState](c.want(200, "GET /queues/q/groups/"+group+"/messages/"+id, "").body)
}

func TestMessageStateFollowsItsLife(t *testing.T) { simulate(t, testMessageStateFollowsItsLife) }

func testMessageStateFollowsItsLife(t *testing.T) {
	f := start(t, Config{})
	must(0, f.node.Connect().Queue("q").Group("g").Ensure(t.Context(), client.GroupConfig{AckWait: time.Hour}))
	id, later := f.pushJob(""), f.pushJob("delay=1h")
	want := func(id, state string, attempts int, why string) {
		t.Helper()
		got := f.state("g", id)
		if got.ID != id || got.State != state || got.Attempts != attempts || got.Error != why || got.Due.IsZero() == (state == "delayed") {
			t.Fatalf("want %s %s after %d attempts, got %+v", id, state, attempts, got)
		}
	}
	want(id, "ready", 0, "")
	want(later, "delayed", 0, "")
	if got := parse[groupDepth](f.want(200, "GET /queues/q/groups/g/depth", "").body); got != (groupDepth{Ready: 1, Delayed: 1, Exact: true}) {
		t.Errorf("depth: %+v", got)
	}
	f.want(400, "POST /queues/q/groups/g/receive?worker=%ff", "")
	m := f.receive("worker=ada")[0]
	want(id, "in_flight", 0, "")
	if got := f.state("g", id).Worker; got != "ada" {
		t.Errorf("the worker is %q", got)
	}
	change := "POST /queues/q/messages/" + id
	f.want(409, change+"/cancel", "")
	f.want(204, m.do("nack?delay=1h&reason=busy"), "")
	want(id, "delayed", 1, "busy")
	f.want(200, change+"/reschedule?at=0001-01-01T00:00:00Z", "")
	f.want(204, f.receive("")[0].do("reject?reason=broken"), "")
	want(id, "dead", 2, "broken")
	f.want(404, change+"/cancel", "")
	must(f.node.Connect().Queue("q").Group("g").DiscardAll(t.Context()))
	want(id, "settled", 0, "") // although a later message is listed
}

func TestExpiredMessageIsNotSettledBeforeItIsDead(t *testing.T) {
	simulate(t, testExpiredMessageIsNotSettledBeforeItIsDead)
}

func testExpiredMessageIsNotSettledBeforeItIsDead(t *testing.T) {
	f := start(t, Config{})
	q := f.node.Connect().Queue("q")
	must(0, q.Group("g").Ensure(t.Context(), client.GroupConfig{DeadLetterExpired: true}))
	must(0, q.Group("h").Ensure(t.Context(), client.GroupConfig{}))
	id := f.pushJob("ttl=1ms")
	await.True(t, "the message to expire", func() bool { return f.state("h", id).State == "settled" })
	if got := f.state("g", id); got.State == "settled" {
		t.Errorf("got %+v", got)
	}
}

func TestMessageChangesSelectGroups(t *testing.T) { simulate(t, testMessageChangesSelectGroups) }

func testMessageChangesSelectGroups(t *testing.T) {
	f := start(t, Config{})
	for _, group := range []string{"g", "h"} {
		must(0, f.node.Connect().Queue("q").Group(group).Ensure(t.Context(), client.GroupConfig{}))
	}
	id := f.pushJob("")
	change := "POST /queues/q/messages/" + id
	if got := parse[changedCount](f.want(200, change+"/reschedule?delay=1h", "").body); got.Count != 2 {
		t.Errorf("rescheduled in %d groups", got.Count)
	}
	for _, query := range []string{"", "delay=", "delay=1s&at=2030-01-01T00:00:00Z", "at=9999-01-01T00:00:00Z"} {
		f.want(400, change+"/reschedule?"+query, "")
	}
	f.want(400, change+"/cancel?group=", "")
	f.want(404, change+"/cancel?group=other", "")
	f.key("producer", "publish:default/q").want(403, change+"/cancel", "")
	f.want(200, change+"/cancel?group=h", "")
	if g, h := f.state("g", id), f.state("h", id); g.State != "delayed" || h.State != "settled" {
		t.Errorf("after cancelling for h: %+v and %+v", g, h)
	}
	for _, missing := range []string{"g/messages/0/7", "g/messages/9/0", "other/messages/" + id} {
		f.want(404, "GET /queues/q/groups/"+missing, "")
	}
}

func TestPushForAGivenTime(t *testing.T) { simulate(t, testPushForAGivenTime) }

func testPushForAGivenTime(t *testing.T) {
	f := start(t, Config{})
	// A receive would create the group too, but its consumer may claim a message while it leaves.
	must(0, f.node.Connect().Queue("q").Group("g").Ensure(t.Context(), client.GroupConfig{}))
	due := time.Now().Add(time.Hour).Truncate(time.Second)
	at := due.In(time.FixedZone("", 2*3600)).Format(time.RFC3339)
	lines := f.want(200, push, `{"value":1,"at":"`+at+`"}`, "Content-Type", ndjsonType, "Prefer", "return=representation")
	for _, id := range []string{f.pushJob("at=" + at), parse[batchAck](lines.body).IDs[0]} {
		if got := f.state("g", id).Due; got.Sub(due).Abs() > patience {
			t.Errorf("%s is due at %v, want %v", id, got, due)
		}
	}
	if got := f.state("g", f.pushJob("at=2001-01-01T00:00:00Z")); got.State != "ready" {
		t.Errorf("with a past time: %+v", got)
	}
	for _, query := range []string{"at=", "at=2030-01-01T00:00:00", "at=9999-01-01T00:00:00Z", "delay=1s&at=" + at} {
		f.want(400, push+"?"+query, "job")
	}
	f.want(400, push, `{"value":1,"delay":"1s","at":"`+at+`"}`, "Content-Type", ndjsonType)
}

func TestBatchReturnsItsIDs(t *testing.T) { simulate(t, testBatchReturnsItsIDs) }

func testBatchReturnsItsIDs(t *testing.T) {
	f := start(t, Config{})
	for _, x := range []struct{ query, header string }{{"", "X-None"}, {"", "Idempotency-Key"}, {"sequence=1", "Idempotency-Key"}} {
		for range 2 { // with a key, the second is a duplicate
			r := f.want(200, "POST /streams/s/records?"+x.query, keyedLines(6),
				"Content-Type", ndjsonType, "Prefer", "return=representation", x.header, secret)
			keys := map[string]string{}
			for _, rec := range f.records("from=earliest") {
				keys[fmt.Sprint(rec.Shard, "/", rec.Offset)] = *rec.Key
			}
			got := ""
			for _, id := range parse[batchAck](r.body).IDs {
				got += keys[id]
			}
			if got != "k0k1k2k3k4k5" {
				t.Errorf("%+v: the ids of %s have the keys %s", x, r.body, got)
			}
		}
	}
}
