// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"strings"
	"testing"

	"margay.dev/wire/control"
)

func TestThrottleOverREST(t *testing.T) { simulate(t, testThrottleOverREST) }

func testThrottleOverREST(t *testing.T) {
	const settings = " /queues/q/groups/g/settings"
	f := start(t, Config{})
	op := f.operator()
	stored := func(want string) {
		t.Helper()
		if got := parse[control.GroupDocument](op.want(200, "GET /queues/q/groups/g", "").body).Settings.Throttle.String(); got != want {
			t.Errorf("the throttle is %s, want %s", got, want)
		}
	}
	op.want(201, "POST /queues/q/groups", `{"name":"g","settings":{"throttle":{"max_running":4,"key_rate":"2/s"}}}`, "Content-Type", jsonType)
	for _, method := range []string{"PUT", "PATCH"} {
		op.want(204, method+settings, `{"throttle":{"rate":"100/m"}}`, "Content-Type", jsonType)
		op.want(204, method+settings, `{"ack_wait":"1m"}`, "Content-Type", jsonType)
		for bad, names := range map[string]string{
			`{"max_running":-1}`: "max_running", `{"key_rate":"fast"}`: "key_rate", `{"rate":20}`: "rate", `{"key_burst":2}`: "key_burst",
			`{"concurrency":2}`: "concurrency", `{"rate":"1/d"}`: "at least 1 an hour", `[]`: "throttle",
		} {
			r := op.try(method+settings, `{"throttle":`+bad+`}`, "Content-Type", jsonType)
			if (r.status != 400 && r.status != 422) || !strings.Contains(r.body, names) {
				t.Errorf("%s %s: got %d %s, want a refusal with %q", method, bad, r.status, r.body, names)
			}
		}
		stored("rate 100/1m")
		op.want(204, method+settings, `{"throttle":{}}`, "Content-Type", jsonType)
		stored("none")
	}
	op.want(204, "PATCH"+settings, `{"throttle":{"max_running":2}}`, "Content-Type", jsonType)
	op.want(204, "PATCH"+settings, `{"throttle":null}`, "Content-Type", jsonType)
	stored("none")
}

func TestReceivesShareAThrottle(t *testing.T) { simulate(t, testReceivesShareAThrottle) }

func testReceivesShareAThrottle(t *testing.T) {
	f := start(t, Config{})
	receive := func(query string) messageList {
		return parse[messageList](f.want(200, "POST /queues/q/groups/g/receive?wait=1s&"+query, "").body)
	}
	for range 10 {
		f.want(200, push+"?key=k", "v")
	}
	first := receive("max=1")
	f.operator().want(204, "PATCH /queues/q/groups/g/settings", `{"throttle":{"max_running":6}}`, "Content-Type", jsonType) // 3 in the key's shard
	second, third := receive("max=10"), receive("max=10")
	if first.HasThrottle || !second.HasThrottle || len(second.Items) != 2 || len(third.Items) != 0 {
		t.Fatalf("got %+v, then %+v and %+v; want 2 more messages in all, which are marked", first, second, third)
	}
	f.want(204, first.Items[0].do("ack"), "")
	if next := receive("max=10"); len(next.Items) != 1 {
		t.Errorf("an ack has freed %d slots", len(next.Items))
	}
}
