// SPDX-License-Identifier: Apache-2.0

package process

import (
	"cmp"
	"fmt"
	"slices"

	"margay.dev/wire/batch"
)

// auditTicks is the interval at which an owner compares its destinations with their sequences. A
// destination that loses its tail and gets no further effects would otherwise go unnoticed.
const auditTicks = 30

// Owner processes one input shard until it ends. It is not safe for concurrent use. The shell reports events,
// calls [Owner.Step] any number of times, and starts [Owner.Actions]. It waits for an event only if
// [Owner.Runnable] is false after that.
type Owner struct {
	cfg     Config
	keys    Keys
	handler Handler
	resets  bool // the owner serves an operator, and reads no input
	lanes   []*lane
	actions []Action
	// waiting counts the actions in flight that concern checkpoints. The owner decides nothing until it is zero.
	waiting int
	phase   phase

	blocked    *Block     // the stored block, or nil
	refusal    *obstacle  // a broker's refusal, which ends the owner
	mismatches []mismatch // responses that contradict a checkpoint
	confirmed  bool       // the checkpoints were read again after the mismatches
	closing    bool
	outcome    *End // takes effect once nothing is in flight

	due        bool // a tick asks for a commit, and for the idle checkpoints to advance
	subscribed bool
	idleTicks  int // ticks since the subscription began, or since the last record
	unaudited  int // ticks since the destinations were compared with their sequences

	start   Position // the lowest checkpoint when the owner began to read
	sealed  Position // the end of the last round that was passed to commits
	settled Position // the lowest checkpoint when all effects were last known to be stored

	input
	memory
	round round
}

type phase uint8

const (
	loading   phase = iota // the reserved keys are being read
	creating               // missing checkpoints are being created
	verifying              // stored effects are being sent, and sequences compared
	running
)

// lane is an input shard's progress in one state shard.
type lane struct {
	shard uint32
	key   string
	// stored is the checkpoint in the cache, without the effects that are known to be stored.
	stored              Checkpoint
	version, generation uint64
	holdsEffects        bool // the value in the cache has effects, which an erasure cannot remove
	amended             bool // stored has changes that the cache lacks
	deleted             map[batch.LogID]bool

	unread  []*State // states to read, in the order of their first records
	reading bool
	part    part // the lane's share of the open round
}

// outputRef identifies an output of a stored checkpoint while an action for it is in flight.
type outputRef struct {
	lane  *lane
	index int
}

func (r outputRef) output() *Output { return &r.lane.stored.Outputs[r.index] }

type mismatch struct {
	outputRef
	have uint64
}

// NewOwner returns an owner whose first actions read its checkpoints.
func NewOwner(cfg Config, h Handler) *Owner {
	cfg.Limits = cfg.Limits.Effective()
	cfg.RoundRecords = cmp.Or(cfg.RoundRecords, MaxRoundRecords)
	o := &Owner{cfg: cfg, keys: Keys(cfg.Name), handler: h, window: cfg.RoundRecords, states: map[string]*State{}}
	for shard, key := range o.keys.Checkpoints(cfg.Shard, cfg.StateShards, cfg.ShardOf) {
		l := &lane{shard: uint32(shard), key: key, stored: cfg.Definition.First(cfg.Shard), deleted: map[batch.LogID]bool{}}
		o.lanes = append(o.lanes, l)
		o.await(&Read{Shard: l.shard, Keys: []string{key}})
	}
	key := o.keys.Blocked(cfg.Shard)
	o.await(&Read{Shard: cfg.ShardOf([]byte(key)), Keys: []string{key}})
	return o
}

// Successor returns the owner that takes over after o has ended. If a commit of o has failed, its rounds begin
// smaller, so that neither frequent outside writes nor a full cache hold up the records before them.
func (o *Owner) Successor(cfg Config, h Handler) *Owner {
	next := NewOwner(cfg, h)
	next.window = min(next.window, o.window)
	return next
}

