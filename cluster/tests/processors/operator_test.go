// SPDX-License-Identifier: Apache-2.0

package processors_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestResumePassesOnlyTheBlockThatIsShown(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		_, err := f.describe()
		wantError(t, err, client.ErrNotFound, "no processor")
		in := f.start(nil)
		f.drive(2, 1)
		f.awaitIdle()
		wantError(t, f.resume(0), client.ErrConflict, "not blocked")
		f.publish("van-0", []byte("junk"))
		second := f.publish("van-0", []byte("junk"))
		f.awaitBlock(control.BlockedRecord)
		ok(t, in.stop())
		ok(t, f.resume(0))
		ok(t, f.resume(0))
		f.start(nil)
		time.Sleep(20 * time.Second)
		if s := f.awaitBlock(control.BlockedRecord); s.Blocked.Offset != second.Offset || s.Blocked.Accepted {
			t.Errorf("got %+v, want a new block at offset %d", s.Blocked, second.Offset)
		}
		repeated := client.Internal.ResumeProcessor(t.Context(), f.c, "vehicles", control.ProcessorPosition{Offset: second.Offset - 1})
		wantError(t, repeated, client.ErrConflict, "not blocked at offset")
	})
}

func TestResetRebuildsTheStates(t *testing.T) {
	withFleet(t, shards{2, 2, 1}, func(t *testing.T, f *fleet) {
		ctx := t.Context()
		f.drive(1500, 1200)
		in := f.start(nil)
		f.wantExact()
		want := f.states()
		wantError(t, client.Internal.ResetProcessor(ctx, f.c, "vehicles"), client.ErrConflict, "is running")
		ok(t, in.stop())
		ok(t, client.Internal.ResetProcessor(ctx, f.c, "vehicles"))
		if doc, states := must(f.describe())(t), len(f.states()); doc.Lag != 1500 || states != 0 {
			t.Errorf("got a lag of %d and %d states after the reset", doc.Lag, states)
		}
		if cursors := must(f.c.Cursors(ctx, "trips"))(t); len(cursors) != 2 || cursors[0].Offset+cursors[1].Offset != 0 {
			t.Errorf("got the cursors %v after the reset, want one at the start of each shard", cursors)
		}
		f.start(nil)
		f.awaitIdle()
		for key, v := range f.states() {
			if want[key] == v {
				delete(want, key)
			}
		}
		if jobs := len(f.read("invoices")); len(want) > 0 || jobs != 3000 {
			t.Errorf("%d states differ, and got %d invoices, want 3000", len(want), jobs)
		}
	})
}

func TestResetAndDeleteApplyPendingEffectsFirst(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		ctx, revenue := t.Context(), f.c.Cache("revenue")
		must(revenue.Put(ctx, "total", []byte("junk")))(t)
		f.drive(1, 1)
		in := f.start(nil)
		f.awaitBlock(control.BlockedEffects)
		ok(t, in.stop())
		wantError(t, client.Internal.ResetProcessor(ctx, f.c, "vehicles"), client.ErrNotANumber, "does not accept effects")
		must(revenue.Delete(ctx, "total"))(t)
		ok(t, client.Internal.DeleteProcessor(ctx, f.c, "vehicles"))
		f.wantBilled()
	})
}

