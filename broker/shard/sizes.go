// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"sort"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

const (
	// A block spans blockBytes of the log at first. That doubles with each blocksPerDoubling that exist, so a
	// terabyte needs about 6,000 blocks. Each segment also begins one.
	blockBytes        = 256 << 10
	blocksPerDoubling = 512

	// relocationOverhead is about what a relocated record takes in addition to its key, headers and value. It
	// errs on the high side, or compaction could rewrite a log without shrinking it.
	relocationOverhead = 32
)

// sizes knows the bytes of a queue's live messages at their original positions. It holds no size for each
// message, because that would need memory without a bound, and a pass over each pushed batch.
//
//  1. It divides the log into blocks, and adds up each block's bytes from the headers of its batches.
//  2. That gives the result for a block of which all messages are live, or none.
//  3. Any other block is read in the background if the result matters; see [Measure]. The measurement holds
//     until the block's live messages change.
//
// Nothing here decides which messages are kept, and nothing is stored.
type sizes struct {
	blocks []block // in order
	room   int64   // bytes of the log that the last block may still span

	running *Measure // the measurement in flight, or nil
	paidAt  int64    // time until which paced reads have used up their rate (us)
	resume  uint64   // offset at which the next paced read begins
}

// block is a run of committed batches within one segment.
type block struct {
	offsets     group.Span
	from, until uint64 // sequences
	all         weight // weight of all its messages
	guessed     bool   // it is a segment from before the replay, and all includes its other batches

	tried    bool // a measurement has begun
	measured measurement
}

// weight is the size of some messages.
type weight struct {
	stored    int64 // bytes where they are, perhaps compressed
	relocated int64 // bytes of their copies, which are not compressed
}

// space returns the bytes that a compaction cannot free. Counting only the copies would let it relocate a
// whole backlog, and index that in memory, just to save the headers of small batches.
func (w weight) space() int64 { return max(w.stored, w.relocated) }

// measurement is the size of a block's live messages at some time.
type measurement struct {
	live   group.Tally
	weight weight
	end    uint64 // end of the block's offsets at that time
}

// reading is what is known about the live messages of a block now.
type reading struct {
	live   group.Tally
	exact  bool
	stored int64 // an estimate unless exact
	space  int64 // see [weight.space]; an upper bound unless exact
}

// add notes the next committed batch.
func (s *sizes) add(b batch.Batch) {
	if b.IsCheckpointStart() {
		s.room = 0
	}
	if b.HasOffsets() {
		n := len(s.blocks)
		if s.room <= 0 || n == 0 || s.blocks[n-1].offsets.To != b.BaseOffset() {
			s.blocks = append(s.blocks, block{offsets: group.Span{From: b.BaseOffset()}, from: b.Sequence()})
			s.room = blockBytes << min(n/blocksPerDoubling, 20)
		}
		last := &s.blocks[len(s.blocks)-1]
		last.offsets.To, last.until = b.NextOffset(), b.Sequence()+1
		last.all.stored += int64(b.Size())
		last.all.relocated += int64(b.PlainSize() + relocationOverhead*b.Count())
	}
	s.room -= int64(b.Size())
}

// addUnseen adds a block for each segment that precedes the replay.
func (s *sizes) addUnseen(log *sequencer, segments []Segment) {
	seen := LogStart{log.mark, log.ceiling}
	if len(s.blocks) > 0 {
		seen = LogStart{s.blocks[0].from, s.blocks[0].offsets.From}
	}
	var unseen []block
	for i := 0; i < len(segments) && segments[i].BaseOffset < seen.Offset; i++ {
		x, end := segments[i], seen
		if i+1 < len(segments) && segments[i+1].BaseOffset <= seen.Offset {
			end = LogStart{segments[i+1].BaseSequence, segments[i+1].BaseOffset}
		}
		if end.Offset > max(x.BaseOffset, log.start.Offset) {
			unseen = append(unseen, block{
				offsets: group.Span{From: x.BaseOffset, To: end.Offset}, from: x.BaseSequence, until: end.Sequence,
				all: weight{stored: x.Bytes}, guessed: true,
			})
		}
	}
	if len(unseen) > 0 {
		s.blocks = append(unseen, s.blocks...)
	}
}

