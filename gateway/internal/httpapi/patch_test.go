// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"sync"
	"testing"

	"margay.dev/wire/control"
)

const (
	patchGroupG    = "PATCH /queues/q/groups/g/settings"
	patchScheduleA = "PATCH /queues/q/schedules/a"
)

type object = map[string]any

func (c caller) groupSettings() object {
	return parse[object](c.want(200, "GET /queues/q/groups/g", "").body)["settings"].(object)
}

func (c caller) scheduleSettings() object {
	s := parse[schedule](c.want(200, "GET /queues/q/schedules/a", "").body)
	if s.Encoding == "text" {
		s.Encoding = "" // as in a request
	}
	return parse[object](string(must(json.Marshal(s.ScheduleSettings))))
}

func TestGroupPatchChangesOnlyTheNamedSetting(t *testing.T) {
	simulate(t, testGroupPatchChangesOnlyTheNamedSetting)
}

func testGroupPatchChangesOnlyTheNamedSetting(t *testing.T) {
	f := start(t, Config{})
	f.want(201, "POST "+groups, `{"name":"g"}`, "Content-Type", jsonType)
	defaults := f.groupSettings()
	changes := parse[object](`{"ack_wait":"2m","max_attempts":0,"backoff":["3s"],"order":"key","fair_keys":true,"priority_age":"5m",
		"dead_letter_expired":true,"max_dead_letters":7,"filter":{"keys":["k"]},"delete_after":"1h",
		"throttle":{"max_running":4,"key_rate":"5/1s"}}`)
	if n := reflect.TypeFor[control.GroupSettings]().NumField(); len(changes) != n {
		t.Fatalf("a group has %d settings: add the new ones to this test", n)
	}
	want := maps.Clone(defaults)
	patch := func(name string, value any) {
		f.want(204, patchGroupG, string(must(json.Marshal(object{name: value}))))
		if got := f.groupSettings(); !reflect.DeepEqual(got, want) {
			t.Fatalf("after setting %s to %v: got %v, want %v", name, value, got, want)
		}
	}
	for name, value := range changes {
		want[name] = value
		patch(name, value)
	}
	for name := range changes {
		delete(want, name)
		if value, ok := defaults[name]; ok {
			want[name] = value
		}
		patch(name, nil)
	}
}

func TestSchedulePatchChangesOnlyTheNamedSettings(t *testing.T) {
	simulate(t, testSchedulePatchChangesOnlyTheNamedSettings)
}

func testSchedulePatchChangesOnlyTheNamedSettings(t *testing.T) {
	f := start(t, Config{})
	f.want(200, "PUT /queues/q/schedules/a", `{"every":"1h","value":"v"}`)
	const rest = `"headers":[{"key":"h","value":"x","encoding":"text"}],"ttl":"1m","priority":3`
	for _, step := range []struct{ patch, want string }{
		{`{}`, `{"every":"1h","value":"v"}`},
		{`{` + rest + `}`, `{"every":"1h","value":"v",` + rest + `}`},
		{`{"cron":"0 3 * * *"}`, `{"cron":"0 3 * * *","value":"v",` + rest + `}`},
		{`{"zone":"Asia/Tokyo"}`, `{"cron":"0 3 * * *","zone":"Asia/Tokyo","value":"v",` + rest + `}`},
		{`{"name":"a","cron":"0 4 * * *"}`, `{"cron":"0 4 * * *","zone":"Asia/Tokyo","value":"v",` + rest + `}`},
		{`{"every":"2h"}`, `{"every":"2h","value":"v",` + rest + `}`},
		{`{"value":"/w==","encoding":"base64"}`, `{"every":"2h","value":"/w==","encoding":"base64",` + rest + `}`},
		{`{"value":null,"headers":null,"ttl":null,"priority":0}`, `{"every":"2h","value":""}`},
	} {
		f.want(200, patchScheduleA, step.patch)
		if got := f.scheduleSettings(); !reflect.DeepEqual(got, parse[object](step.want)) {
			t.Fatalf("after %s: got %v, want %s", step.patch, got, step.want)
		}
	}
}

func TestConcurrentPatchesKeepEachOther(t *testing.T) {
	simulate(t, testConcurrentPatchesKeepEachOther)
}

func testConcurrentPatchesKeepEachOther(t *testing.T) {
	f := start(t, Config{})
	f.want(201, "POST "+groups, `{"name":"g"}`, "Content-Type", jsonType)
	f.want(200, "PUT /queues/q/schedules/a", `{"every":"1h"}`)
	for _, c := range []struct {
		request  string
		settings string // every %d is the round
		read     func() object
	}{
		{patchGroupG, `{"ack_wait":"%[1]dm","max_attempts":%[1]d,"max_dead_letters":%[1]d}`, f.groupSettings},
		{patchScheduleA, `{"every":"%[1]dh","priority":%[1]d,"value":"%[1]d"}`, f.scheduleSettings},
	} {
		for round := 2; round <= 9; round++ {
			want := parse[object](fmt.Sprintf(c.settings, round))
			var patches sync.WaitGroup
			for name, value := range want {
				patches.Go(func() {
					if r := f.try(c.request, string(must(json.Marshal(object{name: value})))); r.status >= 300 {
						t.Errorf("%s of %s: %+v", c.request, name, r)
					}
				})
			}
			patches.Wait()
			got := c.read()
			for name, value := range want {
				if got[name] != value {
					t.Errorf("%s: %s is %v, want %v", c.request, name, got[name], value)
				}
			}
		}
	}
}

