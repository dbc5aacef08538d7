// SPDX-License-Identifier: Apache-2.0

package processors_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

func TestEachRecordTakesEffectOnce(t *testing.T) {
	for _, s := range []shards{oneShard, {3, 2, 2}} {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			withFleet(t, s, func(t *testing.T, f *fleet) {
				f.drive(5000, 300)
				in := f.start(nil)
				f.drive(100, 300)
				f.wantExact()
				ok(t, in.stop())
				f.drive(100, 300)
				f.start(nil, client.StateMemory(0))
				f.wantExact()
			})
		})
	}
}

func TestProcessorIsExactThroughCrashes(t *testing.T) {
	withFleet(t, shards{2, 2, 2}, func(t *testing.T, f *fleet) {
		slow := func(context.Context, *client.Tx, trip, *vehicle) error {
			time.Sleep(10 * time.Millisecond)
			return nil
		}
		f.start(slow)
		for round := range 4 {
			in := f.start(slow)
			f.drive(600, 20)
			time.Sleep(2300 * time.Millisecond)
			in.c.Close()
			wantError(t, in.result(t), client.ErrClosed, "closed")
			if round == 1 {
				f.node.Restart()
			}
		}
		f.wantExact()
	})
}

func TestMembersShareShardsAndHandThemOver(t *testing.T) {
	withFleet(t, shards{4, 1, 1}, func(t *testing.T, f *fleet) {
		leaving := f.start(nil)
		f.start(nil)
		time.Sleep(3 * time.Second)
		doc := must(f.describe())(t)
		owned := map[string]int{}
		for _, s := range doc.Shards {
			owned[s.Owner]++
		}
		if len(doc.Members) != 2 || owned[doc.Members[0].Name] != 2 || owned[doc.Members[1].Name] != 2 {
			t.Fatalf("got %+v, want two members with two shards each", doc)
		}
		ok(t, leaving.stop())
		f.drive(100, 20)
		time.Sleep(time.Second)
		f.wantBilled()
	})
}

func TestHandlerThatIsInterruptedNeitherBlocksNorRejects(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		f.drive(10, 2)
		for _, result := range []func(error) error{errors.Unwrap, client.RejectMessage} {
			c := f.connect()
			in := f.run(c, bill(c, func(ctx context.Context, _ *client.Tx, _ trip, _ *vehicle) error {
				<-ctx.Done()
				return result(fmt.Errorf("call: %w", ctx.Err()))
			}), client.RejectTo(c.Queue("invoices")))
			time.Sleep(3 * time.Second)
			ok(t, in.stop())
			if doc := must(f.describe())(t); doc.Lag != 10 || len(doc.Blocked()) > 0 || len(doc.Members) > 0 {
				t.Errorf("got %+v after the stop", doc)
			}
		}
		f.start(nil)
		f.wantExact()
	})
}

func TestProcessorFollowsAddedShards(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		f.start(nil)
		f.drive(100, 20)
		f.awaitIdle()
		must(f.admin.UpdateStream(t.Context(), "trips", 0, admin.StreamPatch{Shards: new(3), MoveKeys: true}))(t)
		f.eventually(func() error {
			if info := must(f.c.Info(t.Context(), "trips"))(t); info.Shards != 3 {
				return fmt.Errorf("got %d shards", info.Shards)
			}
			return nil
		})
		f.drive(100, 20)
		f.wantExact()
	})
}

func TestOutsideWritesAndExpiryAreRespected(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		must(f.admin.UpdateCache(t.Context(), "vehicles", 0, admin.CachePatch{TTL: new(control.Duration(time.Minute))}))(t)
		f.start(nil)
		wantTripsAfterOneMore := func(want int) {
			t.Helper()
			f.drive(1, 1)
			f.awaitIdle()
			if got := f.states()["van-0"]; got.Trips != want {
				t.Errorf("got %d trips, want %d", got.Trips, want)
			}
		}
		wantTripsAfterOneMore(1)
		must(f.c.Cache("vehicles").Put(t.Context(), "van-0", []byte(`{"Trips":100}`)))(t)
		wantTripsAfterOneMore(101)
		time.Sleep(2 * time.Minute) // the state expires, and its checkpoint does not
		wantTripsAfterOneMore(1)
		if got := len(f.read("invoices")); got != 3 {
			t.Errorf("got %d invoices, want 3", got)
		}
	})
}

func TestZeroAndDeletedStatesAreAbsent(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		c := f.connect()
		f.run(c, func(_ context.Context, tx *client.Tx, t trip, v *vehicle) error {
			v.Cents += t.Cents
			if t.Note == "delete" {
				tx.Delete()
			}
			return nil
		})
		for _, r := range [][2]string{
			{"zero", `{}`},
			{"", `{}`},
			{"gone", `{"Cents":1}`},
			{"back", `{"Cents":1}`},
			{"again", `{"Cents":1}`},
			{"gone", `{"Cents":1,"Note":"delete"}`},
			{"back", `{"Cents":-1}`},
			{"again", `{"Note":"delete"}`},
			{"again", `{"Cents":5}`},
		} {
			f.publish(r[0], []byte(r[1]))
		}
		f.awaitIdle()
		if got, want := fmt.Sprint(f.states()), "map[again:{0 5 } back:{0 0 }]"; got != want {
			t.Errorf("got states %s, want %s", got, want)
		}
	})
}