// find returns the index of the first block that ends after an offset.
func (s *sizes) find(offset uint64) int {
	return sort.Search(len(s.blocks), func(i int) bool { return offset < s.blocks[i].offsets.To })
}

func (s *sizes) forgetBelow(offset uint64) { s.blocks = s.blocks[s.find(offset):] }

// read returns a reading for each block.
func (s *sizes) read(live *group.LiveSet) []reading {
	spans := make([]group.Span, len(s.blocks))
	for i := range s.blocks {
		spans[i] = s.blocks[i].offsets
	}
	readings := make([]reading, len(spans))
	for i, t := range live.Tallies(spans) {
		readings[i] = s.blocks[i].read(t)
	}
	return readings
}

func (b *block) count() uint64 { return b.offsets.To - b.offsets.From }

func (b *block) read(live group.Tally) reading {
	was := b.measured
	r := reading{live: live, space: b.all.space()}
	switch {
	case live.Count == 0:
		return reading{exact: true}
	case live.Count == b.count() && !b.guessed:
		r.exact, r.stored = true, b.all.stored
	case live == was.live:
		r.exact, r.stored, r.space = true, was.weight.stored, was.weight.space()
	case live.Count > was.live.Count:
		r.stored = was.weight.stored + share(b.all.stored-was.weight.stored, live.Count-was.live.Count, b.count()-was.live.Count)
	default:
		r.stored = share(was.weight.stored, live.Count, was.live.Count)
		if was.end == b.offsets.To { // so that a block whose messages keep changing can be compacted
			r.space = was.weight.space()
		}
	}
	return r
}

// share returns part/whole of some bytes.
func share(bytes int64, part, whole uint64) int64 {
	return int64(float64(bytes) * float64(part) / float64(whole))
}

// payloadOf returns the bytes of a record's key, headers and value.
func payloadOf(m *batch.Meta) int64 { return int64(len(m.Key) + m.HeadersSize + m.ValueSize) }

// RelocatedSize estimates the bytes of the copy that compaction would make of a queue's message.
func RelocatedSize(m *batch.Meta) int64 { return payloadOf(m) + relocationOverhead }

// readSizes returns the live messages from the log's start on, and a reading for each block.
func (q *groupDriver) readSizes(segments []Segment) (*group.LiveSet, []reading) {
	q.sizes.addUnseen(q.log, segments)
	live := q.groups.LiveSet(q.log.start.Offset, q.log.ceiling)
	return live, q.sizes.read(live)
}

// UnsettledBytes returns the size of the messages and replies that a queue must keep. It is an estimate
// while [Core.MeasureUnsettled] would read the log.
func (c *Core) UnsettledBytes(segments []Segment) int64 {
	_, readings := c.queue.readSizes(segments)
	return c.queue.unsettledBytes(readings)
}

// MeasureUnsettled is like [Core.UnsettledBytes] at time now (us). If reading the log could correct the
// result by more than a sixteenth, it may also return a measurement, which the caller must then perform.
func (c *Core) MeasureUnsettled(now int64, segments []Segment) (int64, *Measure) {
	q := c.queue
	live, readings := q.readSizes(segments)
	bytes := q.unsettledBytes(readings)
	if q.sizes.doubt(readings) <= bytes/16 {
		return bytes, nil
	}
	return bytes, q.sizes.plan(now, live, readings)
}

// doubt returns the most bytes by which a measurement could correct the readings.
func (s *sizes) doubt(readings []reading) (bytes int64) {
	for i, r := range readings {
		if !r.exact {
			bytes += s.blocks[i].all.stored
		}
	}
	return bytes
}

func (q *groupDriver) unsettledBytes(readings []reading) int64 {
	bytes := q.relocatedBytes() + q.groups.ReplyBytes()
	for _, r := range readings {
		bytes += r.stored
	}
	return bytes
}
