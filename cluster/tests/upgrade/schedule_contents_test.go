// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"bytes"
	"encoding/json"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/wire/await"
)

// This file covers what releases from 0.9 on store about schedules.

const (
	timedQueue     = "timed"
	pausedSchedule = "paused"
)

// fillSchedules leaves a cron schedule, an updated one, a deleted one, and one that was paused after a tick.
func fillSchedules(t *testing.T, s site) []client.ScheduleInfo {
	t.Helper()
	ctx := within(t)
	_, err := s.admin(t).EnsureQueue(ctx, admin.QueueSpec{Name: timedQueue})
	must(t, err)
	conn := s.connect(t)
	defer conn.Close()
	q := conn.Queue(timedQueue)
	set := func(name string, cfg client.ScheduleConfig) {
		cfg.Value = []byte(name)
		_, err := q.Schedule(name).Set(ctx, cfg)
		must(t, err)
	}
	headers := []client.Header{{Key: "kind", Value: []byte("report")}}
	set("cron", client.ScheduleConfig{Cron: "30 2 29 2 *", Zone: "Asia/Tokyo", Headers: headers, TTL: time.Hour, Priority: 2})
	set("updated", client.ScheduleConfig{Every: time.Hour})
	set("updated", client.ScheduleConfig{Every: century / 10})
	set("deleted", client.ScheduleConfig{Every: time.Hour})
	must(t, q.Schedule("deleted").Delete(ctx))
	set(pausedSchedule, client.ScheduleConfig{Every: 100 * time.Millisecond})
	pauseAfterTick(t, q.Schedule(pausedSchedule), 0)
	return listSchedules(t, q)
}

// pauseAfterTick pauses a schedule once it has more than a number of ticks.
func pauseAfterTick(t *testing.T, s *client.Schedule, ticks uint64) {
	t.Helper()
	await.True(t, "a tick of "+s.Name(), func() bool {
		info, err := s.Info(t.Context())
		return err == nil && info.Ticks > ticks
	})
	_, err := s.Pause(within(t))
	must(t, err)
}

func listSchedules(t *testing.T, q *client.Queue) (all []client.ScheduleInfo) {
	t.Helper()
	for info, err := range q.Schedules(within(t), "") {
		must(t, err)
		info.Next, info.Last = info.Next.UTC(), info.Last.UTC()
		all = append(all, info)
	}
	return all
}

// schedulesHold checks the schedules' settings and ticks, and that the paused one can resume.
func schedulesHold(t *testing.T, s site, want []client.ScheduleInfo) {
	t.Helper()
	if want == nil {
		return
	}
	q := s.connect(t).Queue(timedQueue)
	got := listSchedules(t, q)
	if len(got) != len(want) {
		t.Fatalf("the schedules are %+v, want %+v", got, want)
	}
	for i, w := range want {
		if !w.Paused && time.Until(w.Next) < time.Hour { // the fixture is old enough for another tick
			w.Next, w.Last, w.Ticks = got[i].Next, got[i].Last, got[i].Ticks
		}
		gotText, _ := json.Marshal(got[i])
		wantText, _ := json.Marshal(w)
		if !bytes.Equal(gotText, wantText) {
			t.Errorf("a schedule is %s, want %s", gotText, wantText)
		}
		if w.Paused {
			_, err := q.Schedule(w.Name).Resume(within(t))
			must(t, err)
			pauseAfterTick(t, q.Schedule(w.Name), w.Ticks)
		}
	}
}
