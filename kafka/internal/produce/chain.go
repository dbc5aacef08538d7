// SPDX-License-Identifier: Apache-2.0

package produce

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file maps Kafka's sequence numbers to the shards' producer tables. It does no I/O.

// failureMemory is how long a retriable failure explains the refusal of later batches.
const failureMemory = time.Minute

type chainKey struct {
	topic    string
	shard    uint32
	producer uint64 // hash of Kafka's producer id and epoch; 0 if the producer is not idempotent

	transactional bool
}

// chain is one producer's series of batches to one partition. A shard stores a batch only after the
// one that it names as previous, and recognizes a retry by its sequence.
//
// For an idempotent producer, previous is the batch's base sequence, and sequence is that plus its
// count. Other batches get a random producer and are counted from 1, so that resending them keeps
// their order.
type chain struct {
	producer   uint64 // the id by which the shard knows the producer
	idempotent bool
	resends    atomic.Uint64 // number of batches that were stored only when resent

	// Owned by the connection's reader.
	log        batch.LogID // the log for which the latest batch was numbered
	generation uint64      // the shard's generation at that time
	last       uint64      // the sequence of the latest batch that was sent, or that the shard has reported

	// Owned by the connection's responder.
	finished     bool      // at least one batch has had its result, so latest is valid
	latest       numbering // the batch that had the latest result
	latestStored bool      // the latest result was a success
	// inherited is the error of the oldest batch that has failed retriably, which its successors inherit.
	// A success or a permanent error clears it.
	inherited  *errcode.Error
	failedBase int32     // Kafka's base sequence of the batch that has failure
	failedAt   time.Time // when failure was set or last renewed; it expires after failureMemory
}

// numbering is a batch's position in its chain.
type numbering struct {
	base               int32  // Kafka's base sequence
	previous, sequence uint64 // the shard's sequences of the batch's predecessor and of the batch
	resends            uint64 // the chain's count of resends before the batch was last sent
	// seesAllRetries is set if the chain has seen every batch that the producer may still retry. In a
	// cluster it has not, because an earlier batch may be in flight to another broker.
	seesAllRetries bool
	// asFirst is set if the batch is sent without a predecessor, whatever its sequence. A shard that
	// does not know the producer would refuse it otherwise.
	asFirst bool
}

// follows returns the sequence that the shard must have stored last.
func (l *numbering) follows() uint64 {
	if l.asFirst {
		return 0
	}
	return l.previous
}

// precedes compares two of Kafka's sequence numbers, which may have wrapped.
func precedes(a, b int32) bool {
	distance := uint32(b-a) % protocol.SequenceSpace
	return distance > 0 && distance < protocol.SequenceSpace/2
}

// producerOf includes the epoch, because clients raise it themselves and then start at sequence 0.
func producerOf(id int64, epoch int16) uint64 {
	var b [10]byte
	binary.BigEndian.PutUint64(b[:], uint64(id))
	binary.BigEndian.PutUint16(b[8:], uint16(epoch))
	return max(xxhash.Sum64(b[:]), 1)
}

// number returns the previous and own sequence of the next batch. Of the values that base can stand
// for, it takes the one nearest to the latest known sequence.
func (c *chain) number(base, count int32) (previous, sequence uint64) {
	if !c.idempotent {
		return c.last, c.last + 1
	}
	previous = c.last + (uint64(base)-c.last)%protocol.SequenceSpace
	if previous-c.last > protocol.SequenceSpace/2 && previous >= protocol.SequenceSpace {
		// The base is just before the latest sequence: a retry, which must get its original's number.
		previous -= protocol.SequenceSpace
	}
	return previous, previous + uint64(count)
}

// judge returns the client's error for a batch that the shard did not acknowledge. If it returns nil,
// the batch was certainly not stored, and must be sent again with the updated numbering.
//
// A batch that is out of order only because its predecessor failed retriably gets the predecessor's
// error. A sequence error would stop the producer, or make it start a new epoch and store duplicates.
func (c *chain) judge(l *numbering, err *code.Error, now time.Time) *errcode.Error {
	unlinked := err.Class != code.ClassUnknown && (err.Code == code.OutOfOrder || err.Code == code.ProducerUnknown)
	stored, _ := err.Details.Get(code.DetailLastSequence)
	switch resends := c.resends.Load(); {
	case !unlinked: // the batch may be stored, or it failed for a reason of its own
	case !c.idempotent:
		// The numbers are the listener's, and a predecessor has failed. The client expects no order after
		// a failure, so the batch follows what the shard has stored, unless that is a later batch.
		if l.previous != stored && l.sequence > stored {
			l.previous = stored
			return nil
		}
	case l.asFirst: // the shard has learned of the producer meanwhile
		l.asFirst = false
		return nil
	case l.resends != resends: // a predecessor has been stored since this attempt was sent
		l.resends = resends
		return nil
	case err.Code == code.ProducerUnknown && c.isOldest(l):
		l.asFirst = true
		return nil
	case c.hasFailure(now) && precedes(c.failedBase, l.base):
		return c.inherited
	case err.Code == code.ProducerUnknown:
		// Clients retry in order, so the batch that they send next is their oldest.
		return errcode.New(errcode.NotLeaderOrFollower, "the partition has none of the producer's earlier batches: retry from the oldest that is not acknowledged")
	}
	return protocol.PartitionError(err)
}

// isOldest reports whether the producer certainly will not retry a batch that precedes l. Only then may
// l be the first that a shard stores, as in a topic that was created again. Otherwise it would overtake
// its predecessor, which the shard would then refuse permanently.
func (c *chain) isOldest(l *numbering) bool {
	switch {
	case !c.finished: // in a cluster, a predecessor may be in flight to another broker
		return l.seesAllRetries
	case !precedes(c.latest.base, l.base): // the client has gone back to retry
		return true
	}
	// The direct predecessor is acknowledged, so nothing before l is left to retry.
	return c.latestStored && c.latest.sequence%protocol.SequenceSpace == uint64(l.base)
}

func (c *chain) hasFailure(now time.Time) bool {
	return c.inherited != nil && now.Sub(c.failedAt) < failureMemory
}

// finish records the result that the client gets for a batch.
func (c *chain) finish(l numbering, result *errcode.Error, now time.Time) {
	c.finished = true
	c.latest = l
	c.latestStored = result == nil
	switch {
	case result == nil || !result.Retriable(): // no retry will follow, so successors inherit nothing
		c.inherited = nil
	case result == c.inherited: // the batch has only repeated its predecessor's error
	case !c.hasFailure(now) || precedes(l.base, c.failedBase):
		c.inherited = result
		c.failedBase = l.base
		c.failedAt = now
	default: // an older batch is still the one that its successors wait for
		c.failedAt = now
	}
}
