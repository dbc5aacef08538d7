// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"

	"margay.dev/wire/code"
)

// A slot is the right to run one job. It must stay taken for as long as a handler may run that job (Q25), which can
// be longer than the claim lasts:
//
//  1. A claim takes a slot.
//  2. If the claim ends without a settlement, its slot rests until the worker has had time to notice.
//  3. A new leader knows no claims, so it inherits its slots as taken. An ack from the previous generation frees
//     one, if its message is outstanding.
//  4. Step 3 must not count a slot that the previous leader has reused. A settled claim therefore keeps its slot
//     until the settlement commits. After that, an acked message is no longer outstanding.
//
// Other settlements leave their message outstanding. A new leader cannot tell them from the repetition of one that
// has freed its slot already, so they free no inherited slot.

const (
	// noticePerWait says how long a worker may take to notice the end of its claim: the ack wait divided by it.
	noticePerWait = 8
	// maxInheritance bounds the pause of a new leader (us).
	maxInheritance = 60_000_000

	restBytes = 48 // estimated size of an entry in slots.resting
)

// slots lists the slots that are taken without a claim.
type slots struct {
	resting    map[uint64]rest // by delivery number
	timers     timerHeap       // ends of the rests
	committing []settledSlot   // ascending by sequence
	inherited  inheritance
}

// rest is the slot of a job that may have outlasted its claim.
type rest struct {
	key   uint64
	until int64 // us
}

// settledSlot is the slot of a claim whose settlement is in the batch at sequence.
type settledSlot struct {
	sequence   uint64
	deliveryID uint64
	until      int64 // how long it rests if that batch is rolled back (us)
}

// inheritance is the slots of the jobs that earlier leaders may have delivered.
type inheritance struct {
	count int
	until int64           // when all of them are free (us); 0 if there are none
	acked map[uint64]bool // offsets whose ack has freed one

	// unrouted is the log's end at the start of the generation, while count includes messages of other groups.
	unrouted uint64
	resets   uint32 // the group's resets at that start
}

// taken returns the number of slots that are not free.
func (t *throttle) taken() int {
	s := &t.slots
	n := len(s.resting) + len(s.committing) + max(s.inherited.count-len(s.inherited.acked), 0)
	if w := t.g.work; w != nil {
		n += w.claims.byOffset.len()
	}
	return n
}

// restEnd returns when a job has stopped whose claim is extended no more (us).
func (t *throttle) restEnd(c *claim, now int64) int64 {
	return max(c.deadline, now) + t.g.ackWaitFor(c.to)/noticePerWait
}

// keepSlot must precede the end of a claim that its worker has not asked for.
func (g *Group) keepSlot(c *claim) {
	if t := g.throttle; t != nil && !c.awaitsStart() { // a message that is not sent yet still may be
		t.restClaim(c)
	}
}

func (t *throttle) restClaim(c *claim) {
	// On a slow link, the worker counts the ack wait from a later time than the claim does.
	t.rest(c.deliveryID, rest{key: c.key, until: t.restEnd(c, t.g.env.asOf+c.remaining())})
}

func (t *throttle) rest(deliveryID uint64, r rest) {
	s := &t.slots
	if _, rests := s.resting[deliveryID]; rests {
		return
	}
	if s.resting == nil {
		s.resting = map[uint64]rest{}
	}
	s.resting[deliveryID] = r
	s.timers.add(r.until, deliveryID)
	t.occupyKey(r.key)
	t.watch()
}

// endRest frees a slot if it rests.
func (t *throttle) endRest(deliveryID uint64) {
	r, rests := t.slots.resting[deliveryID]
	if !rests {
		return
	}
	delete(t.slots.resting, deliveryID)
	t.vacateKey(r.key)
	t.g.env.dirty = true
}

// KeepSlots must precede [Groups.Leave] unless the consumer has asked to leave. Its jobs may still be running, so
// they count towards the group's throttle until their claims would have ended. delivered is the highest delivery
// number that it was sent.
func (s *Groups) KeepSlots(c *Consumer, delivered uint64) {
	g := c.group
	if g == nil || g.work == nil || g.throttle == nil {
		return
	}
	for _, held := range g.work.claims.heldBy(c) {
		if !held.claim.awaitsStart() && held.claim.deliveryID <= delivered {
			g.throttle.restClaim(&held.claim)
		}
	}
}

