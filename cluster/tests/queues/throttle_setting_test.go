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

func withMaxRunning(n int) client.GroupConfig {
	return client.GroupConfig{Throttle: &client.Throttle{MaxRunning: n}}
}

func wantThrottle(t *testing.T, g *client.Group, want string) *client.GroupInfo {
	t.Helper()
	info, err := g.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if got := info.Config.Throttle.String(); got != want {
		t.Errorf("the throttle is %s, want %s", got, want)
	}
	return info
}

func TestUpdatesKeepTheThrottleUnlessTheyNameIt(t *testing.T) {
	all := client.Throttle{
		MaxRunning: 4, Rate: client.Rate{Count: 100, Per: time.Minute}, Burst: 5,
		KeyMaxRunning: 1, KeyRate: client.Rate{Count: 2, Per: time.Second}, KeyBurst: 3,
	}
	const text = "max_running 4, rate 100/1m, burst 5, key_max_running 1, key_rate 2/1s, key_burst 3"
	run(t, &control.QueueSpec{Shards: new(2)}, client.GroupConfig{Throttle: &all}, func(t *testing.T, w *world) {
		ctx := t.Context()
		w.must(w.g.Update(ctx, client.GroupConfig{MaxAttempts: 3}))
		w.must(w.g.Pause(ctx))
		w.restart()
		stale := wantThrottle(t, w.g, text).Config
		w.must(w.g.Ensure(ctx, client.GroupConfig{}))
		w.must(w.g.Ensure(ctx, client.GroupConfig{Throttle: &all}))
		for _, other := range []client.GroupConfig{withMaxRunning(4), withMaxRunning(0)} {
			if err := w.g.Ensure(ctx, other); !errors.Is(err, client.ErrConflict) || !strings.Contains(err.Error(), "throttle is "+text) {
				t.Errorf("ensure %v: %v", other.Throttle, err)
			}
		}

		w.must(w.g.Update(ctx, withMaxRunning(8)))
		changed := stale
		changed.AckWait = time.Minute
		w.must(w.g.Change(ctx, stale, changed))
		wantThrottle(t, w.g, "max_running 8")

		w.must(w.g.Update(ctx, client.GroupConfig{Throttle: &client.Throttle{}}))
		if info := wantThrottle(t, w.g, "none"); info.Config.Throttle != nil {
			t.Error("a removed throttle is reported as an empty one")
		}
	})
}

func TestRefusedThrottleIsNotStored(t *testing.T) {
	run(t, &control.QueueSpec{Shards: new(3)}, client.GroupConfig{}, func(t *testing.T, w *world) {
		ctx, other := t.Context(), w.q.Group("other")
		w.must(w.g.Update(ctx, withMaxRunning(0)))
		w.must(w.q.Group("empty").Ensure(ctx, withMaxRunning(0)))
		w.must(w.q.Group("empty").Delete(ctx))
		for name, c := range map[string]struct {
			err   error
			names string
		}{
			"an update below the shards":  {w.g.Update(ctx, withMaxRunning(2)), "max_running of 2 is divided among the log's 3 shards"},
			"a creation below the shards": {other.Ensure(ctx, withMaxRunning(2)), "must be at least 3"},
			"an update of no group":       {other.Update(ctx, withMaxRunning(3)), "no group"},
			"a conflicting declaration":   {w.g.Ensure(ctx, withMaxRunning(3)), "throttle is none, asked for max_running 3"},
			"a negative limit":            {w.g.Update(ctx, withMaxRunning(-1)), "max_running of -1"},
		} {
			if c.err == nil || !strings.Contains(c.err.Error(), c.names) {
				t.Errorf("%s: got %v, want an error with %q", name, c.err, c.names)
			}
		}
		if groups, err := w.q.Groups(ctx); err != nil || len(groups) != 1 {
			t.Errorf("%d groups: %v", len(groups), err)
		}
		wantThrottle(t, w.g, "none")

		w.must(w.g.Update(ctx, withMaxRunning(3)))
		if err := w.g.Update(ctx, withMaxRunning(2)); !errors.Is(err, code.BadRequest) {
			t.Errorf("below the shards: %v", err)
		}
		wantThrottle(t, w.g, "max_running 3")
	})
}

func TestStreamMayOutgrowItsMaxRunning(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		ctx := t.Context()
		w.n.Create(control.StreamSpec{Name: "s"})
		w.must(w.c.Queue("s").Group("g").Ensure(ctx, withMaxRunning(1)))
		_, err := w.n.API().Logs(control.PresetStream).Update(ctx, control.DefaultTenant, control.DefaultNamespace, "s", 0,
			control.LogPatch{Shards: new(3), MoveKeys: true})
		w.must(err)
		g := w.n.Connect().Queue("s").Group("g")
		w.must(g.Ensure(ctx, withMaxRunning(1)))
		info := wantThrottle(t, g, "max_running 1")
		if len(info.Shards) != 3 {
			t.Fatalf("the group is in %d shards", len(info.Shards))
		}
		info.Config.MaxAttempts = 2
		w.must(g.Update(ctx, info.Config))
		if err := g.Update(ctx, withMaxRunning(2)); !errors.Is(err, code.BadRequest) {
			t.Errorf("a new limit below the shards: %v", err)
		}
	})
}

func TestChangeAppliesAThrottleThatWasEditedInPlace(t *testing.T) {
	run(t, nil, withMaxRunning(4), func(t *testing.T, w *world) {
		from := wantThrottle(t, w.g, "max_running 4").Config
		to := from
		to.Throttle.MaxRunning = 8
		w.must(w.g.Change(t.Context(), from, to))
		wantThrottle(t, w.g, "max_running 8")

		to.Throttle.MaxRunning = 4
		w.must(w.g.Change(t.Context(), from, to))
		wantThrottle(t, w.g, "max_running 4")
	})
}
