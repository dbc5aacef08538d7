// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"math"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Placement is what a shard knows about the location of its log's keys. A key's home is the shard
// that the log's partitioner selects. A shard's placement only ever rises.
type Placement uint8

// The placements. Their numbers are stored.
const (
	// PlacementUnknown means that no writer has declared a misplaced key. An earlier release may
	// still have stored one.
	PlacementUnknown Placement = 0
	// PlacementHome means that all shards were searched for such keys, without result.
	PlacementHome Placement = 1
	// PlacementScattered means that a key may have records in several shards.
	PlacementScattered Placement = 2
	// PlacementAnnounced is PlacementScattered, after every shard of the log has committed that.
	PlacementAnnounced Placement = 3
)

// Scattered reports whether a key may have records in several shards.
func (p Placement) Scattered() bool { return p >= PlacementScattered }

// RaisePlacement raises the shard's placement to at least Level. The response waits for the commit.
type RaisePlacement struct {
	Level Placement
	To    any
}

func (RaisePlacement) shardEvent() {}

// The placement is stored as the entry of a producer that never becomes idle. Earlier releases keep
// that in their checkpoints, whereas they would refuse a new type of entry.
const (
	placementProducer = 0xffffffff_6b657973
	placementTime     = math.MaxInt64 / 2 // no real producer has this append time
)

// placements holds, for each level, the sequence after the batch that stored it, or 0.
type placements [PlacementAnnounced + 1]uint64

// below returns the placement that the batches below a sequence have stored.
func (p *placements) below(sequence uint64) Placement {
	for level := PlacementAnnounced; level > PlacementUnknown; level-- {
		if end := p[level]; end != 0 && end <= sequence {
			return level
		}
	}
	return PlacementUnknown
}

// cut rolls back the levels stored from sequence at onwards.
func (p *placements) cut(at uint64) {
	for level, end := range p {
		if end > at {
			p[level] = 0
		}
	}
}

func isPlacement(e batch.Producer) bool {
	return e.ID == placementProducer && len(e.Window) == 1 && e.Window[0].AppendTime == placementTime
}

// replay applies a placement entry of the batch at sequence.
func (p *placements) replay(sequence uint64, e batch.Producer) {
	level := min(e.Window[0].Sequence, uint64(PlacementAnnounced))
	p[level] = sequence + 1
}

// entries returns the placement as a checkpoint holds it.
func (p *placements) entries() []batch.Entry {
	level := p.below(math.MaxUint64)
	if level == PlacementUnknown {
		return nil
	}
	return []batch.Entry{placementEntry(level)}
}

func placementEntry(level Placement) batch.Producer {
	return batch.Producer{
		ID: placementProducer, LastSequence: uint64(level), LastAppend: placementTime,
		Window: []batch.Stored{{Sequence: uint64(level), AppendTime: placementTime}},
	}
}

func (c *Core) raisePlacement(now int64, ev RaisePlacement, eff *Effects) {
	if c.log.lost != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: c.log.lost})
		return
	}
	if ev.Level > c.placements.below(c.log.length) {
		sequence, _ := c.log.beginControl(now, entrySize, eff)
		c.log.control(now, eff, placementEntry(ev.Level))
		c.placements[ev.Level] = sequence + 1
	}
	c.replies.respondAfterPending(Answer{To: ev.To}, eff)
}

// checkPlacement refuses a publish that depends on its keys' current values, if other shards may hold
// newer ones. A pending placement counts, because the publish would be ordered after it.
func (c *Core) checkPlacement(p *Publish) *code.Error {
	readsKeys := len(p.Conditions)+len(p.Derives) > 0
	if readsKeys && p.KeysMoved {
		return ErrKeysMoved(NoConditions)
	}
	if readsKeys && c.placements.below(c.log.length).Scattered() {
		return ErrScattered(NoConditions)
	}
	return nil
}

// NoConditions is the consequence of scattered keys for a publish; see [ErrScattered].
const NoConditions = "conditions, counters and touches need one shard per key"

// ScatterRemedy tells an operator how to get a log whose keys are in place.
const ScatterRemedy = "use a new log with the partitioner murmur2, and the same hash in every Kafka producer " +
	"(partitioner=murmur2_random in librdkafka)"

// ErrScattered returns the refusal of a request that a scattered shard cannot serve correctly.
func ErrScattered(consequence string) *code.Error {
	return code.New(code.Unsupported, "a Kafka producer has placed this log's keys by another hash than the log's, "+
		"so a key can have records in several shards: %s. To undo that, %s", consequence, ScatterRemedy)
}

// ErrKeysMoved is like [ErrScattered] for a stream with added shards.
func ErrKeysMoved(consequence string) *code.Error {
	return code.New(code.Unsupported, "shards were added to this stream, so a key can have records in several of them: %s", consequence)
}
