// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"context"
	"slices"
	"testing"
	"time"

	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

var (
	cacheLog = control.Log{ID: batch.LogID{1}, Tenant: token.SystemTenant, Namespace: "_kafka", Name: "_groups"}
	topicLog = control.Log{ID: batch.LogID{2}, Tenant: "a", Namespace: "b", Name: "out"}
	id       = groupstore.Name{Tenant: "a", Namespace: "b", Group: "id/1"}
	group    = groupstore.Name{Tenant: "a", Namespace: "b", Group: "g"}
	producer = txn.Identity{Producer: 7}
	// shards holds the two partitions, the group and the coordinator.
	shards = [4]control.ShardRef{
		{Log: topicLog.ID}, {Log: topicLog.ID, Shard: 1}, {Log: cacheLog.ID, Shard: group.Shard()}, {Log: cacheLog.ID, Shard: id.Shard()},
	}
)

// primary writes logs as brokers do.
type primary struct {
	*testing.T
	now  time.Time
	logs Appends
}

func newPrimary(t *testing.T) *primary { return &primary{t, time.Unix(1e9, 0), Appends{}} }

func (p *primary) must(_ any, err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p *primary) append(ref control.ShardRef, b batch.Batch) {
	b.Assign(batch.Assigned{Sequence: uint64(len(p.logs[ref]) + 1), Generation: 1, AppendTime: p.now.UnixMicro()})
	p.logs[ref] = append(p.logs[ref], b)
}

// transact appends three batches to each shard: a participant's opening, content and end, and the
// coordinator's beginning, decision and completion.
func (p *primary) transact(number uint64, decision, completion txn.State) {
	store := groupstore.Store{Call: func(_ context.Context, shard uint32, request, _ wire.Frame) error {
		p.append(control.ShardRef{Log: cacheLog.ID, Shard: shard}, request.(*wire.Publish).Batch)
		return nil
	}}
	t := txn.Transaction{Identity: producer, Number: number, Started: p.now, Participants: []txn.Participant{
		{Topic: "out", Log: topicLog.ID}, {Topic: "out", Log: topicLog.ID, Shard: 1}, {Group: group.Group},
	}}
	for _, t.State = range []txn.State{txn.Ongoing, decision, completion} {
		p.must(store.WriteTransactional(p.Context(), id, groupstore.Fence{}, &txn.Record{Identity: producer, Transaction: t}))
	}
	for _, state := range []batch.SlotState{batch.SlotOpen, batch.SlotOpen, t.Op()} {
		s := groupstore.Slot{Name: id.Group, Identity: producer, Number: number, State: state}
		p.must(store.Write(p.Context(), group, groupstore.Fence{}, groupstore.Change{Slots: []groupstore.Slot{s}}))
	}
	for _, ref := range shards[:2] {
		s := batch.Slot{Producer: protocol.SlotProducer(producer.Producer), Name: id.Group, Number: number, Since: p.now.UnixMicro()}
		builder := batch.NewBuilder(batch.Limits{})
		p.must(nil, builder.Add(batch.Record{Value: []byte("x")}))
		records, err := builder.Build(s.Producer, number, batch.None)
		p.must(records, err)
		p.append(ref, batch.BuildControl(s))
		p.append(ref, batch.BuildStaged(records))
		s.State = t.Op()
		p.append(ref, batch.BuildControl(s))
	}
}

func (p *primary) plan(restored time.Time) (Findings, Appends) {
	c := Copy{Logs: []control.Log{cacheLog, topicLog}, Restored: restored, Partitions: map[control.ShardRef]*Partition{}}
	c.WalkCache = func(ref control.ShardRef, visit func(batch.Batch) error) error {
		for _, b := range p.logs[ref] {
			p.must(nil, visit(b))
		}
		return nil
	}
	for _, ref := range shards[:2] {
		c.Partitions[ref] = &Partition{}
		p.must(nil, c.WalkCache(ref, c.Partitions[ref].Replay))
	}
	found, appends, err := Plan(p.Context(), c)
	p.must(found, err)
	return found, appends
}

func TestEveryCombinationOfPrefixesIsCompletedOrNamed(t *testing.T) {
	p := newPrimary(t)
	p.transact(1, txn.Committing, txn.Committed)
	p.transact(2, txn.Aborting, txn.Aborted)
	p.transact(3, txn.Committing, txn.Committed)
	for n := range 10_000 {
		lengths := [4]int{n % 10, n / 10 % 10, n / 100 % 10, n / 1000}
		standby := newPrimary(t)
		for i, ref := range shards {
			standby.logs[ref] = slices.Clip(p.logs[ref][:lengths[i]])
		}
		found, appends := standby.plan(time.Time{})
		for number := 1; number <= 3; number++ {
			end := 3 * number
			named := slices.ContainsFunc(found.Transactions, func(x Transactions) bool { return int(x.First) <= number && number <= int(x.Last) })
			whole, decided := slices.Min(lengths[:3]) >= end, lengths[3] >= end-1
			committed := number != 2 && (decided || slices.Max(lengths[:3]) >= end)
			if (committed && !whole && !named) || (whole && decided && named) {
				t.Fatalf("lengths %v: transaction %d has the findings %+v", lengths, number, found)
			}
			proven := number != 2 && (decided || slices.Max(lengths[:2]) >= end || lengths[2] == end)
			for i, ref := range shards[:3] {
				if open := lengths[i] > end-3 && lengths[i] < end; open && proven != (len(appends[ref]) > 0) {
					t.Fatalf("lengths %v: participant %d of transaction %d gets %d batches", lengths, i, number, len(appends[ref]))
				}
			}
		}
		for ref, batches := range appends {
			standby.append(ref, batches[0])
		}
		if len(appends) == 0 {
			continue
		}
		if _, again := standby.plan(time.Time{}); len(again) > 0 {
			t.Fatalf("lengths %v: a second plan appends again", lengths)
		}
	}
}

func TestOldTransactionsAreNotNamed(t *testing.T) {
	for i, ref := range shards {
		p := newPrimary(t)
		p.transact(1, txn.Committing, txn.Committed)
		p.logs[ref] = nil
		p.now = p.now.Add(txn.SlotIdle)
		if found, _ := p.plan(p.now); len(found.Transactions) > 0 {
			t.Errorf("shard %d lost a transaction in an earlier promotion: %+v", i, found)
		}
		p.append(ref, batch.BuildCheckpoint()[0])
		if found, _ := p.plan(time.Time{}); len(found.Transactions) > 0 {
			t.Errorf("shard %d has forgotten a transaction: %+v", i, found)
		}
	}
}
