// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

const (
	smallLimit = 64 << 10
	fullJobs   = 100 // jobs of jobBytes each, which is several times smallLimit
	jobBytes   = 4 << 10
)

func limitedQueue(onFull string) *control.QueueSpec {
	return &control.QueueSpec{MaxBytes: new(int64(smallLimit)), SegmentBytes: new(int64(16 << 10)), OnFull: &onFull}
}

// flood pushes more than the limit. It returns the number of stored jobs, and the last error.
func (w *world) flood() (stored uint64, refusal error) {
	for range fullJobs {
		if _, err := w.q.Push(w.t.Context(), client.Record{Value: make([]byte, jobBytes)}); err != nil {
			refusal = err
			continue
		}
		stored++
	}
	time.Sleep(time.Minute) // retention runs
	return stored, refusal
}

// Q7
func TestFullQueueRefusesPushesAndKeepsItsJobs(t *testing.T) {
	run(t, limitedQueue(control.OnFullRefuse), client.GroupConfig{}, func(t *testing.T, w *world) {
		ctx := t.Context()
		stored, refusal := w.flood()
		if i := w.info(); i.Ready != stored || i.Totals.Lost != 0 || stored != smallLimit/jobBytes {
			t.Fatalf("%d jobs were stored: %+v", stored, i)
		}
		if !errors.Is(refusal, client.ErrStorageFull) || !strings.Contains(refusal.Error(), `group "g" has 16 unsettled messages`) {
			t.Fatalf("the refusal is %v", refusal)
		}
		w.kill()
		time.Sleep(time.Minute)
		if n, err := w.flood(); n != 0 || !errors.Is(err, client.ErrStorageFull) {
			t.Fatalf("after a restart, %d jobs were stored: %v", n, err)
		}

		// The pushes and the AckAndPublish share a lane, so a push that waited would block it.
		k := w.consume("k")
		late := w.q.PushAsync(ctx, client.Record{Value: []byte("late")})
		prompt, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		_, err := k.next().AckAndPublish(prompt, client.Record{Value: make([]byte, jobBytes)})
		w.must(err)
		if _, err := late.Wait(prompt); !errors.Is(err, client.ErrStorageFull) {
			t.Errorf("the push before it: %v", err)
		}

		w.ack(k.nextN(int(stored))...)
		time.Sleep(time.Second)
		w.push("again")
	})
}

// Q11
func TestTickWaitsForAFullQueue(t *testing.T) {
	run(t, limitedQueue(control.OnFullRefuse), client.GroupConfig{}, func(t *testing.T, w *world) {
		stored, _ := w.flood()
		schedule := w.q.Schedule("s")
		_, err := schedule.Create(t.Context(), client.ScheduleConfig{Every: time.Second})
		w.must(err)
		time.Sleep(5 * time.Second)
		info, err := schedule.Info(t.Context())
		if err != nil || info.Ticks != 0 || !strings.Contains(info.Problem, "the queue is full") {
			t.Fatalf("the schedule is %+v, %v", info, err)
		}
		w.ack(w.consume("k").nextN(int(stored))...)
		time.Sleep(time.Second)
		if info, err := schedule.Info(t.Context()); err != nil || info.Ticks == 0 || info.Problem != "" {
			t.Errorf("after the acks, the schedule is %+v, %v", info, err)
		}
	})
}

func TestFullQueueDropsItsOldestJobsOnRequest(t *testing.T) {
	run(t, limitedQueue(control.OnFullDropOldest), client.GroupConfig{}, func(t *testing.T, w *world) {
		stored, refusal := w.flood()
		if i := w.info(); refusal != nil || i.Totals.Lost == 0 || i.Ready+i.Totals.Lost != stored {
			t.Errorf("%d jobs were stored, with %v: %+v", stored, refusal, i)
		}
	})
}