func TestDeletedProcessorCanStartAgain(t *testing.T) {
	withFleet(t, shards{2, 2, 2}, func(t *testing.T, f *fleet) {
		ctx := t.Context()
		in := f.start(nil)
		for range 3 {
			f.drive(20, 10)
			f.wantExact()
		}
		wantError(t, client.Internal.DeleteProcessor(ctx, f.c, "vehicles"), client.ErrConflict, "is running")
		ok(t, in.stop())
		ok(t, client.Internal.DeleteProcessor(ctx, f.c, "vehicles"))
		f.wantBilled()
		_, err := f.describe()
		wantError(t, err, client.ErrNotFound, "no processor")
		keys := must(f.c.Cache("vehicles").Count(ctx, client.Prefix("margay-processor/billing/")))(t)
		if cursors := must(f.c.Cursors(ctx, "trips"))(t); keys > 0 || len(cursors) > 0 {
			t.Errorf("%d keys and the cursors %v remain", keys, cursors)
		}
		wantError(t, f.start(nil).result(t), client.ErrConflict, "count records twice")
		must(f.c.Cache("vehicles").DeleteAll(ctx))(t)
		f.start(nil)
		f.awaitIdle()
		if jobs := len(f.read("invoices")); jobs != 120 || strings.Contains(f.logged(), "blocked") {
			t.Errorf("got %d invoices, want 120: %s", jobs, f.logged())
		}
	})
}

func TestResumePassesOutputsThatAreAheadOfTheState(t *testing.T) {
	withFleet(t, shards{1, 1, 2}, func(t *testing.T, f *fleet) {
		f.process(2)
		restore := f.backUp()
		f.process(3)
		restore()
		f.start(nil)
		if s := f.awaitBlock(control.BlockedDiverged); !strings.Contains(s.Blocked.Reason, "has effects of commits that the state has lost") {
			t.Errorf("got %+v", s.Blocked)
		}
		if jobs := len(f.read("invoices")); jobs != 5 {
			t.Errorf("got %d invoices before the resume, want 5", jobs)
		}
		ok(t, f.resume(0))
		f.awaitIdle()
		if trips, jobs := f.states()["van-0"].Trips, len(f.read("invoices")); trips != 5 || jobs != 8 {
			t.Errorf("got %d trips and %d invoices, want 5 and 8", trips, jobs)
		}
	})
}

const (
	definitionKey = "margay-processor/definition"
	checkpointKey = "margay-processor/billing/at/0/0"
)

// process bills more trips of one vehicle, and leaves no member.
func (f *fleet) process(trips int) {
	f.t.Helper()
	f.drive(trips, 1)
	in := f.start(nil)
	f.wantExact()
	ok(f.t, in.stop())
}

// backUp returns a function that writes the present state of one vehicle back, as a restore of only that cache would.
func (f *fleet) backUp() (restore func()) {
	ctx, vehicles := f.t.Context(), f.c.Cache("vehicles")
	backup := must(vehicles.GetMany(ctx, "van-0", checkpointKey, strings.Replace(checkpointKey, "/at/0/", "/at/1/", 1), definitionKey))(f.t)
	return func() {
		for key, e := range backup {
			must(vehicles.Put(ctx, key, e.Value))(f.t)
		}
	}
}

// cancelOnCursor is a log's writer, which cancels a context at the first message about a cursor.
type cancelOnCursor context.CancelFunc

func (cancel cancelOnCursor) Write(p []byte) (int, error) {
	if strings.Contains(string(p), "cursor") {
		cancel()
	}
	return len(p), nil
}

func TestInterruptedDeletionOnlyContinues(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		ctx := t.Context()
		f.process(3)
		// Without a grant for the cursor, the call logs a warning just before it removes the checkpoints.
		interrupted, cancel := context.WithCancel(ctx)
		defer cancel()
		c := f.node.Connect(client.WithLogger(slog.New(slog.NewTextHandler(cancelOnCursor(cancel), nil))),
			client.WithToken(f.node.Token("default", time.Hour,
				token.Grant{Actions: []token.Action{token.Read, token.Write}, Resource: "default/default/vehicles"},
				token.Grant{Actions: []token.Action{token.Publish}, Resource: "default/default/trips"})))
		if client.Internal.DeleteProcessor(interrupted, c, "vehicles") == nil {
			t.Fatal("the deletion was not interrupted")
		}
		must(f.c.Cache("vehicles").Delete(ctx, checkpointKey))(t) // its next step
		wantError(t, f.start(nil).result(t), client.ErrConflict, "has not finished")
		wantError(t, client.Internal.ResetProcessor(ctx, f.c, "vehicles"), client.ErrConflict, "has not finished")
		ok(t, client.Internal.DeleteProcessor(ctx, f.c, "vehicles"))
		f.wantBilled()
	})
}

