// SPDX-License-Identifier: Apache-2.0

package processors_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/wire"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// misbehave does what a trip's note asks for, after the usual handler has changed the state and added effects.
func misbehave(c *client.Client) handler {
	jobs := c.QueueOf[string]("invoices")
	return bill(c, func(_ context.Context, tx *client.Tx, t trip, v *vehicle) error {
		switch t.Note {
		case "reject":
			return client.RejectMessage(errors.New("no such depot"))
		case "fail":
			return errors.New("the tariff service is down")
		case "panic":
			panic("no tariff")
		case "many":
			for range 1000 {
				tx.Push(jobs, "", "job")
			}
		case "large effect":
			tx.Push(jobs, "", strings.Repeat("x", 4<<20))
		case "large state":
			v.Pad = strings.Repeat("x", 4<<20)
		case "long key":
			tx.Push(jobs, strings.Repeat("k", 5000), "job")
		case "condition":
			tx.Push(jobs, "k", "job", client.IfAbsent())
		case "reserved":
			tx.Add(c.Cache("vehicles"), wire.ProcessorPrefix+"definition", 1)
		case "overflow":
			tx.Add(c.Cache("revenue"), "total", math.MaxInt64)
		case "text":
			tx.Publish(c.StreamOf[string]("revenue"), "total", "text")
			tx.Add(c.Cache("revenue"), "total", 1)
		case "no cache":
			tx.Add(c.Cache("invoices"), "total", 1)
		case "missing":
			tx.Push(c.QueueOf[string]("nowhere"), "", "job")
		}
		return nil
	})
}

type badRecord struct {
	name, key     string
	value         []byte
	cause, reason string
}

func note(text, cause, reason string) badRecord {
	return badRecord{text, "van-0", fmt.Appendf(nil, `{"Cents":1000,"Note":%q}`, text), cause, reason}
}

func badRecords() []badRecord {
	return []badRecord{
		{"undecodable", "van-0", []byte(`{"Cents":12345.678}`), control.BlockedRecord, "not a valid processors_test.trip: it does not decode"},
		{"null", "van-0", []byte("null"), control.BlockedRecord, "it is null"},
		{"tombstone", "van-0", nil, control.BlockedRecord, "it is a tombstone"},
		{"no key", "", []byte("{}"), control.BlockedRecord, "key is missing"},
		{"reserved key", wire.ProcessorPrefix + "definition", []byte("{}"), control.BlockedRecord, "reserved"},
		note("reject", control.BlockedRecord, "rejected it: no such depot"),
		note("many", control.BlockedRecord, "1002 effects"),
		note("large effect", control.BlockedRecord, "exceed the limit"),
		note("large state", control.BlockedRecord, "exceed the limit"),
		note("long key", control.BlockedRecord, "key of 5000 bytes"),
		note("condition", control.BlockedRecord, "condition"),
		note("reserved", control.BlockedRecord, "reserved"),
		note("overflow", control.BlockedRecord, "overflow"),
		note("text", control.BlockedRecord, "not a number"),
		note("no cache", control.BlockedHandler, "not a cache"),
		note("fail", control.BlockedHandler, "the tariff service is down"),
		note("panic", control.BlockedHandler, "panic: no tariff"),
		note("missing", control.BlockedDestination, "nowhere"),
	}
}

func TestBadRecordBlocksUntilItIsPassed(t *testing.T) {
	withFleet(t, shards{1, 2, 1}, func(t *testing.T, f *fleet) {
		c := f.connect()
		for _, bad := range badRecords() {
			f.drive(5, 2)
			at := f.publish(bad.key, bad.value)
			next := f.publish("van-0", []byte(`{"Cents":3}`))
			in := f.run(c, misbehave(c))
			s := f.awaitBlock(bad.cause)
			if s.Offset != at.Offset || s.Blocked.Offset != at.Offset || s.Lag != next.Offset+1-at.Offset || !strings.Contains(s.Blocked.Reason, bad.reason) {
				t.Errorf("%s at offset %d: got %+v with %+v", bad.name, at.Offset, s, s.Blocked)
			}
			time.Sleep(5 * time.Second)
			f.wantBilled()
			if !strings.Contains(f.logged(), fmt.Sprintf("offset=%d cause=%s", at.Offset, bad.cause)) {
				t.Errorf("%s is not in the log: %s", bad.name, f.logged())
			}
			if strings.Contains(s.Blocked.Reason+f.logged(), "12345.678") {
				t.Errorf("a value is quoted in %q, or in the log: %s", s.Blocked.Reason, f.logged())
			}
			ok(t, f.resume(0))
			f.billed["van-0"] = append(f.billed["van-0"], 3)
			f.wantExact()
			ok(t, in.stop())
		}
	})
}

