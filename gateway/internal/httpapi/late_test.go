// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/wire/control"
)

func (r reply) problem() control.ProblemDocument { return parse[control.ProblemDocument](r.body) }

// restarted restarts the node, and returns a caller for it.
func (f *fixture) restarted() caller {
	f.node.Restart()
	return f.callerAt(f.node.HTTP())
}

func TestRefusedWriteCannotSucceedLater(t *testing.T) {
	simulate(t, testRefusedWriteCannotSucceedLater)
}

func testRefusedWriteCannotSucceedLater(t *testing.T) {
	f := start(t, Config{})
	f.want(204, "PUT /caches/c/keys/lock", "holder")
	writes := []struct {
		request, doubt, condition string
		status                    int
	}{
		{"PUT /caches/c/keys/lock?sequence=1", "&doubt=1s", "If-None-Match", 412},
		{"PUT /caches/c/keys/lock?sequence=2", "", "If-None-Match", 412}, // a proxy sends one attempt twice
		{"PUT /caches/c/keys/later?sequence=3", "&doubt=1s", "If-Match", 412},
		{"POST /caches/c/increment?key=lock&sequence=4", "&doubt=1s", "X-None", 409},
		{"POST /caches/c/touch?key=later&ttl=1h&sequence=5", "&doubt=1s", "X-None", 404},
		{"PUT /caches/c/keys/later?sequence=6", "", "If-Match", 412},
		{"POST /caches/c/increment?key=lock&sequence=7", "", "X-None", 409},
		{"POST /caches/c/touch?key=later&ttl=1h&sequence=8", "", "X-None", 404},
		{"PUT /caches/c/keys/lock?sequence=9&dedup_key=job", "", "If-None-Match", 412},
	}
	for _, w := range writes {
		if r := f.want(w.status, w.request+w.doubt, "", "Idempotency-Key", secret, w.condition, "*", sentHeader, sentNow()); !r.problem().Fenced {
			t.Errorf("%s is not fenced: %s", w.request, r.body)
		}
	}
	f.want(204, "DELETE /caches/c/keys/lock", "")
	f.want(204, "PUT /caches/c/keys/later", "v")
	c := f.restarted()
	for _, w := range writes {
		if r := c.try(w.request, "", "Idempotency-Key", secret, w.condition, "*", sentHeader, sentNow()); !strings.Contains(r.body, "out_of_order") {
			t.Errorf("the late %s: %d %s", w.request, r.status, r.body)
		}
	}
	c.want(404, "GET /caches/c/keys/lock", "")
	// A caller that has missed the refusal tries again.
	for _, i := range []int{0, 2, 4} {
		c.want(204, writes[i].request+"&doubt=2s", "", "Idempotency-Key", secret, writes[i].condition, "*")
	}
}

// The gateway tries several versions for such a condition, so it must fence only when it has given up.
func TestConditionWithSeveralVersionsFencesOnlyItsFailure(t *testing.T) {
	simulate(t, testConditionWithSeveralVersionsFencesOnlyItsFailure)
}

func testConditionWithSeveralVersionsFencesOnlyItsFailure(t *testing.T) {
	f := start(t, Config{})
	const put = "PUT /caches/c/keys/k"
	first := f.want(204, put, "1").header.Get("ETag")
	unless := func(status int, sequence string) reply {
		return f.want(status, put+"?sequence="+sequence, "mine", "Idempotency-Key", secret, "If-None-Match", first, sentHeader, sentNow())
	}
	unless(412, "1")
	f.want(204, put, "2")
	if r := f.try(put+"?sequence=1", "copy", "Idempotency-Key", secret, "If-None-Match", first, sentHeader, sentNow()); r.status == 204 {
		t.Error("the copy of a refused write is stored")
	}
	unless(204, "2")
}

func TestNumberedWriteKeepsItsCallersKey(t *testing.T) {
	simulate(t, testNumberedWriteKeepsItsCallersKey)
}

