// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"testing"
	"time"
)

func TestJudge(t *testing.T) {
	// Device a is on and has acknowledged its command. Device b is off with a pending command.
	var (
		now      = time.Now()
		sessions = map[string]string{"a": "device/a/session/2"}
		session  = item{Key: sessions["a"]}
		first    = item{0, 0, "device/a/reading", `{"seq":1}`}
		second   = item{0, 1, "device/a/reading", `{"seq":2}`}
		toA      = item{0, 0, "device/a/command", `{"target":3}`}
		toB      = item{0, 1, "device/b/command", `{"target":4}`}
		fromA    = item{0, 2, "device/a/receipt", `{"command":0}`}
		fromB    = item{0, 2, "device/b/receipt", `{"command":0}`}
		acked    = responses{
			readings: []item{first, second}, commands: []item{toA, toB},
			lastReading: map[string]time.Time{"a": now},
		}
	)
	intact := func() map[string][]item {
		return map[string][]item{
			telemetry: slices.Clone(acked.readings),
			commands:  {toA, toB, fromA, fromA},
			registry:  {{Key: "broker/b1"}, {Key: "device/b/info"}, session},
		}
	}
	want := verdict{readings: 2, acknowledged: 1, pending: 1, online: 1}
	if v := judge(acked, intact(), sessions, now); v != want || v.err() != nil {
		t.Errorf("intact logs: %+v, want %+v", v, want)
	}
	if v := judge(acked, intact(), sessions, now.Add(time.Second)); v.silent != 1 || v.err() == nil {
		t.Errorf("silent device: %+v", v)
	}
	for name, tt := range map[string]struct {
		log   string
		items []item
		violations
		delays
	}{
		"lost reading":     {telemetry, []item{first}, violations{lostReadings: 1}, delays{}},
		"moved reading":    {telemetry, []item{first, {0, 2, second.Key, second.Value}}, violations{lostReadings: 1}, delays{}},
		"repeated reading": {telemetry, []item{first, second, second}, violations{misordered: 1}, delays{}},
		"forged reading":   {telemetry, []item{first, second, {Value: forgedValue}}, violations{forged: 1}, delays{}},
		"lost command":     {commands, []item{toA, fromA}, violations{lostCommands: 1}, delays{}},
		"foreign receipt":  {commands, []item{toA, toB, fromB}, violations{}, delays{unanswered: 1}},
		"missing session":  {registry, nil, violations{}, delays{wrongPresence: 1}},
		"stale session":    {registry, []item{session, {Key: "device/b/session/1"}}, violations{}, delays{wrongPresence: 1}},
	} {
		logs := intact()
		logs[tt.log] = tt.items
		if v := judge(acked, logs, sessions, now); v.violations != tt.violations || v.delays != tt.delays || v.err() == nil {
			t.Errorf("%s: %+v, want a failure with %+v %+v", name, v, tt.violations, tt.delays)
		}
	}
}
