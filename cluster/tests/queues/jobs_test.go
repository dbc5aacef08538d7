// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func TestTimeLimitFailsTheAttemptWhateverTheHandlerDoes(t *testing.T) {
	run(t, nil, client.GroupConfig{MaxAttempts: 2}, func(t *testing.T, w *world) {
		w.push("hangs", "stops", "succeeds late", "in time")
		consumer, err := w.q.Consume(t.Context(), "g", client.TimeLimit(5*time.Second))
		if err != nil {
			t.Fatal(err)
		}
		all, stop := context.WithCancel(t.Context())
		var handling sync.WaitGroup
		defer handling.Wait()
		defer stop()
		handling.Go(func() {
			_ = consumer.Handle(all, 8, func(ctx context.Context, m *client.Message) error {
				switch string(m.Value) {
				case "hangs":
					<-all.Done()
				case "stops":
					<-ctx.Done()
					return client.PostponeMessage(time.Hour)
				case "succeeds late":
					time.Sleep(6 * time.Second)
				default:
					time.Sleep(4 * time.Second)
				}
				return nil
			})
		})
		time.Sleep(25 * time.Second) // less than the ack wait
		if got := w.info(); got.Dead != 3 || got.Totals.Acked != 1 || got.Totals.FailedAttempts != 6 {
			t.Errorf("got %+v", got)
		}
		for _, d := range w.dead() {
			if !strings.Contains(d.Error, "time limit of 5s") {
				t.Errorf("%s failed with %q", d.Value, d.Error)
			}
		}
	})
}

func TestPushForATime(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(_ *testing.T, w *world) {
		at := client.At(time.Now().Add(time.Minute))
		time.Sleep(30 * time.Second)
		w.pushRecord(client.Record{Value: []byte("later")}, at)
		w.pushRecord(client.Record{Value: []byte("past")}, client.At(time.Now().Add(-time.Hour)))
		k := w.consume("k")
		w.are(k.rest(28*time.Second), "past")
		w.are(k.rest(4*time.Second), "later")
	})
}

func TestBatchIDsFollowTheOrderOfTheRecords(t *testing.T) {
	run(t, &control.QueueSpec{Shards: new(3)}, client.GroupConfig{}, func(t *testing.T, w *world) {
		var records []client.Record
		for i := range byte(12) {
			records = append(records, client.Record{Key: []byte{i}, Value: []byte{i}})
		}
		acks, err := w.q.PushBatch(t.Context(), records...)
		if err != nil {
			t.Fatal(err)
		}
		ids := client.BatchIDs(acks)
		for _, m := range w.consume("k").nextN(len(records)) {
			if ids[m.Value[0]] != m.ID() {
				t.Errorf("record %d is %v, but the ids are %v", m.Value[0], m.ID(), ids)
			}
		}
		acks[0].Err = errors.New("failed")
		if ids := client.BatchIDs(acks); ids != nil {
			t.Errorf("a batch that failed has the ids %v", ids)
		}
	})
}

func TestPurgeRemovesMessagesInEveryState(t *testing.T) {
	run(t, &control.QueueSpec{Shards: new(2), SegmentBytes: new(int64(4 << 10))}, client.GroupConfig{}, func(t *testing.T, w *world) {
		k := w.consume("k", client.MaxInFlight(1))
		w.pushRecord(client.Record{Value: []byte("delayed")}, client.Delay(3*time.Minute))
		w.push("dead")
		if err := k.next().Reject(t.Context(), "no"); err != nil {
			t.Fatal(err)
		}
		for range 40 { // compaction then relocates those two
			w.push(strings.Repeat("x", 2000))
			w.ack(k.next())
		}
		time.Sleep(2 * time.Minute)
		w.push("retried")
		w.nack(k.next(), time.Minute)
		w.push("in flight", "ready")
		held := k.next()
		for _, want := range []uint64{5, 0} {
			if n, err := w.q.Purge(t.Context()); err != nil || n != want {
				t.Errorf("purged %d, %v, want %d", n, err, want)
			}
		}
		if lost := w.info().Totals.Lost; lost != 5 {
			t.Errorf("the group counts %d messages as lost, want 5", lost)
		}
		w.lost("nack a purged message", held.Nack(t.Context(), 0))
		w.kill()
		w.push("new")
		w.are(k.rest(2*time.Minute), "new")
		if dead := w.dead(); len(dead) > 0 {
			t.Errorf("dead letters remain: %v", dead)
		}
	})
}

func TestSetCreatesOrUpdatesAGroup(t *testing.T) {
	run(t, &control.QueueSpec{Shards: new(2)}, client.GroupConfig{FairKeys: true}, func(t *testing.T, w *world) {
		for _, name := range []string{"g", "new"} {
			w.g = w.q.Group(name)
			err := w.g.Set(t.Context(), client.GroupConfig{MaxAttempts: 3})
			if got := w.info().Config; err != nil || got.MaxAttempts != 3 || got.FairKeys {
				t.Errorf("%s: got %+v, %v", name, got, err)
			}
		}
	})
}