// keepUntilCommit keeps the slot of a claim that the entry being appended ends.
func (t *throttle) keepUntilCommit(c *claim) {
	if _, rests := t.slots.resting[c.deliveryID]; rests || t.maxRunning == 0 {
		return
	}
	v := t.g.env
	t.slots.committing = append(t.slots.committing, settledSlot{v.undo.sequence, c.deliveryID, t.restEnd(c, v.asOf)})
	v.awaited = max(v.awaited, v.undo.sequence+1)
}

// freeCommitted frees the slots whose settlements have committed.
func (t *throttle) freeCommitted() {
	s := &t.slots
	for len(s.committing) > 0 && s.committing[0].sequence < t.g.env.mark {
		s.committing = s.committing[1:]
	}
}

// restored gives a claim that a rollback has restored its slot again.
func (t *throttle) restored(c *claim) {
	t.bucket.latest = 0 // the job has run, so a release must not refund it
	if k := t.occupyKey(c.key); k != nil {
		k.bucket.latest = 0
	}
	t.endRest(c.deliveryID)
	t.slots.committing = slices.DeleteFunc(t.slots.committing, func(s settledSlot) bool { return s.deliveryID == c.deliveryID })
}

// cut follows a rollback from sequence at. A slot whose claim was not restored rests, because the worker may repeat
// its ack to another leader.
func (t *throttle) cut(at uint64) {
	s := &t.slots
	for n := len(s.committing); n > 0 && s.committing[n-1].sequence >= at; n-- {
		last := s.committing[n-1]
		s.committing = s.committing[:n-1]
		t.rest(last.deliveryID, rest{until: last.until})
	}
}

// settle is [Group.settle] for a throttled group.
func (t *throttle) settle(x *Settlement) ([]Failed, *code.Error) {
	g := t.g
	if len(t.slots.resting) > 0 || t.slots.inherited.count > 0 || len(t.inheritedKeys.keys) > 0 {
		for i := range x.Tokens {
			for sub := range uint64(max(x.Tokens[i].Count, 1)) {
				t.noteFinished(x, &x.Tokens[i], sub)
			}
		}
	}
	before := len(t.slots.committing)
	failed, err := g.settle(x)
	for i := before; i < len(t.slots.committing); i++ { // after large replies, the ack is in a later batch
		t.slots.committing[i].sequence = g.env.undo.sequence
		g.env.awaited = max(g.env.awaited, g.env.undo.sequence+1)
	}
	return failed, err
}

// noteFinished frees the slot of a job that has outlasted its claim, even if its settlement is then refused.
func (t *throttle) noteFinished(x *Settlement, token *Token, sub uint64) {
	g, inherited := t.g, &t.slots.inherited
	offset := token.Offset + sub
	freesInherited := token.acks() && x.Resets == g.resets && offset < g.env.log.end && g.outstanding(offset)
	switch {
	case x.Generation == g.env.generation:
		if !freesInherited { // otherwise the next leader could count its repetition
			t.endRest(token.HandOut + sub)
		}
	case x.Generation > g.env.generation:
	case x.Generation < g.env.predecessor: // the previous leader may have counted it
	case freesInherited:
		t.endInheritedJob(offset)
		if len(inherited.acked) < inherited.count {
			inherited.acked[offset] = true
			g.env.dirty = true
		}
	}
}

// SetPredecessor names the latest earlier generation in the log, or 0. It must precede [Groups.Open].
func (s *Groups) SetPredecessor(generation uint64) { s.env.predecessor = generation }

// inheritedJobsEnd returns when the jobs of earlier leaders must have stopped, if the shard opens now (us).
func (g *Group) inheritedJobsEnd() int64 {
	wait := int64(g.settings.AckWait)
	return g.env.asOf + min(wait+wait/noticePerWait, maxInheritance)
}