// Ended returns the owner's result, or nil while it works. After the end, the shell abandons the remaining
// actions.
func (o *Owner) Ended() *End {
	if o.waiting > 0 {
		return nil
	}
	return o.outcome
}

// Position returns a position before which every record has taken all its effects. ok is false if the owner
// does not know one yet.
func (o *Owner) Position() (_ Position, ok bool) { return o.settled, o.phase == running }

// Tick reports that a second has passed.
func (o *Owner) Tick() {
	o.due = true
	o.unaudited++
	if o.subscribed && len(o.queue) == 0 {
		o.idleTicks++
	}
}

// Close discards the open round. The owner finishes the round in flight, advances its checkpoints, and ends.
func (o *Owner) Close() { o.closing = true }

// Actions returns the actions to start.
func (o *Owner) Actions() []Action {
	for progress := true; progress && o.waiting == 0 && o.outcome == nil; {
		progress = o.proceed()
	}
	if o.working() {
		o.readStates()
	}
	actions := o.actions
	o.actions = nil
	return actions
}

// working reports whether the open round can still be committed.
func (o *Owner) working() bool {
	return o.phase == running && o.outcome == nil && o.refusal == nil && o.cut == nil && !o.closing
}

// proceed takes the next step while nothing is in flight. It returns false if there is none.
func (o *Owner) proceed() bool {
	switch {
	case len(o.mismatches) > 0 && !o.confirmed:
		// A zombie sees its successor's sequences. A mismatch is real only if the checkpoint has not changed.
		o.confirmed = true
		for _, l := range o.lanes {
			o.await(&Read{Shard: l.shard, Keys: []string{l.key}})
		}
	case len(o.mismatches) > 0:
		o.resolveMismatches()
	case slices.ContainsFunc(o.lanes, func(l *lane) bool { return l.amended }):
		o.storeAmendments()
	case o.refusal != nil:
		o.block(o.refusal)
	case o.phase == loading:
		o.phase = creating
		for _, l := range o.lanes {
			if l.version == 0 {
				o.commit(l, l.stored, nil, nil)
			}
		}
	case o.phase == creating:
		o.phase = verifying
		o.verify()
	case o.resets:
		return false // the operator's call takes the next step
	case o.phase == verifying:
		o.begin()
	default:
		return o.run()
	}
	return true
}

// begin starts to read the input, if the checkpoints allow that.
func (o *Owner) begin() {
	switch {
	case o.closing:
		o.outcome = &End{Kind: Closed}
	case slices.ContainsFunc(o.lanes, func(l *lane) bool { return l.stored.Resetting }):
		o.block(o.newObstacle(CauseReset, Position{}, nil, "a reset or a deletion has not finished: if it was interrupted, run it again"))
	case o.cfg.Input.IsZero():
		o.block(o.newObstacle(CauseInput, o.lowest(), nil, "the input cannot be looked up: it was deleted, or the grant is missing"))
	case slices.ContainsFunc(o.lanes, func(l *lane) bool { return l.stored.Input != o.cfg.Input }):
		o.resolveRecreated()
	default:
		o.phase, o.start = running, o.lowest()
		o.sealed, o.received, o.handled = o.start, o.start, o.start
		o.actions = append(o.actions, &Subscribe{From: o.start})
	}
}

// run is [Owner.proceed] for an owner that reads its input. All committed effects are stored at this point.
func (o *Owner) run() bool {
	o.settled = o.lowest()
	switch {
	case o.cut != nil:
		o.resolveCut()
	case o.closing:
		if !o.advanceIdle() {
			o.outcome = &End{Kind: Closed}
		}
	case o.blocked != nil && o.hasPassedBlock():
		o.notice("the processor's shard is no longer blocked", o.blocked.Reason)
		o.blocked = nil
		o.writeBlocked(nil)
	case o.unaudited >= auditTicks:
		o.verify()
	case o.head > 0 && (o.due || !o.Runnable()):
		o.seal()
	case o.head > 0:
		return false
	case o.stopped != nil:
		if !o.advanceIdle() {
			o.block(o.stopped)
		}
	case o.jumped != nil && len(o.queue) == 0:
		o.sealed = *o.jumped
		if !o.advanceIdle() {
			o.restart(nil)
		}
	case o.due:
		o.due = false
		o.advanceIdle()
	default:
		return false
	}
	return true
}

