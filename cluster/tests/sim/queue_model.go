// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
)

// This file restates docs/guide/queues.md as a model of one shard. It must not import the product, or take
// a decision from the product's state: it would then agree with the product's faults.
//
// The guide leaves one thing open: when compaction deletes a message that no group needs. The model calls such
// a message doubtful, and learns from the queue's next listing whether it still exists.
//
// queue_promises.go continues the model for competing workers.

// fate says whether a queue has a message.
type fate uint8

const (
	fateKept      fate = iota
	fateDoubtful       // it was not needed at some time since the latest listing
	fateCompacted      // it was doubtful, and a listing lacked it
	fateTrimmed
	fateDropped // by the rule for unmatched messages; the log may still have its record
)

// interval bounds a time of the shard (us).
type interval struct{ least, most int64 }

// modelMessage is a stored message.
type modelMessage struct {
	key     string // empty for none
	body    string // the unique start of its value
	size    int
	due     interval
	expires interval // zero if it has no TTL
	fate    fate
	call    *modelCall // nil unless it is a call
}

func (m *modelMessage) exists() bool { return m.fate == fateKept || m.fate == fateDoubtful }

// standing is a message's relation to a group.
type standing uint8

const (
	foreign standing = iota // the group's filter does not select it
	// A group without a filter began after it. The guide does not say whether the group has settled it, or
	// has not selected it.
	skipped
	outstanding
	deadLetter
	settled
)

// modelEntry is a message's state in one group.
type modelEntry struct {
	standing standing
	claimed  bool
	parked   bool // it has failed, or was postponed or redriven
	suspect  bool // it may have crashed a worker, and may thus be delivered alone
	attempts uint32
	due      interval
}

// modelTotals are a group's counts since its creation or latest seek.
type modelTotals struct{ acked, cancelled, discarded, dead, redriven, attempts, lost uint64 }

// modelGroup is a consumer group.
type modelGroup struct {
	name        string
	keys        []string // keys that its filter selects; nil if it has none
	maxAttempts uint32
	paused      bool
	temporary   bool         // what it skips is not settled, but foreign
	entries     []modelEntry // by offset
	totals      modelTotals
	// floor is the end of what the group has parked or settled, and at least the offset at which the group or
	// its filter began.
	floor      int
	refiltered int  // changes of its filter
	selective  bool // it has or had a filter, so the reported losses are an upper bound

	byKey bool        // it has key order
	jobs  []*modelJob // its messages from floor on, if its workers compete

	throttleModel
}

func (g *modelGroup) selects(key string) bool { return g.keys == nil || slices.Contains(g.keys, key) }

// entryFor returns the state of a message that reaches the group.
func (g *modelGroup) entryFor(m *modelMessage) modelEntry {
	switch {
	case !m.exists():
		return modelEntry{standing: settled}
	case g.selects(m.key):
		return modelEntry{standing: outstanding, due: m.due}
	}
	return modelEntry{standing: foreign}
}

// offsets lists the messages whose entries match.
func (g *modelGroup) offsets(match func(*modelEntry) bool) (list []int) {
	for o := range g.entries {
		if match(&g.entries[o]) {
			list = append(list, o)
		}
	}
	return list
}

func (e *modelEntry) isClaimed() bool { return e.claimed }
func (e *modelEntry) isDead() bool    { return e.standing == deadLetter }
func (e *modelEntry) isWaiting() bool { return e.standing == outstanding && !e.claimed }

func (g *modelGroup) hasSuspects() bool {
	return slices.ContainsFunc(g.entries, func(e modelEntry) bool { return e.standing == outstanding && e.suspect })
}

// releaseAll ends the group's claims, which costs no attempt.
func (g *modelGroup) releaseAll() {
	for o := range g.entries {
		g.entries[o].claimed = false
	}
}

// unmatchedRule is what a queue does with a new message that no group selects.
type unmatchedRule string

const (
	keepUnmatched   unmatchedRule = "keep"
	refuseUnmatched unmatchedRule = "refuse"
	dropUnmatched   unmatchedRule = "drop"
)

// queueModel is the state that a queue must have.
type queueModel struct {
	messages []modelMessage // by offset
	groups   []*modelGroup
	rule     unmatchedRule
	dropped  int
}

func (q *queueModel) end() int { return len(q.messages) }

// selected reports whether any group would get a new message.
func (q *queueModel) selected(key string) bool {
	return slices.ContainsFunc(q.groups, func(g *modelGroup) bool { return g.selects(key) })
}

