// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"errors"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestPurgePlanDeletesOnlyWhatItCounted(t *testing.T) {
	run(t, &control.QueueSpec{Shards: new(3)}, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.push("1", "2")
		plan, err := w.q.PreparePurge(t.Context())
		if w.must(err); plan.Messages != 2 || !plan.Exact {
			t.Errorf("got %+v, want exactly 2 messages", plan)
		}
		w.push("later")
		w.must(plan.Run(t.Context()))
		w.must(plan.Run(t.Context()))
		w.are(w.consume("k").rest(time.Second), "later")
	})
}

func TestPurgeRefusesALogThatKeepsAllRecords(t *testing.T) {
	run(t, &control.QueueSpec{Keep: new(control.KeepAll)}, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.push("kept")
		if _, err := w.q.Purge(t.Context()); !errors.Is(err, code.BadRequest) {
			t.Errorf("got %v, want bad_request", err)
		}
		w.are(w.consume("k").rest(time.Second), "kept")
	})
}
