// SPDX-License-Identifier: Apache-2.0

package groupstore

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"

	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// The first parts of the keys of transactions. [Name.Group] holds the transactional id.
const (
	transactionPrefix = "t/"
	unfinishedPrefix  = "a/"
	slotPrefix        = "p/"
)

// IDRetention is how long a transactional id is kept after its last transaction or initialization.
const IDRetention = 7 * 24 * time.Hour

// Slot is the value of a group's key for one transactional producer.
type Slot = txn.GroupSlot[Partition, Offset]

// MarshalText lets a partition be a key in JSON.
func (p Partition) MarshalText() ([]byte, error) { return []byte(p.path()), nil }

// UnmarshalText reads the result of [Partition.MarshalText].
func (p *Partition) UnmarshalText(text []byte) (err error) {
	*p, err = parsePartition(string(text))
	return err
}

// Slots reads a group's slots. They are consistent with its other keys if the fence has not changed.
func (s Store) Slots(ctx context.Context, n Name) (all []Slot, err error) {
	err = s.scan(ctx, n.Shard(), slotPrefix+n.path()+"/", func(e *wire.Entry) error {
		all = append(all, Slot{})
		return decode(e, &all[len(all)-1])
	})
	return all, err
}

// slotRecord returns the record of a slot, which expires once the slot has ended.
func slotRecord(path string, slot Slot, now int64) batch.Record {
	r := batch.Record{Key: []byte(slotPrefix + path + "/" + strconv.FormatInt(slot.Producer, 10)), Timestamp: now}
	r.Value, _ = json.Marshal(slot) // never fails for this type
	if slot.State != batch.SlotOpen {
		r.TTL = txn.SlotIdle
	}
	return r
}

// Transactional is the stored state of a transactional id.
type Transactional struct {
	Name   Name
	Record *txn.Record // nil if the id is unknown
	Fence  Fence
	// Leader is the generation of the shard's leader, which held its lease after the read.
	Leader uint64
	// Written is when the record was stored. Only [Store.EachTransactional] sets it.
	Written time.Time
}

// Transactional reads a transactional id. Its key is its own fence.
func (s Store) Transactional(ctx context.Context, n Name) (Transactional, error) {
	var got wire.Got
	request := &wire.Get{Log: s.Log, Shard: n.Shard(), Keys: [][]byte{[]byte(transactionPrefix + n.path())}}
	if err := s.Call(ctx, n.Shard(), request, &got); err != nil {
		return Transactional{}, err
	}
	t, e := Transactional{Name: n, Leader: got.Generation}, &got.Entries[0]
	if e.Kind != wire.EntryValue {
		return t, nil
	}
	t.Fence = Fence{e.Version(), e.Generation}
	return t, decode(e, &t.Record)
}

// WriteTransactional stores a record if its key is still at the given fence, and returns the new one.
// Otherwise it fails with code.Conflict.
func (s Store) WriteTransactional(ctx context.Context, n Name, at Fence, r *txn.Record) (Fence, error) {
	now := time.Now().UnixMicro()
	record := batch.Record{Key: []byte(transactionPrefix + n.path()), Timestamp: now}
	record.Value, _ = json.Marshal(r) // never fails for this type
	mark := batch.Record{Key: []byte(unfinishedPrefix + n.path()), Timestamp: now}
	if r.Transaction.Unfinished() {
		mark.Value = []byte("{}")
	} else {
		record.TTL = IDRetention
	}
	return s.publish(ctx, n.Shard(), at, record, []batch.Record{mark})
}

// DeleteTransactional deletes an id if its key is still at the given fence. Otherwise it fails with
// code.Conflict. The id must have no unfinished transaction.
func (s Store) DeleteTransactional(ctx context.Context, n Name, at Fence) error {
	tombstone := batch.Record{Key: []byte(transactionPrefix + n.path()), Timestamp: time.Now().UnixMicro()}
	_, err := s.publish(ctx, n.Shard(), at, tombstone, nil)
	return err
}

// Unfinished returns a shard's ids whose transaction is ongoing or ending. An empty namespace or tenant
// matches all.
func (s Store) Unfinished(ctx context.Context, shard uint32, tenant, namespace string) (all []Name, err error) {
	err = s.scan(ctx, shard, unfinishedPrefix+pathPrefix(tenant, namespace), func(e *wire.Entry) error {
		n, err := parseName(strings.TrimPrefix(string(e.Key), unfinishedPrefix))
		all = append(all, n)
		return err
	})
	return all, err
}

// EachTransactional calls visit with each of a shard's ids, without Leader. An empty namespace
// or tenant matches all.
func (s Store) EachTransactional(ctx context.Context, shard uint32, tenant, namespace string, visit func(Transactional)) error {
	return s.scan(ctx, shard, transactionPrefix+pathPrefix(tenant, namespace), func(e *wire.Entry) (err error) {
		t := Transactional{Fence: Fence{e.Version(), e.Generation}, Written: time.UnixMicro(e.AppendTime)}
		if t.Name, err = parseName(strings.TrimPrefix(string(e.Key), transactionPrefix)); err != nil {
			return err
		}
		if err := decode(e, &t.Record); err != nil {
			return err
		}
		visit(t)
		return nil
	})
}

// CountTransactional returns the number of a tenant's ids in a shard.
func (s Store) CountTransactional(ctx context.Context, shard uint32, tenant string) (int, error) {
	var counted wire.Counted
	filter := wire.Filter{Kind: wire.FilterPrefix, Value: transactionPrefix + pathPrefix(tenant, "")}
	err := s.Call(ctx, shard, &wire.Count{Log: s.Log, Shard: shard, Filter: filter}, &counted)
	return int(counted.Count), err
}

// AbortTransaction aborts an id's ongoing transaction and fences its producer. The coordinator notices
// within seconds, and ends the participants. If no transaction is ongoing, it fails with code.Conflict,
// and for an unknown id with code.NotFound.
func (s Store) AbortTransaction(ctx context.Context, n Name) error {
	for range changeAttempts {
		t, err := s.Transactional(ctx, n)
		switch {
		case err != nil:
			return err
		case t.Record == nil:
			return code.New(code.NotFound, "there is no transactional id %q in %s/%s", n.Group, n.Tenant, n.Namespace)
		case t.RolledBack():
			// A write would hide the rollback from the coordinator, which aborts the transaction anyway.
			return code.New(code.Unavailable, "the coordinator of %q has not loaded it since a restore or a forced promotion", n.Group)
		case !t.Record.Fence():
			return code.New(code.Conflict, "transactional id %q has no ongoing transaction: its state is %s", n.Group, t.Record.State())
		}
		if _, err = s.WriteTransactional(ctx, n, t.Fence, t.Record); !errors.Is(err, code.Conflict) {
			return err
		}
	}
	return code.New(code.Conflict, "transactional id %q keeps changing: stop its producer first", n.Group)
}

// RolledBack reports whether the shard may have lost committed writes since the record was written.
func (t *Transactional) RolledBack() bool {
	return t.Record != nil && group.RolledBack(group.Era(t.Fence.Generation), group.Era(t.Leader))
}

// pathPrefix returns what the paths in a namespace begin with. An empty namespace or tenant matches all.
func pathPrefix(tenant, namespace string) string {
	switch {
	case tenant == "":
		return ""
	case namespace == "":
		return tenant + "/"
	}
	return tenant + "/" + namespace + "/"
}
