// SPDX-License-Identifier: Apache-2.0

// Package queue checks a recorded history of queue operations. A message must have one holder at a
// time and one outcome, and must not arrive early. No message, attempt or confirmed settlement may
// be lost. A call must have one outcome, which only its owner can read.
package queue

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"margay.dev/cluster/internal/history"
)

// Message names a message of the queue.
type Message struct {
	Shard  uint32
	Offset uint64
}

func (m Message) String() string { return fmt.Sprintf("%d/%d", m.Shard, m.Offset) }

// Times are Unix microseconds on the clock that decides when messages are due. Clients know only
// bounds on it. Zero means unknown.

// Push is one message that a client tried to store.
type Push struct {
	Client string // for violation messages
	// Body must be unique within the history.
	Body     string
	Key      string
	Delay    time.Duration
	TTL      time.Duration
	Priority uint8
	// NotBefore is a lower bound on the time when the request was sent.
	NotBefore int64
	// Call is zero unless the message is a call.
	Call Call
}

// PushAnswer is the result of a [Push].
type PushAnswer struct {
	Outcome history.Outcome
	// The rest is read for Acked only.
	Message
	AppendTime int64
}

// Group is a group whose consumers are judged.
type Group struct {
	AckWait     time.Duration
	MaxAttempts uint32 // 0: no bound
	// Backoff is the redelivery delay after a nack without its own, by number of finished attempts.
	Backoff []time.Duration
	ByKey   bool
	// Exact means that every delivery is recorded at the moment it was decided, and that there are
	// no unrecorded retries.
	Exact bool
	// WritesFail means that an unacknowledged change may be rolled back without a change of leader.
	WritesFail bool
	// Loses means that the log may delete unsettled messages, even those in flight. An [Audit]
	// gives the offset from which none were deleted.
	Loses bool
	// Selects reports whether the group's filter selects a key, which is empty for none. Nil means all.
	Selects func(key string) bool
}

func (g *Group) selects(key string) bool { return g.Selects == nil || g.Selects(key) }

// Claim is one delivery of a message to a consumer.
type Claim struct {
	Group string
	// Consumer names one session of one consumer. A consumer that reconnects needs a new name.
	Consumer string
	Message
	Resets     uint32
	Generation uint64
	HandOut    uint64
	Attempt    uint32
	Body, Key  string // may be supplied later: see Got
	// Prefetched is set if no attempt counts until the consumer has extended the claim.
	Prefetched bool
	// NotBefore is a lower bound on the time of the delivery, NotAfter an upper bound on its
	// arrival.
	NotBefore, NotAfter int64
	// Requested is set for a consumer that does not learn Generation and HandOut. It is when the request for
	// this delivery left. The group must be neither Exact nor ByKey.
	Requested Moment
}

// Op is what a consumer does with a claim.
type Op uint8

const (
	// Ack settles the message.
	Ack Op = iota + 1
	// Nack ends the attempt.
	Nack
	// Reject makes it a dead letter.
	Reject
	// Release returns the message as if it had not been delivered.
	Release
	// Extend moves the claim's deadline.
	Extend
	// Postpone has the message redelivered after a delay, as the same attempt.
	Postpone
)

var opNames = [...]string{Ack: "ack", Nack: "nack", Reject: "reject", Release: "release", Extend: "extend", Postpone: "postpone"}

func (o Op) String() string {
	if o == 0 || int(o) >= len(opNames) {
		return "invalid"
	}
	return opNames[o]
}

// Settlement is one request by a consumer about a claim.
type Settlement struct {
	Claim ClaimID
	Op    Op
	// For is a Nack's redelivery delay (0 for the backoff), a Postpone's delay, or an Extend's new
	// claim duration.
	For time.Duration
	// NotBefore is a lower bound on the time when the request was sent.
	NotBefore int64
	// Reply is an Ack's reply, or empty for none. It should be unique within the history.
	Reply string
}