// refuses reports whether a push fails as a whole if it has a message with a key.
func (q *queueModel) refuses(key string) bool { return q.rule == refuseUnmatched && !q.selected(key) }

func (q *queueModel) push(m modelMessage) {
	if q.rule == dropUnmatched && !q.selected(m.key) {
		m.fate = fateDropped
		q.dropped++
	}
	q.messages = append(q.messages, m)
	for _, g := range q.groups {
		g.entries = append(g.entries, g.entryFor(&m))
	}
}

// unmatched reports whether the queue must count a message as one that no group selects, and whether it may.
func (q *queueModel) unmatched(offset int) (must, may bool) {
	may = len(q.groups) > 0 && q.messages[offset].exists()
	must = may
	for _, g := range q.groups {
		s := g.entries[offset].standing
		must = must && s == foreign
		may = may && (s == foreign || s == skipped)
	}
	return must, may
}

// needed reports whether the queue must keep a message that it has.
func (q *queueModel) needed(offset int) bool {
	for _, g := range q.groups {
		if s := g.entries[offset].standing; s == outstanding || s == deadLetter {
			return true
		}
	}
	unmatched, _ := q.unmatched(offset)
	return unmatched || len(q.groups) == 0
}

// doubt marks the messages that compaction may delete. It must precede each change that can make one needed again.
func (q *queueModel) doubt() {
	for o := range q.messages {
		if m := &q.messages[o]; m.fate == fateKept && !q.needed(o) {
			m.fate = fateDoubtful
		}
	}
}

// compacted records that a doubtful message is gone.
func (q *queueModel) compacted(offset int) {
	q.messages[offset].fate = fateCompacted
	for _, g := range q.groups {
		g.entries[offset] = modelEntry{standing: settled}
	}
}

// create adds a group that begins at an offset. It has settled nothing after that.
func (q *queueModel) create(g *modelGroup, from int) {
	q.doubt()
	for o := range q.messages {
		unmatched, _ := q.unmatched(o)
		switch {
		case o >= from:
			g.entries = append(g.entries, g.entryFor(&q.messages[o]))
		case g.keys != nil || g.temporary || unmatched:
			g.entries = append(g.entries, modelEntry{standing: foreign})
		default:
			g.entries = append(g.entries, modelEntry{standing: skipped})
		}
	}
	g.floor, g.selective = from, g.keys != nil
	q.groups = append(q.groups, g)
}

func (q *queueModel) remove(g *modelGroup) {
	q.doubt()
	for o := range q.messages {
		q.endCall(g, o, callCancelled)
	}
	q.groups = slices.DeleteFunc(q.groups, func(x *modelGroup) bool { return x == g })
}

// position returns the offset from which a changed filter applies: the first waiting message, or else the end of the
// log, but after all that must stay with the group.
func (q *queueModel) position(g *modelGroup) int {
	at := slices.IndexFunc(g.entries, func(e modelEntry) bool { return e.standing == outstanding && !e.parked })
	if at < 0 {
		at = q.end()
	}
	for o := range g.entries {
		if g.entries[o].claimed || q.pendingCall(g, o) != nil {
			at = max(at, o+1)
		}
	}
	return max(at, g.floor)
}

// refilter gives a group another filter from its position on.
func (q *queueModel) refilter(g *modelGroup, keys []string, position int) {
	q.doubt()
	g.keys, g.floor, g.selective = keys, position, true
	g.refiltered++
	for o := range q.messages {
		if o >= position {
			g.entries[o] = g.entryFor(&q.messages[o])
		} else if c := q.pendingCall(g, o); c != nil {
			c.earlierFilter = true
		}
	}
}

// seek settles everything before an offset, and redelivers what the filter selects of the rest. A temporary group
// settles nothing that way: it no longer selects those messages.
func (q *queueModel) seek(g *modelGroup, to int) {
	q.doubt()
	g.floor, g.totals = to, modelTotals{}
	for o := range q.messages {
		if c := q.pendingCall(g, o); c != nil && (o < to || c.earlierFilter) {
			c.state = callCancelled
		}
		switch e := &g.entries[o]; {
		case o >= to:
			*e = g.entryFor(&q.messages[o])
		case g.temporary:
			*e = modelEntry{standing: foreign}
		case e.standing == outstanding:
			*e = modelEntry{standing: settled}
		}
	}
}

