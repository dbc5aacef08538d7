// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

func TestThrottleFlags(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create q --shards 2", "group create q g")
	h.wantOutput("group update q g --max-running 1", 4, "max_running of 1 is divided among the log's 2 shards")
	h.wantOutput("group update q g --key-rate 20", 2, "--key-rate")
	h.wantOutput("group update q g --rate 1/2h", 4, "rate of 1 in 2h0m0s must be at least 1 an hour")
	h.wantOutput("group update q g --burst 5", 4, "burst of 5 needs a rate")
	h.wantOutput("group update q g --no-throttle --rate 1/s", 2, "--no-throttle cannot be combined with --rate")
	h.wantQuiet("group update q g --no-throttle")

	h.wantOutput("group update q g --rate 100/m --burst 5", 0, "throttle rate 100/1m, burst 5")
	h.wantOutput("group update q g --max-running 4", 0, "throttle max_running 4, rate 100/1m, burst 5")
	h.wantOutput("group update q g --ack-wait 1m -o json", 0, `"throttle":{"max_running":4,"rate":"100/1m","burst":5}`)
	h.wantOutput("group update q g --rate 0 --key-rate 2/s -o json", 0, `"throttle":{"max_running":4,"key_rate":"2/1s"}`)
	h.wantOutput("group create q g --max-running 4", 0, "throttled to max_running 4, key_rate 2/1s")
	h.wantOutput("group create q g --max-running 6", 4, "the throttle is max_running 4, key_rate 2/1s, asked for max_running 6")
	h.wantOutput("group list q", 0, "max_running 4, key_rate 2/1s")
	if got := h.ok("group", "update", "q", "g", "--no-throttle", "-o", "json"); strings.Contains(got, "throttle") {
		t.Errorf("after the removal: %s", got)
	}
}

func TestThrottleInAManifest(t *testing.T) {
	t.Parallel()
	h := servedHome(t)
	apply := func(throttle string, succeeds bool, want string) {
		t.Helper()
		manifest := "tenants: [{name: default, namespaces: [{name: default, queues: [{name: q, shards: 2, groups: [{name: g, throttle: " +
			throttle + "}]}]}]}]"
		if got := h.run(manifest, "apply", "-f", "-"); (got.code == 0) != succeeds || !strings.Contains(got.out+got.err, want) {
			t.Errorf("apply %s: %+v, want %q", throttle, got, want)
		}
	}
	apply("{max_running: 1}", false, "max_running of 1 is divided among 2 shards")
	apply("{key_rate: 20}", false, `line 1: key_rate: rate "20"`)
	apply("{rate: {count: 20}}", false, "rate: want a single value")
	apply("{key_burst: 2}", false, "key_burst of 2 needs a key_rate")
	apply("{max_run: 2}", false, `unknown field "max_run"`)
	if got := h.run("", "queue", "info", "q"); got.code == 0 {
		t.Errorf("a refused manifest has created its queue: %+v", got)
	}

	apply("{max_running: 2, rate: 20 per second}", true, `throttle: none -> {"max_running":2,"rate":"20/1s"}`)
	apply("{max_running: 2, rate: 20/s}", true, "no changes")
	exported := h.ok("export")
	apply("{key_rate: 1/m}", false, "would lose its throttle.max_running, throttle.rate")
	apply("{key_rate: 1/m, max_running: 0, rate: 0}", true, `-> {"key_rate":"1/1m"}`)
	apply("null", false, "would lose its throttle")
	apply("{}", true, `throttle: {"key_rate":"1/1m"} -> none`)
	apply("{}", true, "no changes")
	if got := h.run(exported, "apply", "-f", "-"); got.code != 0 {
		t.Errorf("apply the export: %+v", got)
	}
	h.wantOutput("group info q g", 0, "throttle max_running 2, rate 20/1s")
}
