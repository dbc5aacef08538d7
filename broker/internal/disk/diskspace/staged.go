// SPDX-License-Identifier: Apache-2.0

package diskspace

import "margay.dev/wire/batch"

// Staged follows the batches of one log, and counts the bytes that the release of its Kafka transactions
// will append. A follower needs it because it has no shard core. The zero value stands for an empty log. It
// is not safe for concurrent use.
type Staged struct {
	slots    map[uint64]stagedSlot // those with staged batches, by producer; nil until a slot is seen
	bytes    int64
	promised int64
}

type stagedSlot struct {
	bytes     int64
	committed bool
}

// Used reports whether a slot has been seen since the last reset. If not, a truncation changes nothing.
func (s *Staged) Used() bool { return s.slots != nil }

// Reset forgets all batches. The promise stays until the next [Staged.Promise].
func (s *Staged) Reset() { s.slots, s.bytes = nil, 0 }

// Add counts the log's next batch. The first must begin a checkpoint or the log.
func (s *Staged) Add(b batch.Batch) {
	switch {
	case b.HasOffsets():
		if slot := s.slots[b.ProducerID()]; slot.committed { // a released copy
			s.set(b.ProducerID(), stagedSlot{slot.bytes - int64(b.Size()), true})
		}
	case b.IsStaged():
		if inner := b.Staged(); inner != nil {
			s.set(inner.ProducerID(), stagedSlot{bytes: s.slots[inner.ProducerID()].bytes + int64(inner.Size())})
		}
	case b.IsCheckpoint(), beginsWithSlot(b): // parsing the other control batches would slow down queues
		s.addSlots(b)
	}
}

func beginsWithSlot(b batch.Batch) bool {
	return b.IsControl() && len(b) > batch.HeaderSize && batch.EntryType(b[batch.HeaderSize]) == batch.TypeSlot
}

func (s *Staged) addSlots(b batch.Batch) {
	if b.IsCheckpointStart() {
		clear(s.slots)
		s.bytes = 0
	}
	entries, _ := b.Entries() // a replay as the leader reports the damage
	for _, e := range entries {
		if slot, ok := e.(batch.Slot); ok {
			s.set(slot.Producer, stagedSlot{int64(slot.Bytes), slot.State == batch.SlotCommitted})
		}
	}
}

func (s *Staged) set(producer uint64, slot stagedSlot) {
	if s.slots == nil {
		s.slots = map[uint64]stagedSlot{}
	}
	s.bytes -= s.slots[producer].bytes
	delete(s.slots, producer)
	if slot.bytes > 0 {
		s.bytes += slot.bytes
		s.slots[producer] = slot
	}
}

// Promise keeps the counted bytes free, instead of those of the previous call.
func (s *Staged) Promise(space *Space) {
	if s.bytes != s.promised {
		space.Promise(s.bytes - s.promised)
		s.promised = s.bytes
	}
}