// SettleAnswer is the result of a [Settlement]. Refused covers every response that had no effect.
type SettleAnswer struct {
	Outcome history.Outcome
	// Ended is set if it was refused because the claim had ended.
	Ended bool
	// NotBefore optionally improves the settlement's bound. NotAfter is an upper bound on when the
	// response arrived.
	NotBefore, NotAfter int64
}

// Order is the kind of a [Command].
type Order uint8

const (
	// Cancel ends messages.
	Cancel Order = iota + 1
	// Redrive requeues dead letters.
	Redrive
	// Discard ends dead letters.
	Discard
	// Reschedule changes when waiting messages are due.
	Reschedule
	// Restart is any command that restarts a group: creation, seek, reset or deletion.
	Restart
	// Pause stops deliveries.
	Pause
	// Resume resumes deliveries.
	Resume
)

var orderNames = [...]string{
	Cancel: "cancel", Redrive: "redrive", Discard: "discard", Reschedule: "reschedule", Restart: "restart", Pause: "pause",
	Resume: "resume",
}

func (o Order) String() string {
	if o == 0 || int(o) >= len(orderNames) {
		return "invalid"
	}
	return orderNames[o]
}

// Command is one administrative request to a group.
type Command struct {
	Group string // "" for all groups
	Order Order
	// Messages lists the affected messages; nil means all.
	Messages []Message
	// Due is the time that a Reschedule gives.
	Due int64
}

// DeadLetter is an entry in a list of dead letters.
type DeadLetter struct {
	Message
	Attempts uint32
	Reason   Reason
}

// Reason why a message is a dead letter.
type Reason uint8

const (
	// Attempts: there were too many.
	Attempts Reason = iota + 1
	// Rejected by its consumer.
	Rejected
	// Expired before it was settled.
	Expired
)

// Audit is a group's final state in a shard, taken with no request in flight and no active fault.
type Audit struct {
	Group string
	Shard uint32
	// Resets is the group's reset count. Settlements from before the last reset are ignored.
	Resets uint32
	// From and To bound the offsets checked. Those below From were never meant for the group, or
	// were lost to retention.
	From, To uint64
	// Fresh means that messages pushed before the group's last restart may be gone, because the
	// other groups had settled them.
	Fresh bool
	Open  []Message // messages that are neither settled nor dead letters
	Dead  []DeadLetter
	// NotAfter is an upper bound on the time of the audit.
	NotAfter int64
}

type (
	// PushID names a push that was recorded.
	PushID int
	// ClaimID names a claim.
	ClaimID int
	// SettleID names a settlement.
	SettleID int
	// CommandID names a command.
	CommandID int
)

// Recorder collects a history of one queue. Its methods may be called from many goroutines. A call
// that returns before another begins is ordered before it; concurrent calls are ordered
// arbitrarily.
type Recorder struct {
	// Skew is the largest difference between the clocks of this history.
	Skew time.Duration

	mu       sync.Mutex
	moment   int
	groups   map[string]Group
	pushes   []push
	claims   []claim
	settles  []settlement
	commands []command
	gone     []gone
	credits  []credit
	ends     []leaderEnd
	audits   []audit
	awaits   []await
}

type push struct {
	Push
	PushAnswer
	began, ended int  // moments; ended is 0 until the response
	placed       bool // Message is known, from the response or a delivery
}

type claim struct {
	Claim
	moment  int
	settles []*settlement
}

type settlement struct {
	Settlement
	SettleAnswer
	began, ended int
}

type command struct {
	Command
	outcome      history.Outcome
	count        int
	began, ended int
}

type gone struct {
	group, consumer string
	orderly         bool
	moment          int
}

type credit struct {
	group, consumer string
	most, moment    int
}

type audit struct {
	Audit
	moment int
}

type leaderEnd struct {
	shard  uint32
	moment int
}

// Group declares a group. Claims of undeclared groups cannot be checked.
func (r *Recorder) Group(name string, g Group) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.groups == nil {
		r.groups = map[string]Group{}
	}
	r.groups[name] = g
}

