// SPDX-License-Identifier: Apache-2.0

package txncoordinator

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

var id = groupstore.Name{Tenant: "acme", Namespace: "prod", Group: "billing"}

// rig is a shard's cache and one participant.
type rig struct {
	t *testing.T
	*Shard
	producer txn.Request
	limits   batch.Limits

	mu        sync.Mutex
	keys      map[string]wire.Entry
	offset    uint64
	otherIDs  uint64 // number of the tenant's other transactional ids
	loseAck   bool   // the next write is stored, but its response is lost
	down      bool   // the participant
	full      bool   // the participant opens no slot
	delivered []batch.SlotState
}

func run(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, keys: map[string]wire.Entry{}}
		r.start()
		defer func() { r.Close() }()
		test(r)
	})
}

func (r *rig) start() {
	r.Shard = Start(r.t.Context(), Config{
		Store: groupstore.Store{Call: r.call, Limits: r.limits}, Index: id.Shard(),
		Deliver: r.deliver, Warn: func(string, ...any) {},
	})
}

func (r *rig) set(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
}

func (r *rig) call(_ context.Context, _ uint32, request, response wire.Frame) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch f := request.(type) {
	case *wire.Get:
		*response.(*wire.Got) = wire.Got{Generation: 1, Entries: []wire.Entry{r.keys[string(f.Keys[0])]}}
	case *wire.Count:
		response.(*wire.Counted).Count = r.otherIDs
	case *wire.List:
		for key, e := range r.keys {
			if strings.HasPrefix(key, f.Filter.Value) {
				response.(*wire.Listed).Entries = append(response.(*wire.Listed).Entries, e)
			}
		}
	case *wire.Publish:
		return r.publish(f, response.(*wire.Published))
	}
	return nil
}

func (r *rig) publish(f *wire.Publish, done *wire.Published) error {
	done.BaseOffset, done.Generation = r.offset, 1
	var record batch.Record
	for records := f.Batch.Records(); ; r.offset++ {
		if more, _ := records.Next(&record); !more {
			break
		}
		old, exists := r.keys[string(record.Key)]
		if version := f.Conditions[0].Version; r.offset == done.BaseOffset && ((exists && old.Version() != version) || (!exists && version != 0)) {
			return code.New(code.Conflict, "the key has changed")
		}
		r.keys[string(record.Key)] = wire.Entry{Kind: wire.EntryValue, Key: record.Key, Value: record.Value, Offset: r.offset, Generation: 1, AppendTime: record.Timestamp}
		if record.Value == nil {
			delete(r.keys, string(record.Key))
		}
	}
	if r.loseAck {
		r.loseAck = false
		return code.New(code.OutcomeUnknown, "the response is lost")
	}
	return nil
}

func (r *rig) deliver(_ context.Context, _ groupstore.Name, call txn.Call) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.down {
		return code.New(code.Unavailable, "the shard has no leader")
	}
	if r.full && call.Change.State == batch.SlotOpen {
		return code.New(code.ProducersFull, "the shard has reached its limit")
	}
	r.delivered = slices.Compact(append(r.delivered, call.Change.State))
	return nil
}

func (r *rig) expect(what string, got, want int16) {
	r.t.Helper()
	if got != want {
		r.t.Fatalf("%s: got code %d, want %d", what, got, want)
	}
}

// expectDelivered lets a few seconds pass, and compares what the participant has been told.
func (r *rig) expectDelivered(want ...batch.SlotState) {
	r.t.Helper()
	time.Sleep(2*pollInterval + time.Millisecond)
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Equal(r.delivered, want) {
		r.t.Errorf("the participant was told %v, want %v", r.delivered, want)
	}
}

func (r *rig) reconnect() { r.producer.Connection++ }

func (r *rig) initialize() {
	r.t.Helper()
	r.reconnect()
	var code int16
	r.producer.Identity, code = r.Init(r.t.Context(), id, txn.Identity{Producer: -1, Epoch: -1}, time.Minute)
	r.expect("Init", code, errcode.None)
}

func (r *rig) begin() {
	r.t.Helper()
	r.expect("Add", r.Add(r.t.Context(), id, r.producer, []txn.Participant{{Topic: "t"}}), errcode.None)
}

func (r *rig) commit() int16 { return r.End(r.t.Context(), id, r.producer, true) }

func TestDecisionInDoubtIsFinishedWithoutItsClient(t *testing.T) {
	run(t, func(r *rig) {
		r.initialize()
		r.begin()
		r.set(func() { r.loseAck = true })
		r.expect("a commit in doubt", r.commit(), errcode.NotCoordinator)
		r.expectDelivered(batch.SlotOpen, batch.SlotCommitted)
		r.expect("its retry on the same connection", r.commit(), errcode.None)
	})
}

func TestCommitOutlastsAnUnavailableParticipantAndItsCoordinator(t *testing.T) {
	run(t, func(r *rig) {
		r.initialize()
		r.begin()
		r.set(func() { r.down = true })
		r.expect("commit", r.commit(), errcode.None)
		r.expect("its retry", r.commit(), errcode.None)
		r.expect("the next transaction", r.Add(r.t.Context(), id, r.producer, nil), errcode.ConcurrentTransactions)
		time.Sleep(time.Hour) // far beyond its timeout
		r.Close()
		r.start()
		r.set(func() { r.down = false })
		r.expectDelivered(batch.SlotOpen, batch.SlotCommitted)
	})
}