// takeover bounds the jobs that earlier leaders may have delivered. It is zero if this leader has created the group.
type takeover struct {
	until int64  // when those jobs must have stopped (us)
	end   uint64 // the log's end when the shard opened
}

// inheritSlots counts the jobs of earlier leaders, for each limit that has not counted them yet.
func (g *Group) inheritSlots() {
	t := g.throttle
	if t == nil || g.env.asOf >= g.takeover.until {
		return
	}
	t.inheritKeys()
	if t.maxRunning == 0 || t.slots.inherited.until != 0 {
		return
	}
	count := int(g.unsettled(g.takeover.end) + g.possibleOrphans())
	if !g.updatedWithin(excessLasts, g.env.asOf) { // otherwise more jobs than slots may be running
		count = min(count, t.maxRunning)
	}
	if count == 0 || g.env.predecessor == 0 {
		return
	}
	t.slots.inherited = inheritance{count: count, until: g.takeover.until, acked: map[uint64]bool{}, resets: g.resets}
	if g.filtered() {
		t.slots.inherited.unrouted = g.takeover.end
	}
	t.watch()
}

// discountUnselected lowers the inherited slots of a filtered group, once it is known which messages are its own.
func (t *throttle) discountUnselected() {
	g, inherited := t.g, &t.slots.inherited
	if inherited.unrouted == 0 || g.routedEnd() < inherited.unrouted {
		return
	}
	if g.resets == inherited.resets && len(g.earlier) == 0 { // otherwise a running message may be no longer its own
		ended := g.recent.Acked + g.recent.Dead + g.recent.Expired + g.recent.Cancelled + g.recent.Lost
		inherited.count = int(min(uint64(inherited.count), g.unsettled(inherited.unrouted)+ended+g.possibleOrphans()))
	}
	inherited.unrouted = 0
}

// expireSlots frees the slots whose jobs must have stopped by now.
func (t *throttle) expireSlots() {
	s, now := &t.slots, t.g.env.asOf
	for s.timers.due(now) {
		if due := s.timers.pop(); s.resting[due.id].until == due.at {
			t.endRest(due.id)
		}
	}
	if s.inherited.until <= now {
		s.inherited = inheritance{}
	}
}

// postpone moves the ends of the rests. A worker learns nothing from a shard that stalls.
func (s *slots) postpone(by int64) {
	for id, r := range s.resting {
		r.until += by
		s.resting[id] = r
	}
	s.timers.postpone(by)
	if s.inherited.until != 0 {
		s.inherited.until += by
	}
}

// A shard runs more jobs than it has slots if its limit was lowered or added, or if its stream has grown. A new leader
// must not take the limit for the number of jobs that it inherits then. It learns of that from the time at which the
// group was last updated:
//
//  1. Each change of the settings stores that time.
//  2. A leader with more claims than slots stores it again once a minute.
//  3. If the time is recent, a new leader counts every outstanding message as a running job.

const (
	// renewExcessEvery is the interval of step 2 (us).
	renewExcessEvery = 60_000_000
	// excessLasts is what step 3 calls recent (us). It covers that interval, the ack wait that may pass until the next
	// turn, the time for the jobs to stop, and a margin for the leaders' clocks.
	excessLasts = 300_000_000
)

// updateTime returns the time to store in a change. It differs from that of the creation, when no job ran.
func (g *Group) updateTime() int64 { return max(g.env.asOf, g.created+1) }

// updatedWithin reports whether the group was updated less than a span before a time (us).
func (s *state) updatedWithin(span, at int64) bool {
	return s.updated != s.created && at-s.updated < span
}

// mustRenewExcess reports whether step 2 is due for an active group at a time (us).
func (g *Group) mustRenewExcess(at int64) bool {
	if g.settings.Throttle == nil || g.suspended() {
		return false
	}
	slots := g.env.share.of(g.settings.Throttle.Group.MaxRunning)
	return slots > 0 && g.work.claims.byOffset.len() > slots && !g.updatedWithin(renewExcessEvery, at)
}

// renewExcess applies step 2.
func (g *Group) renewExcess() {
	if g.mustRenewExcess(g.env.asOf) {
		e := g.entry()
		e.Updated = g.updateTime()
		g.add(e)
	}
}
