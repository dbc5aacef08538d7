// SPDX-License-Identifier: Apache-2.0

package process

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"margay.dev/wire/batch"
)

// Cause classifies a [Block].
type Cause string

// The causes.
const (
	CauseRecord      Cause = "bad_record"          // undecodable, rejected, or beyond a limit
	CauseHandler     Cause = "handler_failed"      // an error or a panic
	CauseState       Cause = "bad_state"           // the key's state cannot be decoded or encoded
	CauseDestination Cause = "missing_destination" // an effect's log cannot be looked up
	CauseGap         Cause = "input_gap"           // records were deleted before they were processed
	CauseCut         Cause = "input_cut"           // the input has lost records that were processed
	CauseRecreated   Cause = "input_recreated"     // the input's name refers to another log
	CauseDiverged    Cause = "output_diverged"     // a destination and the state have lost different commits
	CauseInput       Cause = "input_refused"       // the input cannot be read
	CauseCommit      Cause = "state_refused"       // the state cannot be read or written
	CauseEffects     Cause = "output_refused"      // a destination refuses committed effects
	CauseReset       Cause = "reset_unfinished"    // a reset or a deletion is running, or was interrupted
)

// Block is the value of an input shard's blocked key, as JSON.
type Block struct {
	Cause Cause       `json:"cause"`
	Input batch.LogID `json:"input_id"`
	// Offset is the first input offset that the block concerns. Generation tells it from a later block there.
	Offset     uint64     `json:"offset"`
	Generation uint64     `json:"generation,omitempty"`
	Reason     string     `json:"reason"`
	Mismatches []Mismatch `json:"mismatches,omitempty"`
	// Accepted is set by an operator. An owner that meets exactly this block then passes it.
	Accepted bool `json:"accepted,omitempty"`
}

// Mismatch is a destination whose last sequence contradicts a checkpoint.
type Mismatch struct {
	StateShard uint32      `json:"state_shard"`
	Log        batch.LogID `json:"log_id"`
	Shard      uint32      `json:"shard"`
	Want       uint64      `json:"want"`
	Have       uint64      `json:"have"`
}

// DecodeBlock parses a blocked key's value. If that is damaged, the result has no cause, and says so.
func DecodeBlock(value []byte) Block {
	var b Block
	if json.Unmarshal(value, &b) != nil {
		return Block{Reason: "the stored reason cannot be decoded"}
	}
	return b
}

// Encode returns the block's stored form.
func (b Block) Encode() []byte {
	value, _ := json.Marshal(&b) // no field can fail
	return value
}

// Accept returns the value with which an operator accepts the block's loss. It must replace the version that
// was shown. ok is false if there is nothing to accept, because only a repair ends the block.
func (b Block) Accept() (value []byte, ok bool) {
	b.Accepted = true
	return b.Encode(), b.resumable()
}

func (b Block) resumable() bool {
	return !slices.Contains([]Cause{"", CauseInput, CauseCommit, CauseEffects, CauseReset}, b.Cause)
}

// Covers reports whether other is the same block. It may have fewer mismatches, because each checkpoint is
// corrected by itself. A handler's reason may differ between attempts.
func (b Block) Covers(other Block) bool {
	switch {
	case b.Cause != other.Cause, b.Input != other.Input, b.Offset != other.Offset, b.Generation != other.Generation:
		return false
	case !b.resumable():
		return b.Reason == other.Reason
	}
	return !slices.ContainsFunc(other.Mismatches, func(m Mismatch) bool { return !slices.Contains(b.Mismatches, m) })
}

// obstacle is a block that an owner has met, and the error behind it.
type obstacle struct {
	Block
	err error
}

func (o *Owner) newObstacle(cause Cause, at Position, err error, format string, args ...any) *obstacle {
	reason := fmt.Sprintf(format, args...)
	return &obstacle{Block{Cause: cause, Input: o.cfg.Input, Offset: at.Offset, Generation: at.Generation, Reason: reason}, err}
}

// accepts reports whether an operator has accepted the loss behind an obstacle, and then logs that.
func (o *Owner) accepts(ob *obstacle) bool {
	if o.blocked == nil || !o.blocked.Accepted || !o.blocked.Covers(ob.Block) {
		return false
	}
	o.notice("the processor passes a block whose loss an operator has accepted", ob.Reason)
	return true
}

// block records an obstacle, and ends the owner.
func (o *Owner) block(ob *obstacle) {
	o.outcome = &End{Kind: Blocked, Block: ob.Block, Err: ob.err}
	if o.blocked == nil || !o.blocked.Covers(ob.Block) {
		o.writeBlocked(ob.Encode())
	}
}

