// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// longAfter tells a shard that has forgotten a transaction from one that has not seen it, in microseconds.
// Nothing is forgotten within [txn.SlotIdle], and the brokers' clocks differ by far less than half of that.
// It affects only what is reported.
const longAfter = int64(txn.SlotIdle / 2 / time.Microsecond)

// transactionKey identifies a transaction. The producer is that of a [batch.Slot].
type transactionKey struct{ producer, number uint64 }

// slotKey identifies a producer's slot in either a partition or a group.
type slotKey struct {
	producer  uint64
	partition control.ShardRef
	group     string
}

// slot is the last that a participant knows of a producer.
type slot struct {
	id          groupstore.Name
	participant string
	number      uint64
	state       batch.SlotState
	since       int64
}

func describe(p txn.Participant) string {
	if p.Group != "" {
		return "group " + p.Group
	}
	return fmt.Sprintf("%s/%d", p.Topic, p.Shard)
}

// collectSlots lists the slots of all participants, and the outcomes that they prove.
func (p *planner) collectSlots() {
	for ref, partition := range p.Partitions {
		l := p.logs[ref.Log]
		participant := describe(txn.Participant{Topic: cmp.Or(l.KafkaName, l.Name), Shard: ref.Shard})
		for producer, s := range partition.slots {
			id := groupstore.Name{Tenant: l.Tenant, Namespace: l.Namespace, Group: s.Name}
			p.slots[slotKey{producer: producer, partition: ref}] = slot{id, participant, s.Number, s.State, s.Since}
		}
	}
	for name, g := range p.image.Groups {
		participant := describe(txn.Participant{Group: name.Group})
		for _, s := range g.Slots {
			id := groupstore.Name{Tenant: name.Tenant, Namespace: name.Namespace, Group: s.Name}
			key := slotKey{producer: protocol.SlotProducer(s.Producer), group: name.Group}
			p.slots[key] = slot{id, participant, s.Number, s.State, s.Since}
		}
	}
	for key, s := range p.slots {
		if s.state == batch.SlotOpen {
			p.outcomes[transactionKey{key.producer, s.number}] = batch.SlotOpen
		}
	}
	for key, s := range p.slots {
		// Only a commit proves the decision: a participant may abort a slot that was opened late.
		if s.state == batch.SlotCommitted {
			p.learn(transactionKey{key.producer, s.number}, s.state)
		}
		if key.group == "" {
			for _, number := range p.Partitions[key.partition].commits[key.producer] {
				p.learn(transactionKey{key.producer, number}, batch.SlotCommitted)
			}
		}
	}
}

// learn notes the outcome of a transaction, if a slot waits for it.
func (p *planner) learn(t transactionKey, outcome batch.SlotState) {
	if known, wanted := p.outcomes[t]; wanted && known == batch.SlotOpen {
		p.outcomes[t] = outcome
	}
}

// checkDecision is step 2, for one record of the cache.
func (p *planner) checkDecision(e *wire.Entry) error {
	id, record, err := groupstore.DecodeTransactional(e)
	if err != nil || record == nil {
		return err
	}
	t := &record.Transaction
	key := transactionKey{protocol.SlotProducer(t.Producer), t.Number}
	p.learn(key, t.Op())
	if t.State != txn.Committing || t.Started.Before(p.Restored) {
		return nil
	}
	for _, participant := range t.Participants {
		if p.lacks(id, participant, key, e.AppendTime) {
			found := p.name(id, t.Number, t.Number, t.Started.UnixMicro())
			found.Missing = with(found.Missing, describe(participant))
		}
	}
	return nil
}

// lacks reports whether a participant's copy ends before it joined a transaction.
func (p *planner) lacks(id groupstore.Name, participant txn.Participant, t transactionKey, decided int64) bool {
	ref := control.ShardRef{Log: participant.Log, Shard: participant.Shard}
	if s, known := p.slots[slotKey{t.producer, ref, participant.Group}]; known {
		return s.number < t.number
	}
	var end int64
	switch {
	case participant.Group != "":
		id.Group = participant.Group
		end = p.cacheEnd[id.Shard()]
	case p.logs[ref.Log] == nil: // newer than the catalog, or else deleted
		return participant.Catalog > p.CatalogVersion
	case p.Partitions[ref] != nil:
		end = p.Partitions[ref].lastAppend
	}
	return end < decided+longAfter
}

// checkSlots is step 3. It also names the slots that step 4 commits.
func (p *planner) checkSlots() {
	for key, s := range p.slots {
		outcome := p.outcomes[transactionKey{key.producer, s.number}]
		if s.state == batch.SlotOpen && outcome == batch.SlotCommitted {
			found := p.name(s.id, s.number, s.number, s.since)
			found.Completed = with(found.Completed, s.participant)
		}
		if s.since < p.Restored.UnixMicro() {
			continue
		}
		recorded := p.lastDecided(s.id)
		if s.state == batch.SlotOpen && outcome == batch.SlotOpen && s.number <= recorded {
			// Compaction has removed the decision.
			p.name(s.id, s.number, s.number, s.since).Unrecorded = true
		}
		last := s.number // the last transaction that this participant may have committed
		if s.state != batch.SlotCommitted {
			last--
		}
		coordinatorEnd := p.cacheEnd[s.id.Shard()]
		expired := s.since+longAfter < coordinatorEnd
		if last > recorded && !expired {
			p.name(s.id, recorded+1, last, min(s.since, cmp.Or(coordinatorEnd, s.since))).Unrecorded = true
		}
	}
}

// lastDecided returns the number of an id's last transaction whose decision has been copied.
func (p *planner) lastDecided(id groupstore.Name) uint64 {
	t := p.image.IDs[id].Transaction
	if t.State == txn.Ongoing {
		return t.Number - 1
	}
	return t.Number
}

// name adds a range of transactions to the findings about an id, and returns those.
func (p *planner) name(id groupstore.Name, first, last uint64, micros int64) *Transactions {
	at := time.UnixMicro(micros).UTC()
	t := p.partial[id]
	if t == nil {
		t = &Transactions{ID: fullName(id), First: first, Time: at}
		p.partial[id] = t
	}
	t.First, t.Last = min(t.First, first), max(t.Last, last)
	if at.Before(t.Time) {
		t.Time = at
	}
	return t
}

// with adds a name to a sorted set.
func with(set []string, name string) []string {
	i, found := slices.BinarySearch(set, name)
	if found {
		return set
	}
	return slices.Insert(set, i, name)
}
