// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"context"
	"maps"
	"time"

	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

type offsets = map[groupstore.Partition]groupstore.Offset

// correctGroup takes steps 4 and 5 for one group.
func (p *planner) correctGroup(ctx context.Context, name groupstore.Name, g *groupstore.GroupImage) error {
	change := groupstore.Change{Summary: g.Summary, Offsets: map[groupstore.Partition]*groupstore.Offset{}}
	committed := p.commitGroup(g, &change)
	all := maps.Clone(g.Offsets)
	maps.Copy(all, committed)
	change.Summary.Offsets = len(all)
	for partition, o := range all {
		_, changed := committed[partition]
		if end, exists := p.end(partition); exists && o.Offset > end {
			p.moved = append(p.moved, MovedOffset{fullName(name), o.Topic, partition.Shard, o.Offset, end})
			o.Offset = end
			o.LeaderEpoch = nil // it is that of a lost record
			changed = true
		}
		if changed {
			change.Offsets[partition] = &o
		}
	}
	if len(change.Offsets)+len(change.Slots) == 0 {
		return nil
	}
	_, err := groupstore.Store{Log: p.cache, Call: p.collect}.Write(ctx, name, groupstore.Fence{}, change)
	return err
}

// commitGroup ends the open slots of committed transactions in change, and returns their offsets.
func (p *planner) commitGroup(g *groupstore.GroupImage, change *groupstore.Change) offsets {
	var stored []groupstore.Slot
	for _, s := range g.Slots {
		stored = append(stored, s.Slot)
	}
	slots, committed := txn.LoadGroupSlots(time.Time{}, stored), offsets{}
	for _, s := range stored { // their ranks make the order irrelevant
		outcome := p.outcomes[transactionKey{protocol.SlotProducer(s.Producer), s.Number}]
		if s.State == batch.SlotOpen && outcome == batch.SlotCommitted {
			s.State = batch.SlotCommitted
			maps.Copy(committed, slots.Change(time.Time{}, s.Name, s.Change))
			change.Summary.Transactions--
		}
	}
	change.Slots = slots.Unsaved()
	return committed
}

// end returns a partition's next offset, and whether its topic exists.
func (p *planner) end(of groupstore.Partition) (int64, bool) {
	if partition := p.Partitions[control.ShardRef{Log: of.Log, Shard: of.Shard}]; partition != nil {
		return int64(partition.End), true
	}
	return 0, p.logs[of.Log] != nil
}

// collect stands in for the cache's leader. No one else writes, so it needs no fence.
func (p *planner) collect(_ context.Context, shard uint32, request, _ wire.Frame) error {
	ref := control.ShardRef{Log: p.cache, Shard: shard}
	p.appends[ref] = append(p.appends[ref], request.(*wire.Publish).Batch)
	return nil
}
