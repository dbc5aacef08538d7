// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// AcceptLoss turns rows of the manifest into holes. The caller must have an operator's consent, and proof
// that their objects are lost. It ignores rows that the manifest does not have. The response follows the
// commit.
type AcceptLoss struct {
	Rows []batch.TierRow
	To   any
}

func (*AcceptLoss) shardEvent() {}

// acceptLoss appends the batches of an [AcceptLoss]. It needs no entry of its own:
//
//  1. The groups settle the messages as lost. This comes first: if only a prefix of the batches survives,
//     the rows are still there, and the request can be repeated.
//  2. A checkpoint omits the rows.
//  3. The local start is repeated. That commits only when it is permanent, so no reader gets a gap that a
//     failover takes back.
func (c *compactor) acceptLoss(now int64, a *AcceptLoss, eff *Effects) {
	rows := slices.DeleteFunc(slices.Clone(a.Rows), func(row batch.TierRow) bool {
		have, _ := c.log.manifest().Row(row.FromSequence)
		return have != row || c.log.isLosing(row)
	})
	if err := c.checkLoss(rows); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: a.To, Err: err})
		return
	}
	if len(rows) > 0 {
		c.log.open(now, eff)
		c.queue.step(now, eff, func() { c.queue.groups.LoseSpans(offsetsOf(rows)) })
		local := c.log.pendingLocalStart()
		c.log.moves = append(c.log.moves, move{to: c.log.pendingStart(), horizon: c.log.pendingHorizon(), local: local, lost: rows})
		c.log.checkpoint(now, eff) // it reads the move
		c.log.moves[len(c.log.moves)-1].sequence = c.log.length
		c.log.control(now, eff, batch.LocalStart(local))
		eff.Flush = true
	}
	c.replies.respondAfterPending(Answer{To: a.To}, eff)
}

func (c *compactor) checkLoss(rows []batch.TierRow) *code.Error {
	if c.log.refusal() != nil {
		return c.log.refusal()
	}
	if c.log.keepsSegment() {
		return errHeld("accept a loss")
	}
	for _, row := range rows {
		if row.ToSequence > c.log.localStart().Sequence {
			return code.New(code.Conflict, "accept the loss of the offsets from %d: the disks still have them", row.FromOffset)
		}
	}
	return nil
}

// isLosing reports whether a pending batch accepts the loss of a row.
func (seq *sequencer) isLosing(row batch.TierRow) bool {
	return slices.ContainsFunc(seq.moves, func(m move) bool { return slices.Contains(m.lost, row) })
}

// forgetLost removes rows whose accepted loss has committed.
func (c *compactor) forgetLost(lost []batch.TierRow) {
	if len(lost) == 0 {
		return
	}
	t := &c.log.tier
	rows := t.rows
	t.rows, t.bytes, t.manifest = nil, 0, nil // manifests share the old array
	for _, row := range rows {
		if !slices.Contains(lost, row) {
			t.add(row)
		}
	}
	c.queue.groups.AddDeleted(offsetsOf(lost))
}

func offsetsOf(rows []batch.TierRow) (spans []group.Span) {
	for _, row := range rows {
		spans = append(spans, group.Span{From: row.FromOffset, To: row.ToOffset})
	}
	return spans
}