func testNumberedWriteKeepsItsCallersKey(t *testing.T) {
	f := start(t, Config{})
	const lock = "PUT /caches/c/keys/lock"
	numbered := func(status, sequence int) reply {
		request := fmt.Sprint(lock, "?dedup_key=job&sequence=", sequence)
		return f.want(status, request, "job", "Idempotency-Key", secret, "If-None-Match", "*", sentHeader, sentNow())
	}
	f.want(204, lock, "holder")
	numbered(412, 1)
	f.want(204, "DELETE /caches/c/keys/lock", "")
	taken := numbered(204, 2).header.Get("ETag") // a refusal does not use up the key
	repeats := []reply{numbered(204, 3), f.want(204, lock, "job", "Idempotency-Key", "job", "If-None-Match", "*")}
	for _, r := range repeats {
		if got := r.header.Get("ETag"); got != taken {
			t.Errorf("a repeat has the ETag %s, want %s", got, taken)
		}
	}
	f.want(400, lock+"?dedup_key=job", "job")
}

func TestLateDeletionSparesACursorThatWasCreatedAgain(t *testing.T) {
	simulate(t, testLateDeletionSparesACursorThatWasCreatedAgain)
}

func testLateDeletionSparesACursorThatWasCreatedAgain(t *testing.T) {
	f := start(t, Config{})
	const remove = "DELETE /logs/s/cursors/d"
	repeat := func(c caller) {
		c.want(404, remove, "", "Idempotency-Key", "early")
		c.want(204, remove, "", "Idempotency-Key", "first")
	}
	f.want(404, remove, "", "Idempotency-Key", "early")
	f.page("durable=d")
	repeat(f.caller)
	tail := f.tail("/streams/s/records?durable=d&exclusive=true")
	repeat(f.caller)
	f.want(200, post, "v")
	tail.want("message")
	tail.Close()
	c := f.restarted()
	repeat(c)
	c.want(204, remove, "")
}

func sentNow() string { return fmt.Sprint(time.Now().UnixMilli()) }

func TestUndatedCallerPollsALockWithOneSequence(t *testing.T) {
	simulate(t, testUndatedCallerPollsALockWithOneSequence)
}

func testUndatedCallerPollsALockWithOneSequence(t *testing.T) {
	f := start(t, Config{})
	const lock = "PUT /caches/c/keys/lock"
	f.want(204, lock, "holder")
	f.want(412, lock+"?sequence=1", "next", "Idempotency-Key", secret, "If-None-Match", "*")
	f.want(204, "DELETE /caches/c/keys/lock", "")
	f.want(204, lock+"?sequence=1", "next", "Idempotency-Key", secret, "If-None-Match", "*")
}

func TestFullLogFencesARetry(t *testing.T) { simulate(t, testFullLogFencesARetry) }

func testFullLogFencesARetry(t *testing.T) {
	f := start(t, Config{})
	sequence := 0
	var r reply
	retry := func() bool {
		sequence++
		r = f.try(fmt.Sprint(push, "?doubt=1s&sequence=", sequence), "v", "Idempotency-Key", secret)
		return r.status == http.StatusOK
	}
	f.operator().want(200, "PUT /logs/q/quota", `{"stored_bytes":1}`, "Content-Type", jsonType)
	eventually(t, "the quota to apply", func() bool { return !retry() })
	refused := sequence
	if p := r.problem(); p.Code != "storage_full" || !p.Fenced {
		t.Errorf("the refusal: %s", r.body)
	}
	f.operator().want(200, "PUT /logs/q/quota", `{}`, "Content-Type", jsonType)
	f.want(200, push, "waits for the quota")
	if r := f.try(fmt.Sprint(push, "?sequence=", refused), "v", "Idempotency-Key", secret); r.status == http.StatusOK {
		t.Errorf("the late push is stored: %s", r.body)
	}
}

func TestRepeatedCommandReturnsItsFirstResult(t *testing.T) {
	simulate(t, testRepeatedCommandReturnsItsFirstResult)
}

