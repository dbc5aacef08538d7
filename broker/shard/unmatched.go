// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"math/bits"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Unmatched is a queue's rule for a new message that no group selects. It is applied once, when the message is
// appended, so a change of the rule, of a filter or of the groups never deletes a stored message.
type Unmatched uint8

// The rules.
const (
	UnmatchedKeep   Unmatched = iota // store it for a later group
	UnmatchedRefuse                  // fail its publish; a record without a waiting publisher is kept
	UnmatchedDrop                    // store it with a [batch.Dropped], so that no group ever gets it
)

// drops is a shard's state for announcing dropped messages.
type drops struct {
	announced batch.Dropped // by the latest batch of a replay
	used      bool          // this leader has announced drops
	cutAt     uint64        // the log's length after the latest rollback since then, or 0
}

// cut must follow a rollback of the batches from a sequence on.
func (d *drops) cut(at uint64) {
	if d.used {
		d.cutAt = at
	}
}

func (q *groupDriver) refusesUnmatched() bool {
	return q.cfg.KeepUnsettled && q.cfg.Unmatched == UnmatchedRefuse
}

// checkUnmatched returns why the queue's rule refuses a batch, or nil.
func (q *groupDriver) checkUnmatched(b batch.Batch) *code.Error {
	if !q.refusesUnmatched() {
		return nil
	}
	err := q.groups.CheckSelected(b, q.log.nextOffset)
	if err != nil { // with only the first, a client would resend the batch once for each
		err.Details.Refused = q.groups.Unselected(b, q.log.nextOffset)
	}
	return err
}

// listUnmatched adds the records that the rule would refuse to the error of a batch that is out of order, and
// reports whether there are any. Such a batch usually follows a refused one. Its client can thus leave them out
// of its resend, which would otherwise be refused too.
func (q *groupDriver) listUnmatched(p *Publish, err *code.Error) bool {
	outOfOrder := err.Code == code.OutOfOrder || err.Code == code.ProducerUnknown
	// With the class unknown, the batch may be stored already. A call has refusals of its own. An independent
	// batch is not refused for such records, and they may be duplicates.
	if !q.refusesUnmatched() || !outOfOrder || err.Class == code.ClassUnknown || p.Call != nil || p.Independent {
		return false
	}
	err.Details.Refused = q.groups.Unselected(p.Batch, q.log.nextOffset)
	return !err.Details.Refused.Empty()
}

// dropUnmatched precedes the append of a batch of records. It drops those that no group selects, if that is the
// rule. Only calls, which always have a group, may be announced between the two.
func (q *groupDriver) dropUnmatched(now int64, b batch.Batch, eff *Effects) {
	var words []batch.OffsetWord
	if q.cfg.Unmatched == UnmatchedDrop && q.cfg.KeepUnsettled {
		words = q.groups.PlanDrops(b, q.log.nextOffset)
	}
	// A failed write may have left an announcement without its batch. If that batch is now sent again under
	// another rule, an empty announcement must keep a replay from dropping it.
	if len(words) == 0 && q.drops.cutAt != q.log.length {
		return
	}
	q.log.control(now, eff, batch.Dropped{Checksum: b.ProducedChecksum(), Words: words})
	q.drops.used = true
	q.groups.At(q.log.length, q.log.at(now))
	q.groups.Drop(words)
}

// replayDrops applies the drops that the previous batch has announced, if they are those of b.
func (q *groupDriver) replayDrops(b batch.Batch) {
	e := q.drops.announced
	q.drops.announced = batch.Dropped{}
	if len(e.Words) == 0 || !b.HasOffsets() || b.ProducedChecksum() != e.Checksum {
		return
	}
	first := e.Words[0].Index*64 + uint64(bits.TrailingZeros64(e.Words[0].Bits))
	if b.BaseOffset() <= first && first < b.NextOffset() {
		q.groups.Replay(e, false)
	}
}

// replayDropped applies an entry of a checkpoint, or notes an announcement.
func (q *groupDriver) replayDropped(e batch.Dropped, checkpoint bool) {
	if checkpoint {
		q.groups.Replay(e, true)
		return
	}
	q.drops.announced = e
}
