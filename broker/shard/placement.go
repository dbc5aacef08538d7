// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"math"
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Placement is what a shard knows about the location of its log's keys. A key's home is the shard
// that the log's partitioner selects. Only [PlaceUndo] lowers a shard's placement.
type Placement uint8

// The placements. Their numbers are stored.
const (
	// PlacementUnknown means that no writer has declared a misplaced key. A log that is not
	// [batch.Placement.Tracked] may still have one.
	PlacementUnknown Placement = 0
	// PlacementHome means that a search of the log has found no such key, or that an operator says so.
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

// PlacementStep is a reason to change a shard's placement.
type PlacementStep uint8

// The steps. The undo of a wrong placement takes each of its two in all shards before the next:
//
//  1. PlaceReview. From then on, the shard stores a Kafka producer's misplaced key only after a new
//     declaration. The producer may have made one earlier that left no [batch.Placement.Declared].
//  2. Without a step, every shard confirms that nothing shows a Kafka producer to have misplaced keys.
//  3. PlaceUndo.
//
// A declaration is permanent. If it reaches a shard before step 3, that refuses the undo, and otherwise
// it scatters the shard again. The shards that a misplaced key depends on thus end up scattered.
const (
	// PlaceFoundHome and PlaceFoundScattered are the results of a search. They may be old, so they apply
	// only to an unknown placement.
	PlaceFoundHome PlacementStep = iota
	PlaceFoundScattered
	// PlaceDeclare is a writer's declaration that it misplaces keys.
	PlaceDeclare
	PlaceReview
	PlaceUndo
)

// ChangePlacement applies a step to the shard's placement. The response waits for the commit.
type ChangePlacement struct {
	Step PlacementStep
	To   any
}

func (ChangePlacement) shardEvent() {}

// Declared reports whether a placement shows that a writer has declared misplaced keys. In one that
// was stored below format version 4, only [PlacementAnnounced] does.
func Declared(p batch.Placement) bool { return p.Declared || Placement(p.Level) == PlacementAnnounced }

// nextPlacement returns the placement after a step.
func nextPlacement(p batch.Placement, step PlacementStep) (batch.Placement, *code.Error) {
	unknown := Placement(p.Level) == PlacementUnknown
	switch {
	case step == PlaceFoundHome && unknown:
		p.Level = uint8(PlacementHome)
	case step == PlaceFoundScattered && unknown:
		p.Level = uint8(PlacementScattered)
	case step == PlaceDeclare:
		p.Level = max(p.Level, uint8(PlacementScattered))
		p.Declared = true
	case step == PlaceReview:
		p.Reviewed = true
	case step == PlaceUndo && Declared(p):
		return p, ErrDeclared()
	case step == PlaceUndo && !p.Reviewed:
		return p, code.New(code.Conflict, "the shard's placement has not been reviewed: repeat the undo")
	case step == PlaceUndo:
		p.Level = uint8(PlacementHome)
	}
	return p, nil
}

// placements holds a shard's committed placement and its pending changes.
type placements struct {
	replayed batch.Placement
	// changes has the newest committed change, if there is one, and the pending ones, in order.
	changes []placementChange
}

type placementChange struct {
	sequence uint64 // sequence of its batch
	to       batch.Placement
}

// below returns the placement that the batches below a sequence have stored.
func (p *placements) below(sequence uint64) batch.Placement {
	for _, c := range slices.Backward(p.changes) {
		if c.sequence < sequence {
			return c.to
		}
	}
	return p.replayed
}

// newest returns the placement once all pending batches commit.
func (p *placements) newest() batch.Placement { return p.below(math.MaxUint64) }

// set records a change by the batch at sequence. mark is the high-water mark.
func (p *placements) set(sequence, mark uint64, to batch.Placement) {
	for len(p.changes) > 1 && p.changes[1].sequence < mark {
		p.changes = p.changes[1:]
	}
	p.changes = append(p.changes, placementChange{sequence, to})
}

// cut rolls back the changes from sequence at onwards.
func (p *placements) cut(at uint64) {
	p.changes = slices.DeleteFunc(p.changes, func(c placementChange) bool { return c.sequence >= at })
}

// entries returns the placement as a checkpoint holds it.
func (p *placements) entries() []batch.Entry {
	if p.newest() == (batch.Placement{}) {
		return nil
	}
	return []batch.Entry{p.newest()}
}

// begin prepares the first checkpoint of a log.
func (c *Core) begin() { c.placements.set(0, 0, batch.Placement{Tracked: true}) }

func (c *Core) raisePlacement(now int64, ev RaisePlacement, eff *Effects) {
	c.updatePlacement(now, ev.To, eff, func(p batch.Placement) (batch.Placement, *code.Error) {
		p.Level = max(p.Level, uint8(ev.Level))
		return p, nil
	})
}

func (c *Core) changePlacement(now int64, ev ChangePlacement, eff *Effects) {
	c.updatePlacement(now, ev.To, eff, func(p batch.Placement) (batch.Placement, *code.Error) {
		return nextPlacement(p, ev.Step)
	})
}

func (c *Core) updatePlacement(now int64, to any, eff *Effects, update func(batch.Placement) (batch.Placement, *code.Error)) {
	if c.log.lost != nil {
		eff.Answers = append(eff.Answers, Answer{To: to, Err: c.log.lost})
		return
	}
	was := c.placements.newest()
	next, err := update(was)
	if err == nil && next != was && c.log.readOnly != nil {
		err = c.log.readOnly
	}
	if err == nil && next != was {
		sequence, _ := c.log.beginControl(now, entrySize, eff)
		next.Tracked = c.placements.newest().Tracked // beginControl may have begun the log
		c.log.control(now, eff, next)
		c.placements.set(sequence, c.log.mark, next)
		// Other shards act on the response, so a failover must not undo it, whatever the log's ack setting.
		c.slots.requireMajority()
	}
	c.replies.respondAfterPending(Answer{To: to, Err: err}, eff)
}

// checkPlacement refuses a publish that depends on its keys' current values, if other shards may hold
// newer ones. A pending placement counts, because the publish would be ordered after it.
func (c *Core) checkPlacement(p *Publish) *code.Error {
	readsKeys := len(p.Conditions)+len(p.Derives) > 0
	if readsKeys && p.KeysMoved {
		return ErrKeysMoved(NoConditions)
	}
	if readsKeys && Placement(c.placements.newest().Level).Scattered() {
		return ErrScattered(NoConditions)
	}
	return nil
}

// checkReviewed refuses a Kafka producer's batch that was admitted before the caller knew of a review. The
// listener sends it again.
func (c *Core) checkReviewed(p *Publish) *code.Error {
	if p.FromKafka && !p.KeysChecked && c.placements.newest().Reviewed {
		return code.New(code.Overloaded, "an operator is changing the placement of the log's keys").Retry(10 * time.Millisecond)
	}
	return nil
}

// ErrDeclared returns the refusal to undo what a Kafka producer has really done.
func ErrDeclared() *code.Error {
	return code.New(code.Conflict, "a Kafka producer has placed keys outside their home shards, so the log must stay scattered: %s", ScatterRemedy)
}

// NoConditions is the consequence of scattered keys for a publish; see [ErrScattered].
const NoConditions = "conditions, counters and touches need one shard per key"

// ScatterRemedy tells an operator how to get a log whose keys are in place.
const ScatterRemedy = "use a new log with the partitioner murmur2, and the same hash in every Kafka producer " +
	"(partitioner=murmur2_random in librdkafka)"

// ErrScattered returns the refusal of a request that a scattered shard cannot serve correctly.
func ErrScattered(consequence string) *code.Error {
	return code.New(code.Unsupported, "this log is marked as scattered, by an operator or by a Kafka producer with another hash, "+
		"so a key can have records in several shards: %s. To avoid that, %s. If the mark is wrong, "+
		"see `margay key-placement --help`", consequence, ScatterRemedy)
}

// ErrKeysMoved is like [ErrScattered] for a log with added shards.
func ErrKeysMoved(consequence string) *code.Error {
	return code.New(code.Unsupported, "shards were added to this log, so a key can have records in several of them: %s", consequence)
}
