// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
)

// startWithJobs returns a gateway whose group g has n messages in one shard, and an ack wait of 8 s.
func startWithJobs(t *testing.T, maxAttempts, n int) *fixture {
	f := start(t, Config{})
	settings := client.GroupConfig{AckWait: 8 * time.Second, MaxAttempts: maxAttempts, Backoff: []time.Duration{time.Hour}}
	must(0, f.node.Connect().Queue("q").Group("g").Ensure(t.Context(), settings))
	f.want(200, push+"?shard_key=a", numbered(0, n), "Content-Type", ndjsonType)
	return f
}

// awaitLeases waits until the claims of all receives have ended.
func (f *fixture) awaitLeases() {
	eventually(f.t, "the leases to end", func() bool { return len(f.gateway.readers) == 0 })
}

// wantAttempts checks the failed attempts of each message in group g.
func (c caller) wantAttempts(messages []message, want ...int) {
	c.t.Helper()
	var got []int
	for _, m := range messages {
		got = append(got, c.state("g", m.ID).Attempts)
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("failed attempts: got %v, want %v", got, want)
	}
}

func TestCrashCostsOnlyTheStartedMessages(t *testing.T) {
	simulate(t, testCrashCostsOnlyTheStartedMessages)
}

func testCrashCostsOnlyTheStartedMessages(t *testing.T) {
	f := startWithJobs(t, 3, 5)
	got := f.receive("max=5&start_window=2")
	for i, m := range got {
		if m.Prefetched != (i >= 2) || m.OnDemand {
			t.Errorf("message %d: %+v", i, m)
		}
	}
	const body = `{"items":[{"receipt":%q,"action":"ack"},{"receipt":%q,"action":"extend"}]}`
	f.want(200, "POST /queues/q/groups/g/settle", fmt.Sprintf(body, got[0].Receipt, got[2].Receipt))
	f.awaitLeases()
	f.wantAttempts(got[1:], 1, 1, 0, 0)

	again := f.receive("max=5&start_window=5")
	if len(again) != 4 {
		t.Fatalf("received %d messages", len(again))
	}
	for _, m := range again {
		if failed := m.Attempt == 2; m.OnDemand != failed || (failed && !m.Prefetched) {
			t.Errorf("after the crash: %+v", m)
		}
	}
}

func TestStartWindowSparesTheFirstOfTwoAttempts(t *testing.T) {
	for _, query := range []string{"max=3&start_window=3", "max=3&start_window=3&strict_starts=true"} {
		simulate(t, func(t *testing.T) {
			f := startWithJobs(t, 2, 3)
			got := f.receive(query)
			f.awaitLeases()
			f.wantAttempts(got, 0, 0, 0)
		})
	}
}

func countStarted(messages []message) int {
	return len(slices.DeleteFunc(slices.Clone(messages), func(m message) bool { return m.Prefetched }))
}

func TestStartWindowCoversAllShards(t *testing.T) { simulate(t, testStartWindowCoversAllShards) }

func testStartWindowCoversAllShards(t *testing.T) {
	f := start(t, Config{})
	must(0, f.node.Connect().Queue("q").Group("g").Ensure(t.Context(), client.GroupConfig{}))
	for i := range 20 {
		f.want(200, fmt.Sprintf("%s?shard_key=%d", push, i), "job")
	}
	got := f.receive("max=20&start_window=3")
	if len(got) != 20 || countStarted(got) != 3 {
		t.Errorf("%d of %d messages are started, want 3 of 20", countStarted(got), len(got))
	}
}

func TestLastAttemptIsUsedOnlyOnDemand(t *testing.T) { simulate(t, testLastAttemptIsUsedOnlyOnDemand) }

func testLastAttemptIsUsedOnlyOnDemand(t *testing.T) {
	f := startWithJobs(t, 1, 5)
	got := f.receive("max=5&start_window=5")
	f.want(200, got[0].do("extend"), "")
	f.want(200, "POST /queues/q/messages/"+got[4].ID+"/cancel", "")
	f.want(409, got[4].do("extend"), "")
	f.awaitLeases()
	f.wantAttempts(got[:4], 1, 0, 0, 0)
}

func TestWorkerWithoutAWindowStartsNoMessageTwice(t *testing.T) {
	simulate(t, testWorkerWithoutAWindowStartsNoMessageTwice)
}

func testWorkerWithoutAWindowStartsNoMessageTwice(t *testing.T) {
	f := startWithJobs(t, 1, 100)
	got := f.receive("max=100")
	if len(got) != 100 || slices.ContainsFunc(got, func(m message) bool { return m.Prefetched || m.OnDemand }) {
		t.Fatalf("received %+v", got)
	}
	f.awaitLeases()
	if dead := f.deadLetters(); dead != 100 {
		t.Errorf("%d dead letters, want 100", dead)
	}
}

func TestStoppingGatewayCostsNoAttempt(t *testing.T) {
	simulate(t, testStoppingGatewayCostsNoAttempt)
}

func testStoppingGatewayCostsNoAttempt(t *testing.T) {
	f := startWithJobs(t, 3, 3)
	got := append(f.receive(""), f.receive("max=2&start_window=1")...)
	other := f.another((*httptest.Server).Start)
	f.gateway.Close()
	if again := other.receive("max=3"); len(again) != 3 {
		t.Errorf("another gateway received %+v", again)
	}
	other.wantAttempts(got, 0, 0, 0)
}
