// SPDX-License-Identifier: Apache-2.0

package process

import (
	"fmt"
	"slices"

	"margay.dev/wire/batch"
)

// The limits of a round, and of one record. Together they stay below those of a batch, so that no broker
// refuses a commit or its effects for their size.
const (
	MaxRoundRecords  = 2000
	maxRoundEffects  = 8000
	maxRoundBytes    = 512 << 10
	MaxRecordEffects = 1000
	MaxRecordBytes   = 4 << 20

	// writeOverhead is the size that each state and effect counts in addition to its bytes.
	writeOverhead = 32
)

// round is the work since the last commit.
type round struct {
	effects, bytes int
	// careful encodes a state after each record, so that one record can be undone and its size is known. A round
	// begins without that. If it then needs it, the handler runs again from the round's first record.
	careful bool
	full    bool // the next record's increments need another batch

	previous        uint64 // the offset at which the last sealed round began
	previousRecords int    // the number of that round's records
}

// part is one lane's share of a round.
type part struct {
	used    bool // the lane's checkpoint must be committed
	states  []*State
	batches []pending
	index   map[shardID]int // position of each destination in batches
}

type shardID struct {
	log   batch.LogID
	shard uint32
}

// A checkpoint is one record of a commit. It keeps a quarter of the brokers' limit for its list of destinations.
func (o *Owner) recordBytes() int {
	return min(MaxRecordBytes, o.cfg.Limits.Batch/2, o.cfg.Limits.Record/2)
}
func (o *Owner) roundBytes() int { return min(maxRoundBytes, o.recordBytes()/2) }

func sizeOf(effects []Effect) (size int) {
	for i := range effects {
		e := &effects[i]
		size += writeOverhead + len(e.Key) + len(e.Value)
		for _, h := range e.Headers {
			size += 8 + len(h.Key) + len(h.Value)
		}
	}
	return size
}

// Runnable reports whether the next record can join the open round now.
func (o *Owner) Runnable() bool {
	if o.head == o.pinned {
		o.pinAhead()
	}
	switch {
	case !o.working(), o.stopped != nil, o.head == o.pinned:
		return false
	case o.round.full, o.head >= o.window, o.round.effects >= maxRoundEffects, o.round.bytes >= o.roundBytes():
		return false
	}
	s := o.queue[o.head].state
	return s == nil || s.loaded
}

// Step runs the handler for the next record. It returns false if it has to wait for an event or an action.
func (o *Owner) Step() bool {
	if !o.Runnable() {
		return false
	}
	switch it := &o.queue[o.head]; {
	case it.gapEnd != 0:
		o.passGap(it)
	case it.lane == nil:
		o.pass(it)
	default:
		o.handle(it)
	}
	return true
}

func (o *Owner) pass(it *item) {
	o.head++
	o.handled = Position{it.Offset + 1, it.Generation}
	if it.lane != nil {
		it.lane.part.used = true
	}
}

func (o *Owner) passGap(it *item) {
	// The gap's end is no part of the block's identity, because retention keeps moving it.
	ob := o.newObstacle(CauseGap, Position{Offset: it.Offset}, nil,
		"offsets %d to %d of the input were deleted or lost before they were processed", it.Offset, it.gapEnd-1)
	if !o.accepts(ob) {
		o.stopped = ob
		return
	}
	o.head++
	o.handled = Position{Offset: it.gapEnd}
	for _, l := range o.lanes {
		l.part.used = true
	}
}

func (o *Owner) handle(it *item) {
	s := it.state
	if s == nil {
		s = &State{}
	}
	effects, f := o.handler.Handle(&it.Record, s)
	if f != nil && s.touched && !o.round.careful {
		o.repeatCarefully() // the failed run may have changed what earlier records left in s.Decoded
		return
	}
	value := s.Value
	if f == nil && (o.round.careful || it.state == nil) {
		value, f = o.handler.Encode(s)
	}
	if f == nil {
		f = o.check(it, value, effects)
		if f != nil && it.state != nil && !o.round.careful {
			o.repeatCarefully()
			return
		}
	}
	if f != nil {
		s.Decoded = nil
		o.handleFailure(it, f)
		return
	}
	if !it.lane.part.admits(effects) {
		o.endBefore(s)
		return
	}
	if it.state != nil {
		o.touch(s, value)
	}
	o.addEffects(it.lane, effects)
	o.pass(it)
}

// endBefore ends the round before the record that the handler has just applied to s. The next round runs it again.
func (o *Owner) endBefore(s *State) {
	if s.touched && !o.round.careful {
		o.repeatCarefully()
		return
	}
	s.Decoded, o.round.full = nil, true
}

// check returns why a record's state and effects cannot be committed, or nil.
func (o *Owner) check(it *item, state []byte, effects []Effect) *Failure {
	var reason string
	switch size := len(state) + sizeOf(effects); {
	case state != nil && it.state == nil:
		reason = "the handler has set a state, but the record's key is missing, too long or reserved"
	case len(effects) > MaxRecordEffects:
		reason = fmt.Sprintf("its %d effects exceed the limit of %d", len(effects), MaxRecordEffects)
	case size > o.recordBytes():
		reason = fmt.Sprintf("its state and effects of %d bytes exceed the limit of %d", size, o.recordBytes())
	case !new(part).admits(effects):
		reason = "its increments of a counter overflow 64 bits, or follow its own write of a value that is not a number"
	default:
		return nil
	}
	return &Failure{Cause: CauseRecord, Reason: reason}
}