func TestRepeatedPatchUndoesNoLaterChange(t *testing.T) {
	simulate(t, testRepeatedPatchUndoesNoLaterChange)
}

func testRepeatedPatchUndoesNoLaterChange(t *testing.T) {
	f := start(t, Config{})
	f.want(201, "POST "+groups, `{"name":"g"}`, "Content-Type", jsonType)
	f.want(200, "PUT /queues/q/schedules/a", `{"every":"1h"}`)
	for _, key := range []string{"first", "second", "first"} {
		n := len(key)
		f.want(204, patchGroupG, fmt.Sprintf(`{"max_attempts":%d}`, n), "Idempotency-Key", key)
		f.want(200, patchScheduleA, fmt.Sprintf(`{"priority":%d}`, n), "Idempotency-Key", key)
	}
	want := float64(len("second"))
	if group, schedule := f.groupSettings(), f.scheduleSettings(); group["max_attempts"] != want || schedule["priority"] != want {
		t.Errorf("got %v and %v, want %v in both", group, schedule, want)
	}
}

func TestRefusedPatchChangesNothing(t *testing.T) { simulate(t, testRefusedPatchChangesNothing) }

func testRefusedPatchChangesNothing(t *testing.T) {
	f := start(t, Config{})
	f.want(404, patchGroupG, `{}`)
	f.want(404, patchScheduleA, `{"every":"1h"}`)
	f.want(201, "POST "+groups, `{"name":"g"}`, "Content-Type", jsonType)
	f.want(200, "PUT /queues/q/schedules/a", `{"every":"1h","value":"v"}`)
	group, schedule := f.groupSettings(), f.scheduleSettings()
	for _, request := range []string{patchGroupG, patchScheduleA} {
		for _, invalid := range []string{``, `null`, `[]`, `{}{}`, `{"unknown":1}`} {
			f.want(400, request, invalid)
		}
		f.want(400, request, `{}`, "If-Match", `"1"`)
		f.want(413, request, `{}`+strings.Repeat(" ", 1<<20))
	}
	for _, invalid := range []string{
		`{"ACK_WAIT":"1m"}`, `{"ack_wait":60}`, `{"ack_wait":"1ms"}`, `{"max_attempts":-1}`, `{"order":"value"}`,
		`{"delete_after":"-1ns"}`, `{"filter":{"key":["k"]}}`,
	} {
		f.want(400, patchGroupG, invalid)
	}
	for _, invalid := range []string{
		`{"TTL":"1m"}`, `{"name":"b"}`, `{"every":null}`, `{"cron":"@daily","every":"1h"}`, `{"zone":"Asia/Tokyo"}`, `{"encoding":"base64"}`,
	} {
		f.want(400, patchScheduleA, invalid)
	}
	publisher, worker := f.key("publisher", "publish:default/q"), f.key("worker", "consume:default/q")
	publisher.want(403, patchGroupG, `{"ack_wait":"1m"}`)
	publisher.want(403, patchScheduleA, `{"every":"2h"}`) // it may not read the value
	worker.want(403, patchScheduleA, `{"every":"2h"}`)
	if !reflect.DeepEqual(f.groupSettings(), group) || !reflect.DeepEqual(f.scheduleSettings(), schedule) {
		t.Errorf("got %v and %v, want %v and %v", f.groupSettings(), f.scheduleSettings(), group, schedule)
	}
	worker.want(204, patchGroupG, `{"ack_wait":"1m"}`)
	f.key("manager", "manage:default/q").want(204, patchGroupG, `{"ack_wait":"2m"}`)
}

func TestGroupPatchSharesItsPathWithTheControlPlane(t *testing.T) {
	simulate(t, testGroupPatchSharesItsPathWithTheControlPlane)
}

func testGroupPatchSharesItsPathWithTheControlPlane(t *testing.T) {
	f := start(t, Config{})
	f.want(201, "POST /logs/s/groups", `{"name":"g"}`, "Content-Type", jsonType) // the console edits a stream's groups too
	f.want(204, "PUT /queues/s/groups/g/settings", `{"max_attempts":3}`, "Content-Type", jsonType)
	f.want(204, "PATCH /queues/s/groups/g/settings", `{"fair_keys":true}`)
	if s := parse[control.GroupDocument](f.want(200, "GET /logs/s/groups/g", "").body).Settings; *s.MaxAttempts != 3 || !s.FairKeys {
		t.Errorf("got %+v", s)
	}
	f.base = f.node.HTTP()
	paths := parse[struct{ Paths map[string]object }](f.want(200, "GET /openapi.json", "").body).Paths
	methods := paths["/v1/tenants/{tenant}/namespaces/{namespace}/queues/{name}/groups/{group}/settings"]
	if methods["put"] == nil || methods["patch"] == nil {
		t.Errorf("the OpenAPI document has %v", methods)
	}
}