// advanceIdle commits each checkpoint that is behind or holds effects, and reports whether there was any.
func (o *Owner) advanceIdle() bool {
	for _, l := range o.lanes {
		if o.needsAdvance(l) {
			o.commit(l, o.advanced(l), nil, nil)
		}
	}
	return o.waiting > 0
}

func (o *Owner) needsAdvance(l *lane) bool {
	return l.holdsEffects || l.stored.Position.Offset < o.sealed.Offset
}

// advanced returns a copy of a lane's checkpoint at the end of the last round, unless it is already further.
func (o *Owner) advanced(l *lane) Checkpoint {
	next := l.stored
	next.Outputs = slices.Clone(next.Outputs)
	if next.Position.Offset < o.sealed.Offset {
		next.Position = o.sealed
	}
	return next
}

func byOffset(a, b *lane) int { return cmp.Compare(a.stored.Position.Offset, b.stored.Position.Offset) }

func (o *Owner) lowest() Position  { return slices.MinFunc(o.lanes, byOffset).stored.Position }
func (o *Owner) highest() Position { return slices.MaxFunc(o.lanes, byOffset).stored.Position }

func (o *Owner) await(a Action) {
	o.waiting++
	o.actions = append(o.actions, a)
}

func (o *Owner) notice(message, detail string) {
	o.actions = append(o.actions, &Notice{message, detail})
}

// commit stores writes together with a lane's next checkpoint. states is parallel to the first writes.
func (o *Owner) commit(l *lane, next Checkpoint, states []*State, writes []Write) {
	writes = append(writes, l.replacement(next.Encode()))
	o.await(&Commit{Shard: l.shard, Writes: writes, states: states, next: next})
}

// replacement returns the write that replaces the lane's checkpoint, if no other owner has done that.
func (l *lane) replacement(value []byte) Write {
	return Write{Key: l.key, Value: value, Conditional: true, Version: l.version, Generation: l.generation, Reserved: true}
}

// verify sends the stored effects, and probes the other destinations.
func (o *Owner) verify() {
	o.unaudited = 0
	for _, l := range o.lanes {
		o.sendEffects(l)
		for i, out := range l.stored.Outputs {
			if len(out.Effects) == 0 {
				o.await(&Probe{Producer: o.cfg.Definition.producer(l.key), To: out.To, ref: outputRef{l, i}})
			}
		}
	}
}

func (o *Owner) sendEffects(l *lane) {
	for i, out := range l.stored.Outputs {
		if len(out.Effects) > 0 {
			l.holdsEffects = true
			o.await(&Send{Producer: o.cfg.Definition.producer(l.key), Output: out, ref: outputRef{l, i}})
		}
	}
}

// Done reports the result of an action.
func (o *Owner) Done(action Action, r Result) {
	switch a := action.(type) {
	case *Subscribe:
		if r.Outcome == OK {
			o.subscribed = true
			return
		}
		o.fail(r, CauseInput, "the input cannot be read")
	case *Read:
		o.read(a, r)
	case *Commit:
		o.waiting--
		o.committed(a, r)
	case *Send:
		o.waiting--
		o.sent(a, r)
	case *Probe:
		o.waiting--
		o.probed(a, r)
	}
}

// fail ends the owner after an action has failed. It blocks if a broker has refused the action.
func (o *Owner) fail(r Result, cause Cause, what string) {
	if r.Outcome != Refused {
		o.restart(r.Err)
		return
	}
	ob := o.newObstacle(cause, Position{Offset: max(o.lowest().Offset, o.round.previous)}, r.Err, "%s: %s", what, r.Code)
	// Of several refusals, each attempt must report the same one.
	if o.refusal == nil || ob.Reason < o.refusal.Reason {
		o.refusal = ob
	}
}