func testRepeatedCommandReturnsItsFirstResult(t *testing.T) {
	f := start(t, Config{})
	const group, schedules = "/queues/q/groups/g", "/queues/q/schedules"
	var repeats []func(caller)
	command := func(status int, request, body string) {
		headers := []string{"Idempotency-Key", fmt.Sprint(len(repeats)), "Content-Type", jsonType}
		first := f.want(status, request, body, headers...)
		repeats = append(repeats, func(c caller) {
			if r := c.want(status, request, body, headers...); strings.Contains(first.body, `"count"`) && r.body != first.body {
				t.Errorf("%s returned %s, and then %s", request, first.body, r.body)
			}
		})
	}
	command(404, "DELETE "+group, "")
	f.want(201, "POST /queues/q/groups", `{"name":"g"}`, "Content-Type", jsonType)
	command(204, "DELETE "+group, "")
	f.want(201, "POST /queues/q/groups", `{"name":"g"}`, "Content-Type", jsonType)
	command(200, "POST /queues/q/messages/"+f.pushJob("")+"/cancel", "")
	command(204, "POST "+group+"/pause", "")
	f.want(204, "POST "+group+"/resume", "")

	dead := f.pushJob("")
	f.want(204, f.receive("wait=30s")[0].do("reject"), "")
	command(200, "POST "+group+"/dead-letters/redrive", `{"all":true}`)
	command(200, "POST "+group+"/dead-letters/discard", `{"all":true}`)
	f.want(204, f.receive("wait=30s")[0].do("reject"), "")

	held := f.pushJob("")
	command(200, "POST /queues/q/messages/"+held+"/reschedule?delay=0s", "")
	m := f.receive("wait=30s")[0]
	command(409, "POST /queues/q/messages/"+held+"/cancel", "")
	f.want(204, m.do("nack?delay=1h"), "")

	command(404, "DELETE "+schedules+"/kept", "")
	command(200, "PUT "+schedules+"/kept", `{"every":"1h"}`)
	command(200, "PUT "+schedules+"/kept", `{"every":"1h"}`) // it changes nothing
	command(200, "POST "+schedules+"/kept/pause", "")
	command(204, "DELETE "+schedules+"/kept", "")
	f.want(200, "PUT "+schedules+"/kept", `{"every":"2h"}`)
	command(200, "POST "+schedules, `{"name":"gone","every":"1h"}`)
	command(204, "DELETE "+schedules+"/gone", "")

	check := func(c caller) {
		for _, repeat := range slices.Backward(repeats) {
			repeat(c)
		}
		if got := parse[groupDepth](c.want(200, "GET "+group+"/depth", "").body); got != (groupDepth{Delayed: 1, Dead: 1, Exact: true}) {
			t.Errorf("%s should be dead and %s delayed: %+v", dead, held, got)
		}
		list := parse[scheduleList](c.want(200, "GET "+schedules, "").body).Items
		if len(list) != 1 || list[0].Paused || list[0].Every != control.Duration(2*time.Hour) {
			t.Errorf("the schedules: %+v", list)
		}
	}
	check(f.caller)
	check(f.restarted())
}

func TestExpiredRequestIsRefused(t *testing.T) { simulate(t, testExpiredRequestIsRefused) }

func testExpiredRequestIsRefused(t *testing.T) {
	f := start(t, Config{})
	var now string
	for _, age := range []time.Duration{125 * time.Second, -time.Hour} {
		for _, request := range []string{"POST /streams/s/records", "DELETE /streams/s"} {
			r := f.want(408, request, "", "Margay-Sent", fmt.Sprint(time.Now().Add(-age).UnixMilli()))
			if !strings.Contains(r.body, `"class":"refused"`) {
				t.Errorf("%s: %s", request, r.body)
			}
			now = r.header.Get("Margay-Time")
		}
	}
	f.want(400, "POST /streams/s/records", "", "Margay-Sent", "1.5")
	f.want(200, "POST /streams/s/records", "", "Margay-Sent", now)
	if got := f.records("from=earliest"); len(got) != 1 {
		t.Errorf("%d records are stored, want 1", len(got))
	}
}

func TestGatewayListsItsFeatures(t *testing.T) { simulate(t, testGatewayListsItsFeatures) }

func testGatewayListsItsFeatures(t *testing.T) {
	f := start(t, Config{})
	anonymous := f.as("")
	anonymous.base = f.node.HTTP()
	listed := parse[map[string][]string](anonymous.want(200, "GET /v1/features", "").body)["features"]
	if !slices.Contains(listed, "fences") {
		t.Errorf("the list is %q", listed)
	}
}