func TestRejectToTakesOnlyBadRecords(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		must(f.admin.CreateQueue(t.Context(), admin.QueueSpec{Name: "rejects"}))(t)
		var want []badRecord
		var offsets []uint64
		for _, bad := range badRecords() {
			if bad.cause == control.BlockedRecord {
				f.drive(3, 2)
				want, offsets = append(want, bad), append(offsets, f.publish(bad.key, bad.value).Offset)
			}
		}
		f.drive(3, 2)
		f.publish("van-0", []byte(`{"Note":"fail"}`))
		c := f.connect()
		f.run(c, misbehave(c), client.RejectTo(c.Queue("rejects")))
		f.awaitBlock(control.BlockedHandler)
		f.wantBilled()
		got := f.read("rejects")
		if len(got) != len(want) {
			t.Fatalf("got %d rejected records, want %d", len(got), len(want))
		}
		for i, rec := range got {
			headers := fmt.Sprintf("%s", rec.Headers)
			from := fmt.Sprintf("{rejected-from default/default/trips/0/%d}", offsets[i])
			if string(rec.Key) != want[i].key || string(rec.Value) != string(want[i].value) || !strings.Contains(headers, from) || !strings.Contains(headers, want[i].reason) {
				t.Errorf("%s: got key %q, value %q and headers %s", want[i].name, rec.Key, rec.Value, headers)
			}
		}
	})
}

func TestBlockedShardLeavesTheOthersRunning(t *testing.T) {
	withFleet(t, shards{2, 1, 1}, func(t *testing.T, f *fleet) {
		var repaired atomic.Bool
		f.start(func(_ context.Context, _ *client.Tx, t trip, _ *vehicle) error {
			if t.Note != "" && !repaired.Load() {
				return errors.New("not yet")
			}
			return nil
		})
		bad := f.publish("van-0", []byte(`{"Cents":9,"Note":"later"}`))
		f.billed["van-0"] = []int64{9}
		f.drive(100, 20)
		f.awaitBlock(control.BlockedHandler)
		time.Sleep(2 * time.Second)
		if other := must(f.describe())(t).Shards[1-bad.Shard]; other.Lag > 0 || other.Offset == 0 {
			t.Errorf("got %+v for the other shard", other)
		}
		repaired.Store(true)
		f.wantExact()
	})
}

func TestUndecodableStateBlocksUntilItIsRepaired(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		must(f.c.Cache("vehicles").Put(t.Context(), "van-1", []byte("junk")))(t)
		f.drive(6, 2)
		c := f.connect()
		f.run(c, bill(c, nil), client.RejectTo(c.Queue("invoices")))
		if s := f.awaitBlock(control.BlockedState); s.Offset != 1 {
			t.Errorf("got %+v, want a block at offset 1", s)
		}
		must(f.c.Cache("vehicles").Delete(t.Context(), "van-1"))(t)
		f.wantExact()
	})
}

func TestRefusedEffectsBlockUntilTheyAreRepaired(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		ctx, revenue := t.Context(), f.c.Cache("revenue")
		wantRefusal := func(code string) {
			t.Helper()
			if s := f.awaitBlock(control.BlockedEffects); !strings.Contains(s.Blocked.Reason, code) {
				t.Errorf("got %+v, want %s", s.Blocked, code)
			}
			wantError(t, f.resume(0), client.ErrConflict, "repaired")
		}
		must(f.admin.UpdateCache(ctx, "revenue", 0, admin.CachePatch{MaxKeys: new(int64(1))}))(t)
		must(revenue.Put(ctx, "other", []byte("1")))(t)
		f.drive(10, 2)
		in := f.start(nil)
		wantRefusal("too_many")
		must(revenue.Delete(ctx, "other"))(t)
		f.wantExact()

		total := must(revenue.Get(ctx, "total"))(t).Value
		must(revenue.Put(ctx, "total", []byte("junk")))(t)
		f.drive(10, 2)
		wantRefusal("not_a_number")
		must(revenue.Put(ctx, "total", total))(t)
		f.wantExact()
		ok(t, in.stop())

		grants := func(action token.Action, log string) *client.Client {
			return f.connect(client.WithToken(f.node.Token("default", time.Hour,
				token.Grant{Actions: []token.Action{token.Subscribe}, Resource: "default/default/trips"},
				token.Grant{Actions: []token.Action{token.Read, token.Write}, Resource: "default/default/vehicles"},
				token.Grant{Actions: []token.Action{token.Read, token.Write}, Resource: "default/default/revenue"},
				token.Grant{Actions: []token.Action{action}, Resource: "default/default/" + log})))
		}
		c := grants(token.Subscribe, "invoices")
		in = f.run(c, bill(c, nil))
		f.drive(10, 2)
		wantRefusal("permission_denied")
		ok(t, in.stop())
		c = grants(token.Publish, "other") // a log that the client may not see has not been deleted
		in = f.run(c, bill(c, nil))
		time.Sleep(10 * time.Second)
		wantRefusal("permission_denied")
		ok(t, in.stop())
		c = grants(token.Publish, "invoices")
		f.run(c, bill(c, nil))
		f.wantExact()
	})
}