func TestSuccessorTimesOutATransaction(t *testing.T) {
	run(t, func(r *rig) {
		r.initialize()
		r.begin()
		r.Close()
		r.start()
		r.expectDelivered(batch.SlotOpen)
		time.Sleep(time.Minute)
		r.expectDelivered(batch.SlotOpen, batch.SlotAborted)
	})
}

func TestCoordinatorNoticesAnOperatorsAbort(t *testing.T) {
	run(t, func(r *rig) {
		r.initialize()
		r.begin()
		if err := r.cfg.Store.AbortTransaction(r.t.Context(), id); err != nil {
			r.t.Fatal(err)
		}
		r.expectDelivered(batch.SlotOpen, batch.SlotAborted)
		r.expect("commit", r.commit(), errcode.ProducerFenced)
		_, code := r.Init(r.t.Context(), id, r.producer.Identity, time.Minute)
		r.expect("resume", code, errcode.ProducerFenced)
	})
}

func TestIdleIDLeavesTheMemoryAndKeepsItsFloor(t *testing.T) {
	run(t, func(r *rig) {
		r.initialize()
		replaced := r.producer
		r.reconnect()
		r.begin()
		r.expect("commit", r.commit(), errcode.None)
		time.Sleep(2*linger + time.Millisecond)
		if r.ids.Has(id) {
			r.t.Error("an idle id stays in memory")
		}
		r.expect("a late request", r.Add(r.t.Context(), id, replaced, nil), txn.Replaced)
		r.begin()
	})
}

func TestTenantAtItsLimitKeepsUsingItsIDs(t *testing.T) {
	run(t, func(r *rig) {
		r.set(func() { r.otherIDs = TenantIDs - 1 })
		r.initialize()
		other := id
		other.Group = "new"
		_, code := r.Init(r.t.Context(), other, txn.Identity{Producer: -1}, time.Minute)
		r.expect("a new id", code, errcode.TransactionalIDAuthorizationFailed)
		r.initialize()

		time.Sleep(countInterval + time.Millisecond) // an id has expired
		_, code = r.Init(r.t.Context(), other, txn.Identity{Producer: -1}, time.Minute)
		r.expect("a new id below the limit", code, errcode.None)
	})
}

func TestOldestFinishedIDsMakeRoomForNewOnes(t *testing.T) {
	run(t, func(r *rig) {
		named := func(name string) groupstore.Name {
			return groupstore.Name{Tenant: id.Tenant, Namespace: id.Namespace, Group: name}
		}
		initialize := func(name string) int16 {
			_, code := r.Init(r.t.Context(), named(name), txn.Identity{Producer: -1}, time.Minute)
			return code
		}
		expectStored := func(want ...string) {
			t.Helper()
			var got []string
			_ = r.cfg.Store.EachTransactional(t.Context(), 0, "", "", func(x groupstore.Transactional) { got = append(got, x.Name.Group) })
			if slices.Sort(got); !slices.Equal(got, want) {
				t.Fatalf("the ids are %q, want %q", got, want)
			}
		}
		r.initialize()
		r.begin()
		r.set(func() { r.down = true })
		r.expect("commit", r.commit(), errcode.None) // the oldest id stays unfinished
		for _, name := range []string{"c", "b", "a"} {
			r.expect(name, initialize(name), errcode.None)
		}
		r.set(func() { r.otherIDs = TenantIDs })
		time.Sleep(MinIdle)
		r.expect("a new id", initialize("x"), errcode.None)
		expectStored("a", "b", "billing", "x")
		r.expect("an id that was due next", initialize("b"), errcode.None)
		r.expect("another new id", initialize("y"), errcode.None)
		expectStored("b", "billing", "x", "y")
		r.expect("a new id while all are in use", initialize("z"), errcode.TransactionalIDAuthorizationFailed)
	})
}

func TestTransactionCannotOutgrowTheBrokersRecordLimit(t *testing.T) {
	run(t, func(r *rig) {
		r.Close()
		r.limits.Record = 16 << 10
		r.start()
		r.initialize()
		code, added := errcode.None, uint32(0)
		for ; code == errcode.None; added++ {
			code = r.Add(r.t.Context(), id, r.producer, []txn.Participant{{Topic: "orders", Log: batch.LogID{1}, Shard: added}})
		}
		if code != errcode.PolicyViolation || added < 10 {
			r.t.Errorf("partition %d got code %d", added, code)
		}
		time.Sleep(time.Minute) // an abort after a timeout makes the record longest
		r.expectDelivered(batch.SlotOpen, batch.SlotAborted)
	})
}

func TestOpeningAtALimitFailsAtOnce(t *testing.T) {
	for want, p := range map[int16]txn.Participant{errcode.PolicyViolation: {Topic: "t"}, errcode.GroupAuthorizationFailed: {Group: "g"}} {
		run(t, func(r *rig) {
			add := func() int16 { return r.Add(r.t.Context(), id, r.producer, []txn.Participant{p}) }
			r.initialize()
			r.set(func() { r.full = true })
			r.expect("Add", add(), want)
			r.expect("its retry", add(), want)
			r.expect("abort", r.End(r.t.Context(), id, r.producer, false), errcode.None)
			r.expectDelivered(batch.SlotAborted)

			r.expect("Add in the next transaction", add(), want)
			r.set(func() { r.full = false })
			r.expect("Add below the limit", add(), errcode.None)
			r.expect("commit", r.commit(), errcode.None)
			r.expectDelivered(batch.SlotAborted, batch.SlotOpen, batch.SlotCommitted)
		})
	}
}