// handleFailure rejects a record, passes it if an operator has accepted that, or stops before it.
func (o *Owner) handleFailure(it *item, f *Failure) {
	if f.Cause == CauseRecord {
		var effects []Effect
		if effects, f = o.handler.Reject(&it.Record, f); f == nil {
			f = o.check(it, nil, effects)
		}
		if f == nil {
			if s := it.state; s != nil && o.check(it, s.Value, effects) == nil {
				o.touch(s, s.Value) // the rejection may depend on the state, so the commit must check its version
			}
			o.addEffects(it.lane, effects)
			o.pass(it)
			return
		}
	}
	ob := o.newObstacle(f.Cause, Position{it.Offset, it.Generation}, f.Err, "record %d: %s", it.Offset, f.Reason)
	if o.accepts(ob) {
		o.pass(it)
		return
	}
	o.stopped = ob
}

// touch adds a state to the round. value is its size's estimate, unless the round is careful.
func (o *Owner) touch(s *State, value []byte) {
	if !s.touched {
		s.touched = true
		s.lane.part.states = append(s.lane.part.states, s)
		o.round.bytes += writeOverhead + len(s.key) + len(s.Value)
	}
	o.round.bytes += len(value) - len(s.Value)
	o.setValue(s, value)
}

func (o *Owner) addEffects(l *lane, effects []Effect) {
	p := &l.part
	for i := range effects {
		e := &effects[i]
		id := shardID{e.To.Log, e.To.Shard}
		at, ok := p.index[id]
		if !ok {
			if p.index == nil {
				p.index = map[shardID]int{}
			}
			at = len(p.batches)
			p.index[id], p.batches = at, append(p.batches, pending{})
		}
		if p.batches[at].add(e) {
			o.round.effects++
			o.round.bytes += sizeOf(effects[i : i+1])
		}
	}
}

// repeatCarefully undoes the open round. Only a careful round changes the states' values before it is sealed.
func (o *Owner) repeatCarefully() {
	for _, it := range o.queue[:min(o.head+1, o.pinned)] {
		if it.state != nil {
			it.state.Decoded, it.state.touched = nil, false
		}
	}
	for _, l := range o.lanes {
		l.part = part{}
	}
	o.head, o.handled, o.stopped = 0, o.sealed, nil
	o.round.effects, o.round.bytes, o.round.careful, o.round.full = 0, 0, true, false
}

// encodeStates encodes each state of the round once. If one fails or the round is too large, it changes nothing.
func (o *Owner) encodeStates() bool {
	var values [][]byte
	size := o.round.bytes
	for _, l := range o.lanes {
		for _, s := range l.part.states {
			value, f := s.Value, (*Failure)(nil)
			if s.Decoded != nil { // otherwise all its records were rejected
				value, f = o.handler.Encode(s)
			}
			size += len(value) - len(s.Value)
			if f != nil || size > o.recordBytes() {
				return false
			}
			values = append(values, value)
		}
	}
	for _, l := range o.lanes {
		for _, s := range l.part.states {
			o.setValue(s, values[0])
			values = values[1:]
		}
	}
	return true
}

// seal ends the open round, and commits it.
func (o *Owner) seal() {
	if !o.round.careful && !o.encodeStates() {
		o.repeatCarefully()
		return
	}
	o.round = round{previous: o.sealed.Offset, previousRecords: o.head}
	o.sealed = o.handled
	var absent []*State
	for _, l := range o.lanes {
		if l.part.used || (o.due && o.needsAdvance(l)) {
			absent = o.commitPart(l, absent)
		}
	}
	for i := range o.queue[:o.head] {
		it := &o.queue[i]
		o.queuedBytes -= len(it.Key) + len(it.Value)
		if it.state != nil {
			o.unpin(it.state)
		}
	}
	for _, s := range absent {
		if s.pins > 0 { // no condition has checked it, so the next round reads it again
			s.loaded, s.lane.unread = false, append(s.lane.unread, s)
		}
	}
	o.queue, o.pinned, o.head = slices.Delete(o.queue, 0, o.head), o.pinned-o.head, 0
	o.window, o.due = min(2*o.window, o.cfg.RoundRecords), false
}

// commitPart commits a lane's share of the round. It appends the states that stay absent, and need no write.
func (o *Owner) commitPart(l *lane, absent []*State) []*State {
	states := make([]*State, 0, len(l.part.states))
	writes := make([]Write, 0, len(l.part.states)+1)
	for _, s := range l.part.states {
		s.Decoded, s.touched = nil, false
		if s.Value == nil && s.version == 0 {
			absent = append(absent, s)
			continue
		}
		o.pin(s)
		states = append(states, s)
		writes = append(writes, Write{Key: s.key, Value: s.Value, Conditional: true, Version: s.version, Generation: s.generation})
	}
	next := o.advanced(l)
	for i := range next.Outputs {
		out := &next.Outputs[i]
		if at, ok := l.part.index[shardID{out.To.Log, out.To.Shard}]; ok {
			out.Effects, l.part.batches[at].effects = l.part.batches[at].effects, nil
		}
	}
	for _, p := range l.part.batches {
		if p.effects != nil {
			next.Outputs = append(next.Outputs, Output{To: p.effects[0].To, Effects: p.effects})
		}
	}
	for i := range next.Outputs {
		if out := &next.Outputs[i]; len(out.Effects) > 0 {
			out.follow(out.Sequence, o.cfg.Rand())
		}
	}
	l.part = part{}
	o.commit(l, next, states, writes)
	return absent
}
