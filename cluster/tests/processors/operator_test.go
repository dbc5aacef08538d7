// SPDX-License-Identifier: Apache-2.0

package processors_test

import (
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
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
		f.start(nil)
		f.awaitIdle()
		if jobs := len(f.read("invoices")); jobs != 120 || strings.Contains(f.logged(), "blocked") {
			t.Errorf("got %d invoices, want 120: %s", jobs, f.logged())
		}
	})
}

// Writing back the earlier values has the same result as a restore of only the state.
func TestResumePassesOutputsThatAreAheadOfTheState(t *testing.T) {
	withFleet(t, shards{1, 1, 2}, func(t *testing.T, f *fleet) {
		ctx, vehicles := t.Context(), f.c.Cache("vehicles")
		process := func(trips int) {
			f.drive(trips, 1)
			in := f.start(nil)
			f.wantExact()
			ok(t, in.stop())
		}
		process(2)
		backup := must(vehicles.GetMany(ctx, "van-0", "margay-processor/billing/at/0/0"))(t)
		process(3)
		for key, e := range backup {
			must(vehicles.Put(ctx, key, e.Value))(t)
		}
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
