// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// replay reads the queue as a stream. It returns the short bodies, each after "gap" if it has one.
func (w *world) replay(from client.SubscribeOption) (bodies []string) {
	w.t.Helper()
	s, err := w.c.Subscribe(w.t.Context(), "q", from, client.UntilMark())
	w.must(err)
	defer s.Close()
	for r, err := range s.Records(w.t.Context()) {
		w.must(err)
		if len(r.Value) > 100 {
			continue
		}
		if r.Gap != nil {
			bodies = append(bodies, "gap")
		}
		bodies = append(bodies, string(r.Value))
	}
	return bodies
}

func TestReplayYieldsRelocatedMessages(t *testing.T) {
	run(t, &control.QueueSpec{SegmentBytes: new(int64(64 << 10))}, client.GroupConfig{}, func(t *testing.T, w *world) {
		k := w.consume("k")
		for i := range 40 {
			if i == 1 || i == 2 {
				w.pushRecord(client.Record{Value: fmt.Append(nil, "late ", i)}, client.Delay(time.Hour))
			}
			w.pushRecord(client.Record{Value: make([]byte, 10<<10)})
			w.ack(k.next())
		}
		time.Sleep(time.Minute)
		for range 2 {
			w.are(w.replay(client.FromEarliest()), "late 1", "late 2")
			offsets, err := w.c.Offsets(t.Context(), "q")
			if w.must(err); offsets[0].Earliest != 1 {
				t.Errorf("the earliest offset is %d, want 1", offsets[0].Earliest)
			}
			// A reader that resumes has missed the settled messages.
			w.are(w.replay(client.FromOffset(0, 1)), "late 1", "gap", "late 2")
			if _, err := w.c.Subscribe(t.Context(), "q", client.FromOffset(0, 0)); !errors.Is(err, code.OutOfRange) {
				t.Errorf("subscribing below the earliest offset: %v", err)
			}
			w.restart()
		}
	})
}

// relocateWithoutGroups stores a message among others that expire, so that compaction relocates it.
func relocateWithoutGroups(w *world) {
	w.must(w.g.Delete(w.t.Context()))
	w.push("kept")
	for range 10 {
		w.pushRecord(client.Record{Value: make([]byte, 20<<10)}, client.TTL(20*time.Second))
	}
	time.Sleep(90 * time.Second)
}

func TestQueueWithoutGroupsKeepsRelocatedMessagesAcrossARestart(t *testing.T) {
	run(t, &control.QueueSpec{SegmentBytes: new(int64(64 << 10))}, client.GroupConfig{}, func(t *testing.T, w *world) {
		relocateWithoutGroups(w)
		w.restart()
		w.must(w.g.Ensure(t.Context(), client.GroupConfig{}))
		w.is(w.consume("k").next(), "kept", 1)
		w.are(w.replay(client.FromEarliest()), "kept")
	})
}

func TestTrimDeletesRelocatedMessages(t *testing.T) {
	for _, withGroup := range []bool{false, true} {
		run(t, &control.QueueSpec{SegmentBytes: new(int64(64 << 10))}, client.GroupConfig{}, func(t *testing.T, w *world) {
			w.push("oldest", "older")
			time.Sleep(time.Second)
			between := time.Now()
			time.Sleep(time.Second)
			relocateWithoutGroups(w)
			if withGroup {
				w.must(w.g.Ensure(t.Context(), client.GroupConfig{}))
			}
			trim := func(point client.TrimPoint, earliest uint64, want ...string) {
				t.Helper()
				done, err := w.c.Trim(t.Context(), "q", point)
				if w.must(err); done[0].Earliest != earliest {
					t.Errorf("after the trim, the earliest offset is %d, want %d", done[0].Earliest, earliest)
				}
				w.are(w.replay(client.FromEarliest()), want...)
				w.restart() // the relocated copies are still on disk
				w.are(w.replay(client.FromEarliest()), want...)
			}
			trim(client.TrimBeforeOffset(0, 1), 1, "older", "kept")
			trim(client.TrimBeforeTime(between), 2, "kept")
			w.must(w.g.Ensure(t.Context(), client.GroupConfig{}))
			w.are(w.consume("k").rest(time.Second), "kept")
		})
	}
}
