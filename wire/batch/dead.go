// SPDX-License-Identifier: Apache-2.0

package batch

// DeadReason is the reason why a message became a dead letter.
type DeadReason uint8

// The reasons for a dead letter.
const (
	DeadAttempts DeadReason = 1 // it used up the group's attempts
	DeadRejected DeadReason = 2 // a consumer rejected it
	DeadExpired  DeadReason = 3 // its TTL passed, and the group sets DeadExpired
)

// DeadRemoved records whether and how a dead letter was removed.
type DeadRemoved uint8

// The states of a dead letter.
const (
	DeadKept      DeadRemoved = 0 // not removed
	DeadRedriven  DeadRemoved = 1
	DeadDiscarded DeadRemoved = 2
	DeadLost      DeadRemoved = 3 // the record is no longer in the log
)

// Dead records that a message became, or ceased to be, a dead letter of a group. The newest entry
// for a group and offset wins.
type Dead struct {
	Group, Offset uint64
	Removed       DeadRemoved
	Attempts      uint32
	Reason        DeadReason // may be 0 only if removed
	At            int64      // Unix microseconds: when it was dead-lettered or removed
	AppendTime    int64      // append time of the record
	Key           uint64     // hash of the record's key; 0 = it has none
	Priority      uint8      // priority of the record
	Error         string     // why the last attempt ended
}

// Type returns TypeDead.
func (Dead) Type() EntryType { return TypeDead }

// AppendTo appends the entry's bytes.
func (e Dead) AppendTo(dst []byte) []byte {
	dst = appendUvarint(le.AppendUint64(dst, e.Group), e.Offset)
	dst = appendUvarint(append(dst, byte(e.Removed)), uint64(e.Attempts))
	dst = appendVarint(append(dst, byte(e.Reason)), e.At)
	dst = appendVarint(dst, e.AppendTime)
	dst = append(le.AppendUint64(dst, e.Key), min(e.Priority, MaxPriority))
	return appendString(dst, cut(e.Error, MaxGroupReason))
}

func parseDead(c *cursor) Dead {
	e := Dead{Group: c.u64(), Offset: c.uvarint(), Removed: DeadRemoved(c.upTo(byte(DeadLost))), Attempts: c.u32()}
	e.Reason = DeadReason(c.upTo(byte(DeadExpired)))
	if e.Reason == 0 && e.Removed == DeadKept {
		c.fail(ErrEntry)
	}
	e.At, e.AppendTime, e.Key = c.varint(), c.varint(), c.u64()
	e.Priority, e.Error = c.upTo(MaxPriority), c.most(MaxGroupReason)
	return e
}

// Command records that a group command was executed, so that a retry does not execute it again.
type Command struct {
	ID    [16]byte // chosen at random by the client
	At    int64    // Unix microseconds
	Group uint64   // the affected group; 0 = more than one
	Count uint64   // number of affected messages
	// Shards is the number of the log's shards to which the command applies, or 0 if it is not recorded. It needs
	// format version 10.
	Shards uint32
}

// Type returns TypeCommand.
func (Command) Type() EntryType { return TypeCommand }

// AppendTo appends the entry's bytes.
func (e Command) AppendTo(dst []byte) []byte {
	dst = appendVarint(append(dst, e.ID[:]...), e.At)
	dst = appendUvarint(le.AppendUint64(dst, e.Group), e.Count)
	if e.Shards != 0 {
		dst = appendUvarint(dst, uint64(e.Shards))
	}
	return dst
}

func parseCommand(c *cursor) (e Command) {
	copy(e.ID[:], c.bytes(len(e.ID)))
	e.At, e.Group, e.Count = c.varint(), c.u64(), c.uvarint()
	if c.err == nil && c.left() > 0 {
		e.Shards = c.u32()
		if e.Shards == 0 { // it has one encoding
			c.fail(ErrEntry)
		}
	}
	return e
}
