// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

const deleteAfter = 20 * time.Second

func temporary() client.GroupConfig {
	return client.GroupConfig{Filter: client.MatchKeys("eu/#"), DeleteAfter: deleteAfter}
}

// shardsWithGroup counts the shards that have g.
func (w *world) shardsWithGroup() int {
	w.t.Helper()
	groups, err := w.q.Groups(w.t.Context())
	w.must(err)
	if len(groups) == 0 {
		return 0
	}
	return len(groups[0].Shards)
}

// Q23
func TestConsumerCreatesATemporaryGroupThatEndsAfterIt(t *testing.T) {
	run(t, &control.QueueSpec{Shards: new(3)}, client.GroupConfig{}, func(t *testing.T, w *world) {
		if _, err := w.q.Consume(t.Context(), "g", client.EnsureGroup(temporary())); !errors.Is(err, client.ErrConflict) {
			t.Errorf("a permanent group of that name: %v", err)
		}
		w.must(w.g.Delete(t.Context()))
		k := w.consume("k", client.EnsureGroup(temporary()))
		time.Sleep(3 * deleteAfter)
		w.n.Kill()
		time.Sleep(3 * deleteAfter)
		w.n.Boot()
		time.Sleep(2 * deleteAfter)
		w.pushKeys("eu/1", "us/1", "eu/2")
		w.are(k.rest(soon+slack(5*time.Second)), "eu/1", "eu/2")
		k.Close()
		// Like a worker that polls over HTTP, and has a consumer for each request.
		for range 3 {
			time.Sleep(deleteAfter - 2*time.Second)
			w.consume("poll", client.MustExist()).Close()
		}
		time.Sleep(deleteAfter + 3*time.Second)
		if n := w.shardsWithGroup(); n != 0 {
			t.Errorf("%d shards still have the group", n)
		}
	})
}

// Q23
func TestIdleStreamDeletesItsTemporaryGroupAfterARestart(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.n.Create(control.StreamSpec{Name: "s"})
		g := w.c.Queue("s").Group("g")
		w.must(g.Ensure(t.Context(), temporary()))
		w.restart()
		time.Sleep(2 * deleteAfter)
		if _, err := g.Info(t.Context()); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("got %v, want ErrNotFound", err)
		}
	})
}

// Q24
func TestConsumerThatWasCutOffLearnsThatItsGroupWasDeleted(t *testing.T) {
	skipOverTLS(t)
	for _, recreated := range []bool{false, true} {
		run(t, nil, temporary(), func(t *testing.T, w *world) {
			k := w.consume("k", client.EnsureGroup(temporary()))
			w.b.Network.CutOff(k.host)
			for began := time.Now(); w.shardsWithGroup() > 0; time.Sleep(time.Second) {
				if time.Since(began) > 5*time.Minute {
					t.Fatal("the group was not deleted")
				}
			}
			if recreated {
				w.consume("other", client.EnsureGroup(temporary()))
			}
			w.b.Network.Heal()
			for _, err := range k.Messages(w.within(time.Minute)) {
				if !errors.Is(err, client.ErrDeleted) {
					t.Errorf("recreated = %t: got %v, want ErrDeleted", recreated, err)
				}
			}
		})
	}
}

func (w *world) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(w.t.Context(), d)
	w.t.Cleanup(cancel)
	return ctx
}

func TestUpdatesKeepDeleteAfterUnlessTheyNameIt(t *testing.T) {
	run(t, &control.QueueSpec{Shards: new(2)}, temporary(), func(t *testing.T, w *world) {
		ctx, rest := t.Context(), w.n.API().Groups("default", "default", "q")
		w.must(w.g.Update(ctx, client.GroupConfig{MaxAttempts: 3}))
		w.must(rest.Update(ctx, "g", control.GroupSettings{Order: "key"}))
		d, err := rest.Get(ctx, "g")
		if err != nil || d.Settings.DeleteAfter == nil || *d.Settings.DeleteAfter != control.Duration(deleteAfter) {
			t.Fatalf("got %+v, %v", d.Settings, err)
		}
		for _, other := range []time.Duration{time.Hour, client.Permanent} {
			if err := w.g.Ensure(ctx, client.GroupConfig{DeleteAfter: other}); !errors.Is(err, client.ErrConflict) {
				t.Errorf("declare %v: %v", other, err)
			}
		}
		for _, bad := range []time.Duration{time.Millisecond, -time.Second, 366 * 24 * time.Hour} {
			if err := w.g.Update(ctx, client.GroupConfig{DeleteAfter: bad}); !errors.Is(err, client.ErrBadRequest) {
				t.Errorf("update to %v: %v", bad, err)
			}
		}
		w.must(rest.Update(ctx, "g", control.GroupSettings{DeleteAfter: new(control.Duration(0))}))
		time.Sleep(2 * deleteAfter)
		if got := w.info().Config.DeleteAfter; got != 0 {
			t.Errorf("the permanent group has DeleteAfter %v", got)
		}
	})
}
