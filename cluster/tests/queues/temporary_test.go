// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire"
	"margay.dev/wire/code"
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

func TestReleasedClientListsButCannotCopyATemporaryGroup(t *testing.T) {
	t.Parallel()
	n := margaytest.Start(t)
	hostileQueue(t, n, control.QueueSpec{Name: "q", Shards: new(2), Unmatched: new(control.UnmatchedDrop)})
	q := n.Connect().Queue("q")
	for _, key := range []string{"a", "b", "c", "d", "e", "f"} {
		if _, err := q.Push(t.Context(), ofKey(key)); err != nil {
			t.Fatal(err)
		}
	}
	if err := q.Group("g").Ensure(t.Context(), client.GroupConfig{DeleteAfter: time.Hour}); err != nil {
		t.Fatal(err)
	}
	leader := newPeer(t, n, "q", "").log.Shards[0].Address
	old := dialPeer(t, n, leader, "q", "", wire.AllFeatures|wire.FeatureGroupFilters)
	lane := old.lane()
	var page wire.GroupInfos
	old.want(lane, &wire.GroupQuery{Log: old.log.Log, Limit: 10}, &page)
	if len(page.Infos) != 1 || page.Infos[0].Settings.DeleteAfter != nil || page.Dropped != 0 {
		t.Fatalf("listed %+v", page)
	}
	command := wire.GroupCommand{Log: old.log.Log, Group: "g", HasSettings: true, Settings: page.Infos[0].Settings}
	send := func(op wire.GroupOp, groupID uint64) *code.Error {
		command.ID[0]++
		command.Op, command.GroupID = op, groupID
		return old.ask(lane, &command, &wire.GroupDone{})
	}
	if err := send(wire.GroupCreate, 0); err == nil || err.Code != code.Unsupported {
		t.Errorf("spread the group: %v", err)
	}
	if err := send(wire.GroupUpdate, 0); err != nil {
		t.Fatal(err)
	}
	if info, err := q.Group("g").Info(t.Context()); err != nil || info.Config.DeleteAfter != time.Hour {
		t.Errorf("after an update: %+v, %v", info, err)
	}
	var joined wire.Consumed
	old.want(old.lane(), &wire.Consume{Log: old.log.Log, Group: "g", Concurrency: 1, Shards: []uint32{0}}, &joined)
	if joined.Flags()&wire.FlagTemporary != 0 {
		t.Errorf("joined with %+v", joined)
	}
	if err := send(wire.GroupDelete, 0); err != nil {
		t.Fatal(err)
	}
	if err := send(wire.GroupCreate, page.Infos[0].ID); err == nil || err.Code != code.Unsupported {
		t.Errorf("restore the group: %v", err)
	}
}
