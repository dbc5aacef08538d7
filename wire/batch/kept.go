// SPDX-License-Identifier: Apache-2.0

package batch

// KeptStatus is what a [KeptProducer] entry states.
type KeptStatus uint8

// The statuses.
const (
	// KeptLive means that Last is the producer's newest batch.
	KeptLive KeptStatus = 0
	// KeptAnnounced means that the producer becomes live with the batch that has its id and Last.Sequence.
	KeptAnnounced KeptStatus = 1
	// KeptFreed means that the producer was freed at Last.AppendTime. Its sequences up to Last.Sequence stay refused.
	KeptFreed KeptStatus = 2
	// KeptRemoved means that the shard no longer remembers the freed producer.
	KeptRemoved KeptStatus = 3
)

// KeptProducer is the state of a producer that a shard remembers however long it is idle.
type KeptProducer struct {
	ID     uint64 // not 0
	State  LogID  // id of its processor's state cache
	Status KeptStatus
	Last   Stored // has no fates
}

// Type returns TypeKeptProducer.
func (KeptProducer) Type() EntryType { return TypeKeptProducer }

// AppendTo appends the entry's bytes.
func (e KeptProducer) AppendTo(dst []byte) []byte {
	dst = append(le.AppendUint64(dst, e.ID), e.State[:]...)
	dst = append(dst, byte(e.Status))
	dst = appendUvarint(dst, e.Last.Sequence)
	dst = appendUvarint(dst, e.Last.BaseOffset)
	dst = appendUvarint(dst, uint64(e.Last.Count))
	dst = appendVarint(dst, e.Last.AppendTime)
	return appendUvarint(dst, e.Last.Generation)
}

func parseKeptProducer(c *cursor) KeptProducer {
	e := KeptProducer{ID: c.u64()}
	copy(e.State[:], c.bytes(len(e.State)))
	e.Status = KeptStatus(c.upTo(byte(KeptRemoved)))
	e.Last = Stored{Sequence: c.uvarint(), BaseOffset: c.uvarint(), Count: c.u32(), AppendTime: c.varint(), Generation: c.uvarint()}
	if e.ID == 0 {
		c.fail(ErrEntry)
	}
	return e
}
