// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"fmt"
	"testing"
)

func TestSchedules(t *testing.T) { simulate(t, testSchedules) }

func testSchedules(t *testing.T) {
	const all, nightly = " /queues/q/schedules", `{"name":"a","cron":"0 3 * * *","zone":"Asia/Tokyo","value":"/w==","encoding":"base64"}`
	f := start(t, Config{})
	f.want(200, "POST"+all, nightly)
	if s := parse[schedule](f.want(200, "POST"+all, nightly).body); s.Next.Hour() != 18 || s.Value != "/w==" {
		t.Errorf("got %+v", s)
	}
	f.want(409, "POST"+all, `{"name":"a","every":"1h"}`)
	for _, invalid := range []string{
		``, `{"every":"1h"}`, `{"name":"b"}`, `{"name":"b","every":60}`, `{"name":"b","every":"1h","timezone":"UTC"}`,
		`{"name":"b","cron":"x"}`, `{"name":"b","every":"1h"}}`, `{"name":"b","every":"1h","priority":10}`,
	} {
		f.want(400, "POST"+all, invalid)
	}
	if s := parse[schedule](f.want(200, "POST"+all+"/a/pause", "").body); !s.Paused || !s.Next.IsZero() {
		t.Errorf("paused: %+v", s)
	}
	id := parse[scheduleRun](f.want(200, "POST"+all+"/a/run", "").body).ID
	if m := f.receive("")[0]; m.ID != id || *m.Value != "/w==" {
		t.Errorf("the run is %s, and the message %+v", id, m)
	}

	f.want(200, "PUT"+all+"/b", `{"every":"1h"}`)
	f.want(200, "PUT"+all+"/b", `{"every":"100ms","value":"tick","headers":[{"key":"h","value":"x"}]}`)
	if m := f.receive("")[0]; *m.Key != "b" || *m.Value != "tick" || len(m.Headers) != 3 {
		t.Errorf("the tick is %+v", m)
	}
	worker := f.key("worker", "consume:default/q")
	first := parse[scheduleList](worker.want(200, "GET"+all+"?limit=1", "").body)
	second := parse[scheduleList](worker.want(200, "GET"+all+"?limit=1&cursor="+first.Next, "").body)
	if first.Items[0].Name != "a" || second.Items[0].Name != "b" || second.Next != "" {
		t.Errorf("the pages are %+v and %+v", first, second)
	}
	worker.want(403, "DELETE"+all+"/b", "")
	f.want(204, "DELETE"+all+"/b", "")
	f.want(404, "GET"+all+"/b", "")
}

func TestScheduleRequestsIgnoreNothing(t *testing.T) {
	simulate(t, testScheduleRequestsIgnoreNothing)
}

func testScheduleRequestsIgnoreNothing(t *testing.T) {
	const a = " /queues/q/schedules/a"
	f := start(t, Config{})
	const first = `{"name":"a","cron":"0 3 * * *","value":{"n": 1},"headers":[{"key":"x","value":"1"},{"key":"y","value":"2"}]}`
	if s := parse[schedule](f.want(200, "PUT"+a, first).body); s.Value != `{"n": 1}` {
		t.Errorf("got %+v", s)
	}
	const equal = `{"name":"a","cron":"0  3 * * *","value":{"n": 1},"headers":[{"key":"y","value":"2"},{"key":"x","value":"1"}]}`
	f.want(200, "POST /queues/q/schedules", equal)
	f.want(400, "PUT"+a, `{"name":"b","every":"1h"}`)
	f.want(400, "PUT"+a, `{"every":"1h","value":1,"encoding":"base64"}`)
	f.want(400, "PUT"+a, `{"every":"1h"}`, "If-None-Match", "*")
	f.want(400, "DELETE"+a, "", "If-Match", `"1"`)

	f.want(200, "PUT /queues/q/schedules/b", `{"every":"1h","value":null}`)
	run := func(path, key string) string {
		return parse[scheduleRun](f.want(200, "POST"+path+"/run", "", "Idempotency-Key", key).body).ID
	}
	id := run(a, "k")
	if again, other, ofB := run(a, "k"), run(a, "l"), run(" /queues/q/schedules/b", "k"); again != id || other == id || ofB == id {
		t.Errorf("the run is %s, its repeat %s, and the others %s and %s", id, again, other, ofB)
	}
}

func TestDeclarationsTellZeroFromOmitted(t *testing.T) {
	simulate(t, testDeclarationsTellZeroFromOmitted)
}