func TestFullQueueBlocksUntilItHasSpace(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		ctx := t.Context()
		must(f.admin.CreateQueue(ctx, admin.QueueSpec{Name: "small", MaxBytes: new(int64(64 << 10)), SegmentBytes: new(int64(4 << 10))}))(t)
		c := f.connect()
		f.run(c, bill(c, func(_ context.Context, tx *client.Tx, _ trip, _ *vehicle) error {
			tx.Push(c.QueueOf[string]("small"), "", strings.Repeat("x", 20<<10))
			return nil
		}))
		for range 8 {
			f.drive(1, 1)
			time.Sleep(time.Second)
		}
		if s := f.awaitBlock(control.BlockedEffects); !strings.Contains(s.Blocked.Reason, "storage_full") {
			t.Errorf("got %+v", s.Blocked)
		}
		must(f.admin.UpdateQueue(ctx, "small", 0, admin.QueuePatch{MaxBytes: new(int64(1 << 20))}))(t)
		f.wantExact()
		if got := len(f.read("small")); got != 8 {
			t.Errorf("got %d jobs, want 8", got)
		}
	})
}

func TestFullStateBlocksAfterTheRecordsThatFit(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		must(f.admin.UpdateCache(t.Context(), "vehicles", 0, admin.CachePatch{MaxKeys: new(int64(20))}))(t)
		f.drive(100, 50)
		f.start(nil)
		f.eventually(func() error {
			if got := len(f.states()); got < 14 || !strings.Contains(f.logged(), "cause="+control.BlockedCommit) {
				return fmt.Errorf("got %d states", got)
			}
			return nil
		})
		time.Sleep(10 * time.Second)
		f.awaitBlock(control.BlockedCommit)
		must(f.admin.UpdateCache(t.Context(), "vehicles", 0, admin.CachePatch{MaxKeys: new(int64(100))}))(t)
		f.wantExact()
	})
}

func TestTrimmedInputBlocks(t *testing.T) {
	withFleet(t, shards{1, 2, 1}, func(t *testing.T, f *fleet) {
		f.publish("before the start", []byte("junk"))
		must(f.c.Trim(t.Context(), "trips", client.TrimBeforeOffset(0, 1)))(t)
		f.drive(4, 2)
		in := f.start(nil)
		f.wantExact()
		ok(t, in.stop())
		lost := f.publish("van-0", []byte(`{"Cents":1}`))
		must(f.c.Trim(t.Context(), "trips", client.TrimBeforeOffset(0, lost.Offset+1)))(t)
		f.start(nil)
		if s := f.awaitBlock(control.BlockedGap); s.Blocked.Offset != lost.Offset {
			t.Errorf("got %+v, want a block at offset %d", s.Blocked, lost.Offset)
		}
		f.drive(4, 2)
		time.Sleep(10 * time.Second)
		f.awaitBlock(control.BlockedGap)
		ok(t, f.resume(0))
		f.wantExact()
	})
}

func TestRecreatedInputBlocks(t *testing.T) {
	withFleet(t, shards{1, 2, 1}, func(t *testing.T, f *fleet) {
		f.drive(10, 2)
		f.start(nil)
		f.wantExact()
		ok(t, f.admin.DeleteStream(t.Context(), "trips", 0))
		f.awaitBlock(control.BlockedInput)
		if doc := must(f.describe())(t); doc.LagUnknown == "" {
			t.Errorf("got %+v, want an unknown lag", doc)
		}
		must(f.admin.CreateStream(t.Context(), admin.StreamSpec{Name: "trips"}))(t)
		f.drive(4, 2)
		f.awaitBlock(control.BlockedRecreated)
		ok(t, f.resume(0))
		f.wantExact()
	})
}

func TestRecordAfterADestinationIsRecreatedHasItsEffect(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		ctx := t.Context()
		f.start(nil)
		f.awaitIdle()
		f.publish("van-0", []byte(`{"Cents":1}`))
		time.Sleep(100 * time.Millisecond) // the owner has just looked up the destination
		ok(t, f.admin.DeleteCache(ctx, "revenue", 0))
		must(f.admin.CreateCache(ctx, admin.CacheSpec{Name: "revenue"}))(t)
		f.publish("van-0", []byte(`{"Cents":500}`))
		f.awaitIdle()
		if total := f.revenue(); total != 500 {
			t.Errorf("got a revenue of %d, want 500", total)
		}
	})
}

func TestDeletedDestinationLosesOnlyItsPendingEffects(t *testing.T) {
	withFleet(t, oneShard, func(t *testing.T, f *fleet) {
		ctx := t.Context()
		must(f.c.Cache("revenue").Put(ctx, "total", []byte("junk")))(t)
		f.drive(3, 1)
		f.start(nil)
		f.awaitBlock(control.BlockedEffects)
		ok(t, f.admin.DeleteCache(ctx, "revenue", 0))
		must(f.admin.CreateCache(ctx, admin.CacheSpec{Name: "revenue"}))(t)
		f.awaitIdle()
		f.publish("van-0", []byte(`{"Cents":500}`))
		f.awaitIdle()
		if total, jobs := f.revenue(), len(f.read("invoices")); total != 500 || jobs != 4 {
			t.Errorf("got a revenue of %d and %d invoices, want 500 and 4", total, jobs)
		}
		if !strings.Contains(f.logged(), "drops effects") {
			t.Errorf("the loss is not in the log: %s", f.logged())
		}
	})
}
