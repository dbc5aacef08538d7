// SPDX-License-Identifier: Apache-2.0

// Package reconcile makes Kafka's state agree across copies of shards that end at different moments, as
// those of a standby do. It does no I/O, and removes no record. [Plan] takes these steps:
//
//  1. It reads the groups and transactional ids from the system cache.
//  2. It compares each commit that a coordinator has recorded with the slots of its participants.
//  3. It looks for slots that are ahead of their coordinator.
//  4. It commits each open slot of a transaction that is known to have committed. The node would abort
//     such a slot unless the coordinator's copy happens to end during that commit.
//  5. It moves each offset that is beyond its partition's end back to that end.
//
// This package is not an API: it changes freely between releases.
package reconcile

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Copy describes the copied logs.
type Copy struct {
	Logs           []control.Log
	CatalogVersion uint64
	// Restored is when the source itself was restored or promoted, or zero. Earlier transactions are ignored.
	Restored time.Time
	// Partitions has the topics' shards. One that is absent is empty.
	Partitions map[control.ShardRef]*Partition
	// WalkCache visits all batches of a shard of [control.KafkaGroupsLog], in order.
	WalkCache func(ref control.ShardRef, visit func(batch.Batch) error) error
}

// Findings lists what the operator needs to know.
type Findings struct {
	Offsets      []MovedOffset  `json:"moved_offsets,omitempty"`
	Transactions []Transactions `json:"partial_transactions,omitempty"`
}

// MovedOffset is a group's offset that was beyond its partition's end.
type MovedOffset struct {
	Group     string `json:"group"` // TENANT/NAMESPACE/GROUP
	Topic     string `json:"topic"`
	Partition uint32 `json:"partition"`
	From      int64  `json:"from"`
	To        int64  `json:"to"`
}

// Transactions is the range of an id's transactions that may have arrived in part. All earlier ones
// are whole. A participant is written as "TOPIC/PARTITION" or "group NAME".
type Transactions struct {
	ID    string    `json:"transactional_id"` // TENANT/NAMESPACE/ID
	First uint64    `json:"first"`            // an id's transactions count from 1
	Last  uint64    `json:"last"`
	Time  time.Time `json:"time"` // the earliest that is known of them
	// Completed lists the participants that commit what has reached them. That may not be all.
	Completed []string `json:"completed,omitempty"`
	// Missing lists the participants that lack their part of a commit.
	Missing []string `json:"missing,omitempty"`
	// Unrecorded is set if the coordinator's copy lacks a decision, so that Missing may be incomplete.
	Unrecorded bool `json:"unrecorded,omitempty"`
}

// Appends holds the unassigned batches to append to each shard. If only some are appended, another
// [Plan] returns the rest.
type Appends = map[control.ShardRef][]batch.Batch

// planner is one run of [Plan].
type planner struct {
	Copy
	logs     map[batch.LogID]*control.Log
	cache    batch.LogID
	image    *groupstore.Image
	cacheEnd [control.KafkaGroupsShards]int64 // the last append time of each shard
	slots    map[slotKey]slot
	outcomes map[transactionKey]batch.SlotState // outcomes of the transactions with an open slot
	partial  map[groupstore.Name]*Transactions
	moved    []MovedOffset
	appends  Appends
}

// Plan returns the disagreements in a copy, and the batches that resolve them.
func Plan(ctx context.Context, c Copy) (Findings, Appends, error) {
	p := &planner{
		Copy: c, logs: map[batch.LogID]*control.Log{}, image: groupstore.NewImage(),
		slots: map[slotKey]slot{}, outcomes: map[transactionKey]batch.SlotState{},
		partial: map[groupstore.Name]*Transactions{}, appends: Appends{},
	}
	for _, l := range c.Logs {
		p.logs[l.ID] = &l
		if l.FullName() == control.KafkaGroupsLog {
			p.cache = l.ID
		}
	}
	if err := p.eachCacheRecord(p.image.Apply); err != nil {
		return Findings{}, nil, err
	}
	p.collectSlots()
	// A second pass keeps the memory independent of the number of past transactions.
	if err := p.eachCacheRecord(p.checkDecision); err != nil {
		return Findings{}, nil, err
	}
	p.checkSlots()
	for ref, partition := range c.Partitions {
		p.commitPartition(ref, partition)
	}
	for name, g := range p.image.Groups {
		if err := p.correctGroup(ctx, name, g); err != nil {
			return Findings{}, nil, err
		}
	}
	return p.findings(), p.appends, nil
}

func (p *planner) eachCacheRecord(visit func(*wire.Entry) error) error {
	for shard := range uint32(control.KafkaGroupsShards) {
		err := p.WalkCache(control.ShardRef{Log: p.cache, Shard: shard}, func(b batch.Batch) error {
			p.cacheEnd[shard] = b.AppendTime()
			if b.IsControl() {
				return nil
			}
			return eachRecord(b, visit)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func eachRecord(b batch.Batch, visit func(*wire.Entry) error) error {
	records := b.Records()
	for {
		var r batch.Record
		more, err := records.Next(&r)
		if err != nil || !more {
			return err
		}
		if err := visit(&wire.Entry{Key: r.Key, Value: r.Value, AppendTime: records.AppendTime()}); err != nil {
			return err
		}
	}
}

func (p *planner) findings() Findings {
	slices.SortFunc(p.moved, func(a, b MovedOffset) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	f := Findings{Offsets: p.moved}
	for _, t := range slices.SortedFunc(maps.Values(p.partial), func(a, b *Transactions) int { return cmp.Compare(a.ID, b.ID) }) {
		f.Transactions = append(f.Transactions, *t)
	}
	return f
}

func fullName(n groupstore.Name) string { return n.Tenant + "/" + n.Namespace + "/" + n.Group }