func (o *Owner) restart(err error) {
	if o.outcome == nil || o.outcome.Kind != Fatal {
		o.outcome = &End{Kind: Restart, Err: err}
	}
}

func (o *Owner) read(a *Read, r Result) {
	if a.states == nil {
		o.waiting--
	}
	l := o.lanes[a.Shard]
	switch {
	case r.Outcome != OK && a.states == nil:
		o.restart(r.Err) // no block can be recorded or confirmed without the checkpoints
	case r.Outcome != OK:
		o.fail(r, CauseCommit, "the state cannot be read")
	case a.states != nil:
		o.loadStates(l, a.states, r.Entries)
	case a.Keys[0] != l.key:
		if e := r.Entries[0]; e.Version != 0 {
			o.blocked = new(DecodeBlock(e.Value))
		}
	case o.phase == loading:
		o.loadCheckpoint(l, r.Entries[0])
	case r.Entries[0].Version != l.version:
		o.restart(nil) // another owner has committed
	}
}

func (o *Owner) loadCheckpoint(l *lane, e Entry) {
	if e.Version == 0 {
		return
	}
	stored, err := DecodeCheckpoint(e.Value)
	if err != nil {
		o.outcome = &End{Kind: Fatal, Err: fmt.Errorf("key %s: %w", l.key, err)}
		return
	}
	l.stored, l.version, l.generation = stored, e.Version, e.Generation
}

func (o *Owner) committed(a *Commit, r Result) {
	if r.Outcome != OK {
		if len(a.states) > 0 {
			o.window = max(1, min(o.window, o.round.previousRecords/4))
		}
		if r.Outcome == Refused && o.outcome != nil && o.outcome.Kind != Blocked {
			r.Outcome = Unknown // the owner cannot record a block any more, and must not report success
		}
		o.fail(r, CauseCommit, "the state cannot be written")
		return
	}
	for i, s := range a.states {
		s.version, s.generation = r.Offset+uint64(i)+1, r.Generation
		if a.Writes[i].Value == nil {
			s.version, s.generation = 0, 0
		}
		o.unpin(s)
	}
	o.evict()
	l := o.lanes[a.Shard]
	l.stored, l.holdsEffects = a.next, false
	l.version, l.generation = r.Offset+uint64(len(a.Writes)), r.Generation
	if o.outcome == nil { // otherwise the successor sends them
		o.sendEffects(l)
	}
}

func (o *Owner) sent(a *Send, r Result) {
	switch {
	case r.Outcome == OK, r.Outcome == OutOfOrder && r.Last == a.Sequence:
		a.ref.output().Effects = nil
	case r.Outcome == OutOfOrder && r.Last != a.Previous:
		o.mismatches = append(o.mismatches, mismatch{a.ref, r.Last})
	case r.Outcome == Deleted:
		o.notice("the processor drops effects, because their destination was deleted", fmt.Sprintf("%d for %s", len(a.Effects), a.To.Name))
		a.ref.drop()
	default:
		// If the committed sequence is the expected one, another batch is in flight, and a retry decides.
		o.fail(r, CauseEffects, fmt.Sprintf("shard %d of %s does not accept effects", a.To.Shard, a.To.Name))
	}
}

func (o *Owner) probed(a *Probe, r Result) {
	switch r.Outcome {
	case OK:
		if r.Last != a.ref.output().Sequence {
			o.mismatches = append(o.mismatches, mismatch{a.ref, r.Last})
		}
	case Deleted:
		a.ref.drop()
	case Refused:
		// The processor may no longer use this destination. If it does, the next batch is checked.
	default:
		o.restart(r.Err)
	}
}

// drop removes the output's log from the checkpoint, once nothing is in flight.
func (r outputRef) drop() {
	r.lane.deleted[r.output().To.Log] = true
	r.lane.amended = true
}