// The member has started after the deletion has looked for members.
func TestBlockedMemberEndsWhenADeletionBegins(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		ctx, vehicles := t.Context(), f.c.Cache("vehicles")
		f.process(3)
		f.publish("van-0", []byte("junk"))
		in := f.start(nil)
		f.awaitBlock(control.BlockedRecord)
		definition := string(must(vehicles.Get(ctx, definitionKey))(t).Value)
		must(vehicles.Put(ctx, definitionKey, []byte(strings.Replace(definition, "{", `{"deleting":true,`, 1))))(t)
		must(vehicles.Delete(ctx, checkpointKey))(t)
		wantError(t, in.result(t), client.ErrDeleted, "was deleted")
		f.wantBilled()
	})
}

func TestStateFromBeforeADeletionIsExactOrBlocks(t *testing.T) {
	for _, lost := range []int{0, 2} {
		withFleet(t, oneShard, func(t *testing.T, f *fleet) {
			f.process(1)
			f.process(1)
			restore := f.backUp()
			f.process(lost)
			ok(t, client.Internal.DeleteProcessor(t.Context(), f.c, "vehicles"))
			restore()
			f.drive(1, 1)
			f.start(nil)
			if lost > 0 {
				f.awaitBlock(control.BlockedDiverged)
				ok(t, f.resume(0))
			}
			f.awaitIdle()
			if trips, jobs := f.states()["van-0"].Trips, len(f.read("invoices")); trips != 3+lost || jobs != 3+2*lost {
				t.Errorf("%d lost trips: got %d trips and %d invoices", lost, trips, jobs)
			}
		})
	}
}

func TestResetAndDeleteRepeatEffectsOnlyAfterAResume(t *testing.T) {
	for _, change := range []func(context.Context, *client.Client, string) error{client.Internal.ResetProcessor, client.Internal.DeleteProcessor} {
		withFleet(t, shards{2, 1, 1}, func(t *testing.T, f *fleet) {
			ctx, revenue := t.Context(), f.c.Cache("revenue")
			must(revenue.Put(ctx, "total", []byte("junk")))(t) // keeps the effects pending
			f.drive(1, 1)
			in := f.start(nil)
			f.awaitBlock(control.BlockedEffects)
			ok(t, in.stop())
			restore := f.backUp()
			must(revenue.Delete(ctx, "total"))(t)
			f.process(0)
			f.process(1)
			restore()
			wantError(t, change(ctx, f.c, "vehicles"), client.ErrConflict, "--accept-loss")
			f.awaitBlock(control.BlockedDiverged)
			in = f.start(nil)
			time.Sleep(10 * time.Second)
			blocked := f.awaitBlock(control.BlockedDiverged) // the refusal has not blocked the other shard
			ok(t, in.stop())
			f.wantRevenue(3)
			wantError(t, f.resume(), client.ErrBadRequest, "empty")
			ok(t, f.resume(blocked.Shard))
			ok(t, change(ctx, f.c, "vehicles"))
			f.wantRevenue(4) // the first trip's cent is repeated
		})
	}
}

func TestForgedDefinitionIsRefused(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		for _, definition := range []string{
			`{"name": "a\u001b[2J", "input": "default/default/trips"}`,
			`{"name": "billing", "input": "default/default/\u001b[2J"}`,
			`{"name": "billing", "input": "default/default/trips", "starts": [0` + strings.Repeat(",0", 100_000) + `]}`,
		} {
			must(f.c.Cache("vehicles").Put(t.Context(), "margay-processor/definition", []byte(definition)))(t)
			_, err := f.describe()
			wantError(t, err, client.ErrBadRequest, "not a processor's definition")
		}
	})
}
