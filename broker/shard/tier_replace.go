// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// ReplaceRows gives committed rows other objects with the same batches. A leader needs it to upload
// another leader's segments again, because the replicas' bytes differ. The objects must be durable in the
// store. Rows that the log's start has passed are ignored. The response follows the commit.
//
// The change is a checkpoint with the new rows. That closes the open segment, so one
// request should hold many rows.
type ReplaceRows struct {
	Rows []batch.TierRow
	To   any
}

func (*ReplaceRows) shardEvent() {}

// replacement is a [ReplaceRows] whose checkpoint has not committed.
type replacement struct {
	sequence uint64                   // sequence of the checkpoint's last batch
	rows     map[uint64]batch.TierRow // by FromSequence; nil if no replacement is pending
}

// replaced returns a committed row as it is once all pending batches commit.
func (t *tiering) replaced(row batch.TierRow) batch.TierRow {
	if other, ok := t.replacing.rows[row.FromSequence]; ok {
		return other
	}
	return row
}

func (c *compactor) replaceRows(now int64, r *ReplaceRows, eff *Effects) {
	if err := c.checkReplacement(r.Rows); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: r.To, Err: err})
		return
	}
	c.log.open(now, eff) // first, because it may append a checkpoint of its own
	pending := &c.log.tier.replacing
	pending.rows = map[uint64]batch.TierRow{}
	for _, row := range r.Rows {
		pending.rows[row.FromSequence] = row
	}
	c.log.checkpoint(now, eff)
	pending.sequence = c.log.length - 1
	c.replies.respondAfter(pending.sequence, Answer{To: r.To}, eff)
}

func (c *compactor) checkReplacement(rows []batch.TierRow) *code.Error {
	switch {
	case c.log.lost != nil:
		return c.log.lost
	case c.log.tier.replacing.rows != nil:
		return code.New(code.Conflict, "replace rows: an earlier replacement has not committed")
	case c.log.keepsSegment():
		return code.New(code.Unavailable, "replace rows: the shard closes no segment until its time is confirmed")
	}
	for _, row := range rows {
		was, found := c.log.manifest().Row(row.FromSequence)
		switch {
		case !row.Valid(): // no replica could replay it
			return code.New(code.BadRequest, "replace rows: the row %+v is invalid", row)
		case row.Generation != c.cfg.Generation: // an earlier leader's object without a row may be pruned
			return code.New(code.Conflict, "replace rows with one of generation %d: the shard is at generation %d", row.Generation, c.cfg.Generation)
		case row.ToSequence <= c.log.start.Sequence: // deleted during its upload
		case !found || startOf(was) != startOf(row) || endOf(was) != endOf(row):
			return code.New(code.Conflict, "replace rows: the manifest has no row from sequence %d to %d", row.FromSequence, row.ToSequence)
		}
	}
	return nil
}

// commitReplacement applies the pending replacement, if its whole checkpoint is below the high-water mark.
func (t *tiering) commitReplacement(mark uint64) {
	if t.replacing.rows == nil || t.replacing.sequence >= mark {
		return
	}
	t.rows = slices.Clone(t.rows) // manifests share the old array
	for i, was := range t.rows {
		t.rows[i] = t.replaced(was)
		t.bytes += t.rows[i].SegmentBytes - was.SegmentBytes
	}
	t.replacing = replacement{}
	t.manifest = nil
}

// cutReplacement rolls back the pending replacement, if its checkpoint reaches sequence at.
func (t *tiering) cutReplacement(at uint64) {
	if t.replacing.sequence >= at {
		t.replacing = replacement{}
	}
}
