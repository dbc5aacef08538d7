// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Q3
func TestJobThatIsDueAfterTheAgeLimitIsRefused(t *testing.T) {
	spec := &control.QueueSpec{Shards: new(1), MaxAge: new(control.Duration(time.Hour))}
	run(t, spec, client.GroupConfig{}, func(t *testing.T, w *world) {
		wantRefusal := func(what string, err error) {
			t.Helper()
			if !errors.Is(err, code.BadRequest) || !strings.Contains(err.Error(), "max_age") {
				t.Errorf("%s: got %v, want a bad request that names max_age", what, err)
			}
		}
		late := client.Record{Value: []byte("late")}
		_, err := w.q.Push(t.Context(), late, client.Delay(time.Hour))
		wantRefusal("delay", err)
		_, err = w.q.Push(t.Context(), late, client.At(time.Now().Add(2*time.Hour)))
		wantRefusal("due time", err)

		id := w.pushRecord(client.Record{Value: []byte("in time")}, client.Delay(59*time.Minute))
		time.Sleep(time.Minute)
		_, err = w.q.Reschedule(t.Context(), time.Now().Add(59*time.Minute+time.Second), id)
		wantRefusal("reschedule", err)
		if _, err = w.q.Reschedule(t.Context(), time.Now().Add(58*time.Minute), id); err != nil {
			t.Errorf("reschedule within the limit: %v", err)
		}
	})
}

func TestRefusedDelayFailsNoOtherPush(t *testing.T) {
	spec := &control.QueueSpec{Shards: new(1), MaxAge: new(control.Duration(time.Hour))}
	run(t, spec, client.GroupConfig{}, func(t *testing.T, w *world) {
		const pushes = 20
		right := make(chan bool)
		for i := range pushes {
			go func() {
				_, err := w.q.Push(t.Context(), client.Record{Value: []byte("job")}, client.Delay(time.Duration(i%2)*2*time.Hour))
				right <- (err != nil) == (i%2 == 1)
			}()
		}
		for range pushes {
			if !<-right {
				t.Error("a push is refused without a long delay, or stored with one")
			}
		}
		if info := w.info(); info.Ready != pushes/2 || info.Delayed != 0 {
			t.Errorf("%d jobs are ready and %d delayed, want %d and 0", info.Ready, info.Delayed, pushes/2)
		}
	})
}
