// SPDX-License-Identifier: Apache-2.0

package shard

import "time"

// Every checkpoint repeats the manifest. If each segment age ended a segment, the bytes of a quiet tiered
// log would grow with the square of its age. So such a segment stays open until it is large compared with
// the manifest. The caller keeps the two promises of [Config.SegmentAge] meanwhile:
//
//   - It copies the segment's new records to the store; see [Core.SegmentOverdue].
//   - It finds the records within a segment that exceed the age limit; see [Core.RecordsOverdue].

const (
	// freeRows is the number of segments that may end at any size. Their rows take about 2 KiB.
	freeRows = 32
	// bytesPerRow is what any later segment must hold for each earlier one. Rows then take about 1.5% of
	// the bytes, and their number grows with the square root of the log's size.
	bytesPerRow = 4 << 10
	// rowsPerMaxAge is how many segments may end at any size within the age limit, because only whole ones
	// are erased.
	rowsPerMaxAge = 256
	// tickSlack is the longest time between two ticks. Any segment may span that much more than its age.
	tickSlack = 10 * time.Second
)

// stretchesSegments reports whether the settings let a segment stay open beyond the segment age.
func (seq *sequencer) stretchesSegments() bool {
	cfg := seq.cfg
	return seq.tiered() && cfg.SegmentAge > 0 && (cfg.MaxAge <= 0 || cfg.SegmentAge < cfg.MaxAge/rowsPerMaxAge)
}

// tooSmallForRow reports whether the newest segment stays open even if it has reached the segment age.
func (seq *sequencer) tooSmallForRow(now int64, files []Segment) bool {
	if !seq.stretchesSegments() {
		return false
	}
	if limit := seq.cfg.MaxAge / rowsPerMaxAge; limit > 0 && now-seq.segment.first >= limit.Microseconds() {
		return false
	}
	rows := int64(len(seq.tier.rows))
	uploaded := seq.manifest().End().Sequence
	for _, s := range files[:len(files)-1] { // or an outage of the store would add a row for each segment age
		if s.BaseSequence >= uploaded {
			rows++
		}
	}
	return rows >= freeRows && seq.segment.bytes < rows*bytesPerRow
}

// SegmentOverdue reports whether a [Tick] has left the newest segment open beyond the segment age. The caller
// must then copy its new records to the store once in each segment age.
func (c *Core) SegmentOverdue(now int64) bool {
	s := c.log.segment
	return c.log.stretchesSegments() && s.records && now-s.first >= c.cfg.SegmentAge.Microseconds()
}

// RecordsOverdue reports whether a tick may have kept records beyond the age limit plus the segment age,
// because their segment has younger ones. The caller must then look up the returned time, and post an
// [AgeOut]. No record in the log was appended before oldest, which is 0 if the caller knows nothing.
func (c *Core) RecordsOverdue(now int64, tick Tick, oldest int64) (before int64, overdue bool) {
	before, limited := c.log.ageLimit(now)
	moving := len(c.log.moves) > 0 // the oldest segment may be about to go
	limited = limited && c.log.readOnly == nil
	if !limited || tick.StaleLimits || moving || len(tick.Segments) == 0 || c.log.start.Offset == c.log.ceiling {
		return 0, false
	}
	first := tick.Segments[0].FirstAppendTime
	if rows := c.log.tier.rows; len(rows) > 0 {
		first = rows[0].FirstAppendTime
	}
	return before, before-max(first, oldest) > (c.cfg.SegmentAge + tickSlack).Microseconds()
}

// ageLimit returns the append time before which records are deleted from within a segment, if any are.
func (seq *sequencer) ageLimit(now int64) (before int64, limited bool) {
	before = now - seq.cfg.MaxAge.Microseconds()
	held := seq.hold.active || before <= seq.hold.endedAt // records with a held time look older than they are
	return before, seq.stretchesSegments() && seq.cfg.MaxAge > 0 && !held
}

// AgeOut applies the age limit to the records below Offset, all of which were appended before a time. The
// response's Ack.BaseOffset is the resulting start.
type AgeOut struct {
	Offset uint64
	Before int64
	To     any
}

func (*AgeOut) shardEvent() {}

func (c *compactor) ageOut(now int64, a *AgeOut, eff *Effects) {
	if c.log.lost != nil {
		eff.Answers = append(eff.Answers, Answer{To: a.To, Err: c.log.lost})
		return
	}
	before, limited := c.log.ageLimit(now) // it may have been raised during the lookup
	offset := min(a.Offset, c.log.ceiling)
	if limited && a.Before <= before && offset > c.log.pendingStart().Offset {
		sequence := c.slots.firstNeeded(c.log.sequenceBefore(offset))
		c.moveStart(now, LogStart{Sequence: sequence, Offset: offset}, ByRetention, eff)
	}
	c.replies.respondAfterPending(Answer{To: a.To, Ack: Ack{BaseOffset: c.log.pendingStart().Offset}}, eff)
}
