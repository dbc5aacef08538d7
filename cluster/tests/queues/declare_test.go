// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"errors"
	"testing"
	"time"

	"margay.dev/client"
)

func (w *world) declare(cfg client.ScheduleConfig) client.ScheduleResult {
	w.t.Helper()
	r, err := w.q.Schedule("s").Create(w.t.Context(), cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	return r
}

func TestDeclaringAGroupIgnoresOmittedSettings(t *testing.T) {
	run(t, nil, client.GroupConfig{MaxAttempts: 5, AckWait: time.Hour, FairKeys: true}, func(t *testing.T, w *world) {
		if err := w.g.Ensure(t.Context(), client.GroupConfig{MaxAttempts: 5}); err != nil || w.info().Config.AckWait != time.Hour {
			t.Errorf("got %+v, %v", w.info().Config, err)
		}
		if err := w.g.Ensure(t.Context(), client.GroupConfig{MaxAttempts: 10}); !errors.Is(err, client.ErrConflict) {
			t.Errorf("with a default that is given: %v", err)
		}
	})
}

func TestDeclaringAScheduleIgnoresOmittedSettings(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.declare(client.ScheduleConfig{Cron: "@daily", Zone: "Asia/Tokyo", TTL: time.Hour, Priority: 2, Headers: []client.Header{{Key: "h"}}})
		if r := w.declare(client.ScheduleConfig{Cron: "@daily"}); r.Changed || r.Config.TTL != time.Hour {
			t.Errorf("got %+v", r)
		}
		if _, err := w.q.Schedule("s").Create(t.Context(), client.ScheduleConfig{Cron: "@daily", Zone: "UTC"}); !errors.Is(err, client.ErrConflict) {
			t.Errorf("with a default that is given: %v", err)
		}
	})
}

func TestDeclaredCronMeansWhatItDoesInCron8(t *testing.T) {
	for cron, want := range map[string]string{ // a bubble begins on Saturday, 1 January 2000
		"*/60 */24 1 */12 *":  "2001-01-01 00:00:00",
		"30/30 * * * *":       "2000-01-01 00:30:00",
		"0 0 * may fri-tue/2": "2000-05-02 00:00:00",
		"0 0 1-7 feb */7":     "2000-02-06 00:00:00",
	} {
		t.Run(cron, func(t *testing.T) {
			run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
				w.declare(client.ScheduleConfig{Cron: cron})
				if r := w.declare(client.ScheduleConfig{Cron: cron}); r.Changed || r.Next.UTC().Format(time.DateTime) != want {
					t.Errorf("got %+v, want %s", r, want)
				}
			})
		})
	}
}

func TestDeclaredTTLCountsFromTheTick(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		tick := w.declare(client.ScheduleConfig{Every: time.Minute, TTL: 8 * time.Second}).Next
		w.n.Stop()
		time.Sleep(time.Until(tick) + 11*time.Second)
		w.n.Boot()
		time.Sleep(time.Second) // a late tick has a TTL of 1 µs, and work takes no time in a bubble
		m := w.consume("k").take(time.Minute)
		if m == nil || !m.Timestamp.Equal(tick.Add(time.Minute)) || w.info().Totals.Expired != 1 {
			t.Errorf("after the tick at %v has expired: got %+v and %+v", tick, m, w.info().Totals)
		}
	})
}
