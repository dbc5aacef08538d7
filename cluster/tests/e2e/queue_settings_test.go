// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"strings"
	"testing"

	"margay.dev/client/admin"
	"margay.dev/cluster/process"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// A queue's settings and messages survive a kill, and its name stays taken.
func TestQueueSettingsSurviveAKill(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	p.Must(nil, "queue", "create", "emails", "--shards", "2", "--max-age", "7d")
	p.Must(nil, "stream", "create", "orders")
	publish(t, p.Connect().Publisher("emails"), "k", "v")
	if got := p.Command(nil, "stream", "create", "emails"); got.Code != refused || !strings.Contains(got.Stderr, "the name of a queue") {
		t.Errorf("create a stream with a queue's name: %+v, want a refusal", got)
	}
	if got := p.Command(nil, "cache", "info", "emails"); !strings.Contains(got.Stderr, "margay queue") {
		t.Errorf("cache info on a queue: %+v, want a hint to use margay queue", got)
	}
	if got := p.Command(nil, "queue", "create", "fast", "--storage", "memory"); got.Code != refused || !strings.Contains(got.Stderr, `needs storage "disk"`) {
		t.Errorf("create a queue with memory storage: %+v, want a refusal", got)
	}
	before := p.Must(nil, "queue", "info", "emails", "-o", "json")
	p.Kill()
	p.Start()
	var was, is struct {
		control.Queue

		Offsets []struct{ Latest uint64 }
	}
	after := p.Must(nil, "queue", "info", "emails", "-o", "json")
	for text, into := range map[string]any{before: &was, after: &is} {
		if err := json.Unmarshal([]byte(text), into); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
	if is.Queue != was.Queue || is.Keep != control.KeepUnsettled || is.MaxAge.String() != "7d" || len(is.Offsets) != 2 ||
		is.Offsets[0].Latest+is.Offsets[1].Latest != 1 {
		t.Errorf("before %s\nafter %s", before, after)
	}
	if names := p.Must(nil, "queue", "list", "-o", "raw"); names != "emails\n" {
		t.Errorf("queues: %q", names)
	}
	a, err := admin.FromContext(p.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if q, err := a.EnsureQueue(within(t), admin.QueueSpec{Name: "emails", Shards: new(2)}); err != nil || *q != is.Queue {
		t.Errorf("ensured: %+v, %v", q, err)
	}
	if _, err := a.EnsureQueue(within(t), admin.QueueSpec{Name: "orders"}); code.From(err).Code != code.AlreadyExists {
		t.Errorf("EnsureQueue with a stream's name = %v, want already exists", err)
	}
}

// A stream that switches to keeping unsettled records keeps all of them, because no group has
// settled any.
func TestStreamSwitchesToKeepUnsettled(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	p.Must(nil, "stream", "create", "jobs", "--max-age", "7d")
	publish(t, p.Connect().Publisher("jobs"), "k", "one")
	p.Must(nil, "stream", "update", "jobs", "--keep", "unsettled", "--yes")
	publish(t, p.Connect().Publisher("jobs"), "k", "two")
	if got := values(readAll(t, p.Connect(), "jobs")); len(got) != 2 || got[0] != "one" || got[1] != "two" {
		t.Errorf("read %q", got)
	}
	if got := p.Command(nil, "stream", "update", "jobs", "--keep", "all"); got.Code != refused || !strings.Contains(got.Stderr, "create a new stream") {
		t.Errorf("changing back to --keep all: %+v, want a refusal", got)
	}
}