// writeBlocked sets or deletes the blocked key. The batch also rewrites the checkpoint of that key's shard.
// A zombie therefore fails, or else makes the real owner restart and find the key.
func (o *Owner) writeBlocked(value []byte) {
	key := o.keys.Blocked(o.cfg.Shard)
	l := o.lanes[o.cfg.ShardOf([]byte(key))]
	o.commit(l, l.stored, nil, []Write{{Key: key, Value: value, Reserved: true}})
}

// quietTicks is the number of ticks without input after which a block must have ended, if it has not recurred.
const quietTicks = 3

// hasPassedBlock reports whether the stored block has ended. The owner must be running, with nothing in flight.
func (o *Owner) hasPassedBlock() bool {
	switch o.blocked.Cause {
	case CauseEffects, CauseDiverged, CauseReset, CauseRecreated:
		return true // the owner would not have started
	default:
		// The start can be after the offset of a cut, which the subscription has yet to report.
		return o.sealed.Offset > max(o.blocked.Offset, o.start.Offset) || o.idleTicks >= quietTicks
	}
}

// resolveMismatches blocks on confirmed mismatches. If they are accepted, the checkpoints adopt the
// destinations' sequences. Pending effects are then sent as a new batch, which may repeat them.
func (o *Owner) resolveMismatches() {
	slices.SortFunc(o.mismatches, func(a, b mismatch) int {
		return cmp.Or(cmp.Compare(a.lane.shard, b.lane.shard), cmp.Compare(a.index, b.index))
	})
	first := o.mismatches[0]
	kind := "lacks effects that the state has committed"
	if first.have > first.output().Previous && first.have>>randomBits >= first.output().Sequence>>randomBits {
		kind = "has effects of commits that the state has lost"
	}
	ob := o.newObstacle(CauseDiverged, Position{Offset: o.lowest().Offset}, nil,
		"shard %d of %s %s, as after a restore or a forced promotion (mismatches: %d)",
		first.output().To.Shard, first.output().To.Name, kind, len(o.mismatches))
	for _, m := range o.mismatches {
		out := m.output()
		ob.Mismatches = append(ob.Mismatches, Mismatch{m.lane.shard, out.To.Log, out.To.Shard, out.Sequence, m.have})
	}
	if !o.accepts(ob) {
		o.block(ob)
		return
	}
	for _, m := range o.mismatches {
		m.lane.amended = true
		if out := m.output(); len(out.Effects) > 0 {
			out.follow(m.have, o.cfg.Rand())
		} else {
			out.Sequence, out.Previous = m.have, 0
		}
	}
	o.storeAmendments()
}

// resolveCut blocks if a checkpoint covers records that the input has lost. If that is accepted, those
// checkpoints go back to the cut, and their states keep the lost records' changes.
func (o *Owner) resolveCut() {
	at, highest := *o.cut, o.highest()
	if highest.Offset <= at.Offset {
		o.outcome = &End{Kind: Restart} // no lost record was committed
		return
	}
	ob := o.newObstacle(CauseCut, Position{at.Offset, highest.Generation}, nil,
		"the input has lost offsets %d to %d, which were processed", at.Offset, highest.Offset-1)
	if !o.accepts(ob) {
		o.block(ob)
		return
	}
	for _, l := range o.lanes {
		if l.stored.Position.Offset > at.Offset {
			l.stored.Position, l.amended = at, true
		}
	}
	o.storeAmendments()
}

// resolveRecreated blocks on a recreated input. If that is accepted, the checkpoints go to the start of the new log.
func (o *Owner) resolveRecreated() {
	ob := o.newObstacle(CauseRecreated, Position{}, nil, "the input was deleted and created again, so its unprocessed records are lost")
	if !o.accepts(ob) {
		o.block(ob)
		return
	}
	for _, l := range o.lanes {
		if l.stored.Input != o.cfg.Input {
			l.stored.Input, l.stored.Position, l.amended = o.cfg.Input, Position{}, true
		}
	}
	o.storeAmendments()
}

// storeAmendments commits the checkpoints that were changed outside a round, and ends the owner. Its successor
// sends their effects.
func (o *Owner) storeAmendments() {
	o.outcome = &End{Kind: Restart}
	for _, l := range o.lanes {
		if l.amended {
			l.stored.Outputs = slices.DeleteFunc(l.stored.Outputs, func(out Output) bool { return l.deleted[out.To.Log] })
			o.commit(l, l.stored, nil, nil)
		}
	}
}