func TestEffectsKeepTheirOptions(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		must(f.admin.UpdateCache(t.Context(), "revenue", 0, admin.CachePatch{TTL: new(control.Duration(time.Hour))}))(t)
		c := f.connect()
		f.run(c, func(_ context.Context, tx *client.Tx, _ trip, _ *vehicle) error {
			tx.Push(c.QueueOf[int]("invoices"), "", 7, client.Delay(time.Minute), client.Priority(3))
			tx.Add(c.Cache("revenue"), "default", 1)
			tx.Add(c.Cache("revenue"), "forever", 1, client.NoTTL())
			tx.Add(c.Cache("revenue"), "set", 1)
			tx.Publish(c.StreamOf[int]("revenue"), "set", 10)
			tx.Add(c.Cache("revenue"), "set", 2)
			return nil
		})
		f.publish("van", []byte("{}"))
		f.awaitIdle()
		if jobs := f.read("invoices"); len(jobs) != 1 || jobs[0].Key != nil || jobs[0].Delay != time.Minute || jobs[0].Priority != 3 {
			t.Errorf("got jobs %+v", jobs)
		}
		got := must(f.c.Cache("revenue").GetMany(t.Context(), "default", "forever", "set"))(t)
		if got["default"].Expires.IsZero() || !got["forever"].Expires.IsZero() || string(got["set"].Value) != "12" {
			t.Errorf("got counters %+v", got)
		}
	})
}

func TestIdleCheckpointsHoldNoEffects(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		f.start(nil)
		f.drive(3, 1)
		f.awaitIdle()
		time.Sleep(2 * time.Second)
		e := must(f.c.Cache("vehicles").Get(t.Context(), wire.ProcessorPrefix+"billing/at/0/0"))(t)
		if bytes.Contains(e.Value, []byte("van-0")) {
			t.Errorf("the checkpoint still has an effect: %q", e.Value)
		}
	})
}

func TestProcessRefusesUnfitLogs(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		ctx := t.Context()
		must(f.admin.CreateStream(ctx, admin.StreamSpec{Name: "other"}))(t)
		must(f.admin.CreateStream(ctx, admin.StreamSpec{Name: "weak", Fsync: new("never")}))(t)
		must(f.admin.CreateStream(ctx, admin.StreamSpec{Name: "wide", Shards: new(32), Replicas: new(1)}))(t)
		must(f.admin.CreateCache(ctx, admin.CacheSpec{Name: "wider", Shards: new(32), Replicas: new(1)}))(t)
		must(f.admin.CreateCache(ctx, admin.CacheSpec{Name: "volatile", Storage: new("memory")}))(t)
		f.start(nil)
		f.awaitIdle()
		for _, c := range []struct {
			input, name, state string
			want               error
			text               string
		}{
			{"trips", "billing", "volatile", client.ErrBadRequest, "in memory"},
			{"weak", "billing", "revenue", client.ErrBadRequest, "fsync"},
			{"trips", "billing", "other", client.ErrBadRequest, "not a cache"},
			{"invoices", "billing", "revenue", client.ErrBadRequest, "not a stream"},
			{"wide", "billing", "wider", client.ErrBadRequest, "1024 pairs"},
			{"trips", "Bad/Name", "revenue", client.ErrBadRequest, "must match"},
			{"missing", "billing", "revenue", client.ErrNotFound, "missing"},
			{"trips", "second", "vehicles", client.ErrConflict, `belongs to the processor "billing"`},
			{"other", "billing", "vehicles", client.ErrConflict, "default/trips"},
		} {
			limited, cancel := context.WithTimeout(ctx, time.Minute)
			wantError(t, f.c.StreamOf[trip](c.input).Process(limited, c.name, f.c.CacheOf[vehicle](c.state), bill(f.c, nil)), c.want, c.text)
			cancel()
		}
	})
}

func TestProcessRefusesAWeakDestination(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		must(f.admin.UpdateCache(t.Context(), "revenue", 0, admin.CachePatch{Fsync: new("never")}))(t)
		f.drive(1, 1)
		wantError(t, f.start(nil).result(t), client.ErrBadRequest, "revenue: its fsync")
		if got := f.states(); len(got) > 0 {
			t.Errorf("got states %v", got)
		}
	})
}

func TestProcessEndsWithItsState(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		in := f.start(nil)
		f.drive(5, 1)
		f.awaitIdle()
		ok(t, f.admin.DeleteCache(t.Context(), "vehicles", 0))
		must(f.admin.CreateCache(t.Context(), admin.CacheSpec{Name: "vehicles"}))(t)
		wantError(t, in.result(t), client.ErrDeleted, "vehicles was deleted")
		if got := len(f.read("invoices")); got != 5 {
			t.Errorf("got %d invoices, want 5", got)
		}
	})
}