// trim deletes the messages before an offset.
func (q *queueModel) trim(before int) {
	for o := range q.messages {
		if c := q.messages[o].call; c != nil && c.state != callPending {
			c.trimmed = true // its reply may be stored before the trim's offset, whatever its own is
		}
	}
	for o := range before {
		if m := &q.messages[o]; m.exists() || m.fate == fateCompacted {
			m.fate = fateTrimmed
		}
		for _, g := range q.groups {
			if s := g.entries[o].standing; s == outstanding || s == deadLetter {
				g.totals.lost++
			}
			q.endCall(g, o, callLost)
			g.entries[o] = modelEntry{standing: settled}
		}
	}
}

// pass gives a message its state after the group has parked or settled it.
func (g *modelGroup) pass(offset int, e modelEntry) {
	e.parked, e.suspect = e.standing == outstanding, g.entries[offset].suspect
	g.entries[offset] = e
	g.floor = max(g.floor, offset+1)
}

// ack settles a message. The reply is empty for none.
func (q *queueModel) ack(g *modelGroup, offset int, reply string) {
	if c := q.pendingCall(g, offset); c != nil && reply != "" {
		c.state, c.reply = callReplied, reply
	}
	q.endCall(g, offset, callAcked)
	g.pass(offset, modelEntry{standing: settled})
	g.totals.acked++
}

// replyError ends a call with an error and acks its message. Any other message becomes a dead letter.
func (q *queueModel) replyError(g *modelGroup, offset int, errorType, message string) {
	c := q.pendingCall(g, offset)
	if c == nil {
		q.fail(g, offset, true, interval{})
		return
	}
	c.state, c.errorType, c.reply = callErrored, errorType, message
	q.ack(g, offset, "")
}

func (q *queueModel) cancel(g *modelGroup, offset int) {
	q.endCall(g, offset, callCancelled)
	g.pass(offset, modelEntry{standing: settled})
	g.totals.cancelled++
}

func (g *modelGroup) postpone(offset int, due interval) {
	g.pass(offset, modelEntry{standing: outstanding, attempts: g.entries[offset].attempts, due: due})
}

// fail counts an attempt. The message waits until due, unless it was rejected or has no attempts left.
func (q *queueModel) fail(g *modelGroup, offset int, rejected bool, due interval) {
	e := modelEntry{standing: outstanding, attempts: g.entries[offset].attempts + 1, due: due}
	g.totals.attempts++
	if rejected {
		q.endCall(g, offset, callRejected)
	}
	if rejected || e.attempts == g.maxAttempts {
		q.endCall(g, offset, callFailed)
		e.standing = deadLetter
		g.totals.dead++
	}
	g.pass(offset, e)
}

// redrive makes all dead letters ready, with all their attempts.
func (g *modelGroup) redrive(due interval) {
	for _, o := range g.offsets((*modelEntry).isDead) {
		g.pass(o, modelEntry{standing: outstanding, due: due})
		g.totals.redriven++
	}
}

func (g *modelGroup) discard() {
	for _, o := range g.offsets((*modelEntry).isDead) {
		g.entries[o] = modelEntry{standing: settled}
		g.totals.discarded++
	}
}

// callState is the outcome of a call.
type callState string

const (
	callPending   callState = "pending"
	callReplied   callState = "replied"
	callErrored   callState = "errored"
	callAcked     callState = "acked"
	callRejected  callState = "rejected"
	callFailed    callState = "failed"
	callCancelled callState = "cancelled"
	callLost      callState = "lost"
)

// modelCall is a message whose publisher gets its outcome.
type modelCall struct {
	group         *modelGroup // group that replies
	state         callState
	reply         string
	errorType     string // type of a reply that is an error
	earlierFilter bool   // the group's filter has changed since the push
	trimmed       bool   // a trim may have deleted the outcome
}

// pendingCall returns the call of a message if the group has yet to reply to it, or else nil.
func (q *queueModel) pendingCall(g *modelGroup, offset int) *modelCall {
	if c := q.messages[offset].call; c != nil && c.group == g && c.state == callPending {
		return c
	}
	return nil
}

// endCall gives a pending call its outcome, which never changes afterwards.
func (q *queueModel) endCall(g *modelGroup, offset int, state callState) {
	if c := q.pendingCall(g, offset); c != nil {
		c.state = state
	}
}

// liveBytes returns the size of the messages and replies that the queue may keep, with a fixed overhead for each.
func (q *queueModel) liveBytes(overhead int) (n int) {
	for o := range q.messages {
		m := &q.messages[o]
		if _, mayKeep := q.unmatched(o); m.exists() && (mayKeep || q.needed(o)) {
			n += m.size + overhead
		}
		if m.call != nil && m.call.reply != "" {
			n += len(m.call.reply) + overhead
		}
	}
	return n
}