// Push records an attempt to store a message. Call it before the request leaves.
func (r *Recorder) Push(p Push) PushID {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pushes = append(r.pushes, push{Push: p, began: r.next()})
	return PushID(len(r.pushes) - 1)
}

// Pushed records a push's result. A push without one counts as unknown.
func (r *Recorder) Pushed(id PushID, a PushAnswer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pushes[id].PushAnswer, r.pushes[id].ended = a, r.next()
}

// HandOut records that a consumer got a message.
func (r *Recorder) HandOut(c Claim) ClaimID {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.claims = append(r.claims, claim{Claim: c, moment: r.next()})
	return ClaimID(len(r.claims) - 1)
}

// Got records the contents of a delivered message.
func (r *Recorder) Got(id ClaimID, body, key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.claims[id].Body, r.claims[id].Key = body, key
}

// Settle records a consumer's request about a claim. Call it before the request is sent.
func (r *Recorder) Settle(s Settlement) SettleID {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.settles = append(r.settles, settlement{Settlement: s, began: r.next()})
	return SettleID(len(r.settles) - 1)
}

// Settled records a settlement's result. A settlement without one counts as unknown.
func (r *Recorder) Settled(id SettleID, a SettleAnswer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := &r.settles[id]
	x.SettleAnswer, x.ended = a, r.next()
	if a.NotBefore != 0 {
		x.Settlement.NotBefore = a.NotBefore
	}
}

// Command records a command to a group. Call it before the request is sent.
func (r *Recorder) Command(c Command) CommandID {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.commands = append(r.commands, command{Command: c, began: r.next()})
	return CommandID(len(r.commands) - 1)
}

// Commanded records a command's outcome and the number of messages it affected. A command without
// one counts as unknown.
func (r *Recorder) Commanded(id CommandID, o history.Outcome, count int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := &r.commands[id]
	x.outcome, x.count, x.ended = o, count, r.next()
}

// Gone records that a consumer's session, and its claims, may end from now on, gracefully or not.
// Call it before doing anything that ends the session.
func (r *Recorder) Gone(group, consumer string, orderly bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.gone = append(r.gone, gone{group, consumer, orderly, r.next()})
}

// Credit records how many messages a consumer may hold from now on. It is checked in exact groups.
func (r *Recorder) Credit(group, consumer string, most int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.credits = append(r.credits, credit{group, consumer, most, r.next()})
}

// LeaderEnds records that a shard's leader, and all claims in the shard, may end from now on.
func (r *Recorder) LeaderEnds(shard uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ends = append(r.ends, leaderEnd{shard, r.next()})
}

// Audit records a final state. Only audits can show that a message is lost.
func (r *Recorder) Audit(a Audit) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.audits = append(r.audits, audit{a, r.next()})
}

// Counts returns the numbers of acknowledged pushes, of deliveries, and of confirmed settlements by
// operation. A run that acknowledged nothing proves nothing.
func (r *Recorder) Counts() (pushed, delivered int, settled map[Op]int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	settled = map[Op]int{}
	for i := range r.pushes {
		if r.pushes[i].Outcome == history.Acked {
			pushed++
		}
	}
	for i := range r.settles {
		if r.settles[i].Outcome == history.Acked {
			settled[r.settles[i].Op]++
		}
	}
	return pushed, len(r.claims), settled
}

// Check returns every violation that the history shows so far, none if it keeps every promise.
func (r *Recorder) Check() []Violation {
	r.mu.Lock()
	c := checker{
		groups: maps.Clone(r.groups), skew: r.Skew.Microseconds(),
		pushes: slices.Clone(r.pushes), claims: slices.Clone(r.claims), settles: slices.Clone(r.settles),
		commands: slices.Clone(r.commands), gone: slices.Clone(r.gone), credits: slices.Clone(r.credits),
		ends: slices.Clone(r.ends), audits: slices.Clone(r.audits), awaits: slices.Clone(r.awaits),
	}
	r.mu.Unlock()
	return c.check()
}

// next is called with the lock held.
func (r *Recorder) next() int {
	r.moment++
	return r.moment
}