func testDeclarationsTellZeroFromOmitted(t *testing.T) {
	const schedules, groups = "POST /queues/q/schedules", "POST /queues/q/groups"
	f := start(t, Config{})
	f.want(200, schedules, `{"name":"a","every":"1h","ttl":"1m","priority":1}`)
	f.want(200, schedules, `{"name":"a","every":"1h"}`)
	f.want(409, schedules, `{"name":"a","every":"1h","ttl":"0s"}`)
	f.want(409, schedules, `{"name":"a","every":"1h","priority":0}`)
	f.want(201, groups, `{"name":"a","settings":{"order":"key","fair_keys":true,"dead_letter_expired":true}}`)
	f.want(201, groups, `{"name":"a"}`)
	for _, off := range []string{`"order":"none"`, `"fair_keys":false`, `"dead_letter_expired":false`} {
		f.want(409, groups, `{"name":"a","settings":{`+off+`}}`)
	}
}

func TestListOfAllSchedulesContinuesWithinAQueue(t *testing.T) {
	simulate(t, testListOfAllSchedulesContinuesWithinAQueue)
}

func testListOfAllSchedulesContinuesWithinAQueue(t *testing.T) {
	f := start(t, Config{})
	for _, name := range []string{"a", "b", "c"} {
		f.want(200, "PUT /queues/q/schedules/"+name, `{"every":"1h"}`)
	}
	first := parse[scheduleList](f.want(200, "GET /schedules?limit=2", "").body)
	second := parse[scheduleList](f.want(200, "GET /schedules?limit=2&cursor="+first.Next, "").body)
	if len(first.Items) != 2 || len(second.Items) != 1 || second.Items[0].Name != "c" || second.Next != "" {
		t.Errorf("the pages are %+v and %+v", first, second)
	}
	f.want(400, "GET /schedules?cursor=q/", "")
}

func TestScheduleHasAWarningOnlyOnRequest(t *testing.T) {
	simulate(t, testScheduleHasAWarningOnlyOnRequest)
}

func testScheduleHasAWarningOnlyOnRequest(t *testing.T) {
	f := start(t, Config{})
	for i := range 20 { // more than the first page
		group := fmt.Sprintf(`{"name":"g%02d","settings":{"filter":{"keys":["s%02[1]d"]}}}`, i)
		f.want(201, "POST /queues/q/groups", group, "Content-Type", jsonType)
	}
	for _, name := range []string{"s00", "s19", "stray"} {
		f.want(200, "PUT /queues/q/schedules/"+name, `{"every":"1h"}`)
	}
	for query, wanted := range map[string]bool{"": false, "?warnings=true": true} {
		all := []schedule{parse[schedule](f.want(200, "GET /queues/q/schedules/stray"+query, "").body)}
		for _, route := range []string{"GET /queues/q/schedules", "GET /schedules"} {
			all = append(all, parse[scheduleList](f.want(200, route+query, "").body).Items...)
		}
		for _, s := range all {
			if (s.Warning != "") != (wanted && s.Name == "stray") || len(all) != 7 {
				t.Errorf("with the query %q, %s has the warning %q, among %d", query, s.Name, s.Warning, len(all))
			}
		}
	}
}

func TestPublisherOnlyDeclaresAndRunsASchedule(t *testing.T) {
	simulate(t, testPublisherOnlyDeclaresAndRunsASchedule)
}

func testPublisherOnlyDeclaresAndRunsASchedule(t *testing.T) {
	const path, hourly = " /queues/q/schedules/a", `{"every":"1h"}`
	f := start(t, Config{})
	publisher := f.key("publisher", "publish:default/q")
	publisher.want(403, "PUT"+path, hourly)
	f.want(200, "PUT"+path, hourly)
	publisher.want(200, "PUT"+path, hourly)
	publisher.want(200, "POST"+path+"/run", "")
	publisher.want(403, "DELETE"+path, "")
}

func TestRepeatedScheduleCommandWithholdsALaterValue(t *testing.T) {
	simulate(t, testRepeatedScheduleCommandWithholdsALaterValue)
}

func testRepeatedScheduleCommandWithholdsALaterValue(t *testing.T) {
	const set = "PUT /queues/q/schedules/a"
	f := start(t, Config{})
	publisher := f.key("publisher", "publish,manage:default/q")
	for _, want := range []string{"mine", ""} {
		s := parse[schedule](publisher.want(200, set, `{"every":"1h","value":"mine"}`, "Idempotency-Key", "k").body)
		if s.Value != want || s.Withheld != (want == "") {
			t.Errorf("got %+v, want the value %q", s, want)
		}
		f.want(200, set, `{"every":"1h","value":"secret"}`)
	}
}
