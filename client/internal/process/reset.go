// SPDX-License-Identifier: Apache-2.0

package process

import "slices"

// NewResetter returns an owner for a reset or a deletion, which reads no input. An operator's call takes these steps:
//
//  1. Run a resetter for every input shard until it is [Owner.Idle]. It applies the pending effects. If any of them
//     fails, the other shards can still run.
//  2. Call [Owner.Fence] of each, and run it again.
//  3. For a reset, call [Owner.DeleteStates] of any one of them for all states.
//  4. Call [Owner.Rewind] or [Owner.Remove] of each, and run it until it has ended.
//
// If a resetter ends with [Restart] in step 1, start another. Any other early end fails the call. A resetter
// records and passes blocks as a member does, so a resume works without members.
func NewResetter(cfg Config) *Owner {
	o := NewOwner(cfg, nil)
	o.resets = true
	return o
}

// Fence marks the checkpoints of an idle resetter. That fences the members, and blocks the shard if the call is
// interrupted.
func (o *Owner) Fence() {
	for _, l := range o.lanes {
		next := l.stored
		next.Resetting = true
		o.commit(l, next, nil, nil)
	}
}

// Idle reports whether a resetter is ready for its next step.
func (o *Owner) Idle() bool {
	return o.phase == verifying && o.waiting == 0 && o.outcome == nil && o.refusal == nil
}

// Destinations returns the shards in which the input shard has kept producers.
func (o *Owner) Destinations() (all []Destination) {
	for _, l := range o.lanes {
		for _, out := range l.stored.Outputs {
			all = append(all, out.To)
		}
	}
	return all
}

// DeleteStates deletes keys, except reserved ones. They must fit one batch. The deletion is conditional on the checkpoints, so a
// delayed reset cannot delete the states of a later rebuild.
func (o *Owner) DeleteStates(keys []string) {
	writes := make([][]Write, len(o.lanes))
	for _, key := range keys {
		if IsReserved([]byte(key)) {
			continue
		}
		shard := o.cfg.ShardOf([]byte(key))
		writes[shard] = append(writes[shard], Write{Key: key})
	}
	for shard, l := range o.lanes {
		if len(writes[shard]) > 0 {
			o.commit(l, l.stored, nil, writes[shard])
		}
	}
}

// Rewind moves the checkpoints to the start that d gives. They keep their sequences, because the destinations do.
func (o *Owner) Rewind(d Definition) {
	o.outcome = &End{Kind: Closed}
	for _, l := range o.lanes {
		next := d.First(o.cfg.Shard)
		next.Outputs = slices.Clone(l.stored.Outputs)
		o.commit(l, next, nil, o.unblocking(l))
	}
}

// Remove deletes the checkpoints. The destinations must have forgotten their kept producers.
func (o *Owner) Remove() {
	o.outcome = &End{Kind: Closed}
	for _, l := range o.lanes {
		o.await(&Commit{Shard: l.shard, Writes: append(o.unblocking(l), l.replacement(nil))})
	}
}

// unblocking returns the deletion of the blocked key, if that exists in the lane's shard.
func (o *Owner) unblocking(l *lane) []Write {
	key := o.keys.Blocked(o.cfg.Shard)
	if o.blocked == nil || o.cfg.ShardOf([]byte(key)) != l.shard {
		return nil
	}
	return []Write{{Key: key, Reserved: true}}
}
