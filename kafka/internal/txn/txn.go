// SPDX-License-Identifier: Apache-2.0

// Package txn holds the rules of Kafka transactions, as cores without goroutines, clocks or I/O. A
// [Coordinator] decides the transactions of one transactional id, and [GroupSlots] is a consumer
// group's part in them. The shards' part is in margay.dev/broker/shard.
//
// A transaction takes these steps:
//
//  1. The producer names each partition and group before it uses it. The coordinator stores the
//     participant, then opens a slot there, and then responds.
//  2. The producer sends records and offsets to the slots, where no reader sees them.
//  3. The coordinator stores the decision. A timeout or a new producer decides to abort.
//  4. It ends the slots. A commit ends the shards before the groups, so that no offset is visible
//     before the records that were derived from its input.
//  5. It responds, and stores that the transaction is complete. Only then may the next one begin.
//     If step 4 takes long, the response comes before its end; see [Decided].
//
// These invariants hold:
//
//   - Nothing is asked of a participant before it is stored, so a successor asks for the same.
//   - An error that a client takes for an outcome is returned only if that outcome is stored.
//   - A request takes effect at once or never. One that has to wait gets [Again] afterwards.
//   - A request is never applied once its producer has been seen on a newer connection. Kafka's requests
//     do not name their transaction, so a late one would act on the next (KAFKA-17754).
package txn

import (
	"cmp"
	"math"
	"slices"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/batch"
)

// Limits of a transaction.
const (
	// Java's Admin.fenceProducers initializes an id with a timeout of one millisecond.
	MinTimeout, MaxTimeout = time.Millisecond, 24 * time.Hour
	MaxParticipants        = 10_000

	maxWaiting = 64 // requests of one id
)

// Results that are no error codes of Kafka, and never reach a client.
const (
	// Replaced means that the request's connection must be closed without a response.
	Replaced int16 = -100
	// Again means that the request had to wait, and should be submitted again if its client still waits.
	Again int16 = -101
	// Decided means that the outcome that an End asks for is stored, so the client may be told of success.
	// Another response follows once the participants have applied it.
	Decided int16 = -102
)

// Request identifies the sender of a request.
type Request struct {
	Identity
	// Connection is the number that the broker gave the connection. Later connections have higher ones.
	Connection uint64
	// Forgot is set if the producer has dropped its transaction without an abort, because a group refused it.
	Forgot bool
	To     any // opaque; copied to Response.To
}

// Response is the response to a request. Only [Decided] is followed by another.
type Response struct {
	To       any
	Code     int16
	Identity          // result of an Init
	Standing Standing // result of an Outcome
}

// Change opens or ends a transaction's slot in a participant. It may be repeated.
type Change struct {
	Identity                 // the producer's from now on
	Number   uint64          `json:"number"`
	State    batch.SlotState `json:"state"`
}

// Call is a change that the shell must deliver, however long that takes, and then pass to
// [Coordinator.Done]. An opening may go to [Coordinator.Refused] instead. A call with another Change makes
// the earlier ones unnecessary.
type Call struct {
	Participant Participant
	Change      Change
}

// Effects lists what the shell must do after some events, in this order.
type Effects struct {
	// Early holds the responses that depend only on what has been stored before.
	Early []Response
	// Store, unless nil, must be written on the condition that the stored record is still the one that the
	// coordinator knows. Otherwise that condition must be checked if there are Responses. After any
	// failure, the coordinator and the remaining effects must be discarded.
	Store     *Record
	Calls     []Call
	Responses []Response
}

// Start is what a coordinator begins with.
type Start struct {
	Record *Record // nil if the id is unknown
	// RolledBack is set if committed writes to the record may have been lost.
	RolledBack bool
	// Floor is the newest connection on which the record's producer and epoch have been seen, or 0.
	Floor uint64
	// Seed is random. New producer ids are derived from it.
	Seed uint64
	// MaxBytes limits the stored size of a transaction's participants, unless it is 0. A transaction could
	// never end if the record of its decision were too large to store.
	MaxBytes int
	// MaxTimeout is the longest timeout that a producer may ask for. The default is [MaxTimeout].
	MaxTimeout time.Duration
}

// Coordinator is the state of one transactional id. It is not safe for concurrent use.
type Coordinator struct {
	record  Record
	exists  bool
	unsaved bool
	floor   uint64 // the lowest connection that the producer may use
	seed    uint64

	maxBytes   int           // see Start.MaxBytes
	maxTimeout time.Duration // see Start.MaxTimeout

	deadline time.Time            // deadline of an ongoing transaction
	calls    map[Participant]bool // made for the transaction's current state, by key; true once done
	undone   int                  // calls that are not done
	refused  []Participant        // keys of the done calls that have not opened their slots
	waiting  []waiter
	effects  Effects
}

// waiter is a request that waits until all calls are done.
type waiter struct {
	to   any
	code int16 // error code of its eventual response
}

// Load returns the coordinator of an id. A transaction's timeout starts again.
func Load(now time.Time, s Start) *Coordinator {
	c := &Coordinator{floor: s.Floor, seed: s.Seed, maxBytes: s.MaxBytes, calls: map[Participant]bool{}}
	c.maxTimeout = cmp.Or(s.MaxTimeout, MaxTimeout)
	if s.Record == nil {
		return c
	}
	// Writing the record again keeps an earlier coordinator's write from succeeding later.
	c.record, c.exists, c.unsaved = *s.Record, true, true
	c.deadline = now.Add(c.record.Timeout)
	if s.RolledBack {
		// Slots may know later epochs and numbers of the producer id than the record does.
		c.record.Fence()
		c.record.Identity, c.record.Previous = Identity{Producer: c.newProducer()}, nil
	}
	c.advance()
	return c
}

// newProducer returns an unused producer id, by the SplitMix64 generator.
func (c *Coordinator) newProducer() int64 {
	c.seed += 0x9e3779b97f4a7c15
	z := (c.seed ^ c.seed>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return int64((z ^ z>>31) & math.MaxInt64)
}

// Record returns the state, including unsaved changes, or nil if the id is unknown. The caller must not
// modify it.
func (c *Coordinator) Record() *Record {
	if !c.exists {
		return nil
	}
	return &c.record
}

// Floor returns the lowest connection that the producer may use; see [Start.Floor].
func (c *Coordinator) Floor() uint64 { return c.floor }

// Effects returns the effects of the events since the last call.
func (c *Coordinator) Effects() Effects {
	effects := c.effects
	if c.unsaved {
		effects.Store = new(c.record)
	}
	c.effects, c.unsaved = Effects{}, false
	return effects
}

func (c *Coordinator) respond(to any, code int16) {
	c.effects.Responses = append(c.effects.Responses, Response{To: to, Code: code})
}

// wait responds once all calls are done.
func (c *Coordinator) wait(to any, code int16) {
	if c.undone == 0 {
		c.respond(to, code)
		return
	}
	if len(c.waiting) == maxWaiting { // the oldest has probably been abandoned
		c.respond(c.waiting[0].to, errcode.ConcurrentTransactions)
		c.waiting = c.waiting[1:]
	}
	c.waiting = append(c.waiting, waiter{to, code})
}

// Init gives a producer the id's next epoch, which fences all earlier ones. If r names no producer id,
// the producer is a new one. A new id begins with epoch 0, by which Flink recognizes it.
func (c *Coordinator) Init(r Request, timeout time.Duration) {
	record := &c.record
	named := r.Producer >= 0
	repeated := named && record.Previous != nil && *record.Previous == r.Identity
	switch {
	case timeout < MinTimeout || timeout > c.maxTimeout:
		c.respond(r.To, errcode.InvalidTransactionTimeout)
		return
	case !c.exists:
		c.exists, record.Identity = true, Identity{Producer: c.newProducer()}
	case named && !repeated && r.Identity != record.Identity:
		c.respond(r.To, errcode.ProducerFenced)
		return
	case record.Transaction.ending():
		c.wait(r.To, Again)
		return
	case repeated && record.Epoch < lastEpoch: // it must not disturb a transaction of the new epoch
		c.effects.Responses = append(c.effects.Responses, Response{To: r.To, Identity: record.Identity})
		return
	case record.Transaction.State == Ongoing:
		c.fence(named)
		c.wait(r.To, Again)
		return
	case record.Epoch >= lastEpoch-1:
		record.Identity = Identity{Producer: c.newProducer()}
	default:
		record.Epoch++
	}
	record.Timeout, record.Previous = timeout, nil
	if named {
		record.Previous = new(r.Identity)
	}
	// No request of the new epoch can be late yet, and the epoch fences those of the others.
	c.floor, c.unsaved = 0, true
	c.effects.Responses = append(c.effects.Responses, Response{To: r.To, Identity: record.Identity})
}

// fence aborts the ongoing transaction and raises the epoch. If mayResume is set, its producer may ask
// for the new epoch.
func (c *Coordinator) fence(mayResume bool) {
	c.record.Fence()
	if mayResume {
		c.record.Previous = new(c.record.Transaction.Identity)
	}
	c.decided()
}

// admit reports whether a request is from the current producer's newest connection. If not, it responds.
func (c *Coordinator) admit(r Request) bool {
	switch {
	case !c.exists || r.Producer != c.record.Producer:
		c.respond(r.To, errcode.InvalidProducerIDMapping)
	case r.Epoch != c.record.Epoch || r.Epoch == lastEpoch:
		c.respond(r.To, errcode.ProducerFenced)
	case r.Connection < c.floor:
		c.respond(r.To, Replaced)
	default:
		c.floor = r.Connection
		return true
	}
	return false
}

// Add adds participants to the ongoing transaction, which it begins if there is none: step 1.
func (c *Coordinator) Add(now time.Time, r Request, participants []Participant) {
	if !c.admit(r) {
		return
	}
	t := &c.record.Transaction
	if r.Forgot {
		c.abortRefused()
	}
	if t.ending() {
		c.wait(r.To, Again)
		return
	}
	var added []Participant
	seen := map[Participant]bool{}
	for _, p := range participants {
		if _, known := c.calls[p.key()]; !known && !seen[p.key()] {
			added, seen[p.key()] = append(added, p), true
		}
	}
	if !c.fits(added) {
		c.respond(r.To, errcode.PolicyViolation)
		return
	}
	if t.State != Ongoing {
		*t = Transaction{Identity: r.Identity, Number: t.Number + 1, State: Ongoing, Started: now.UTC().Truncate(time.Millisecond)}
		c.deadline, c.unsaved = now.Add(c.record.Timeout), true
	}
	if len(added) > 0 {
		t.Participants, c.unsaved = slices.Concat(t.Participants, added), true
		c.call(added)
	}
	c.retryRefused(participants)
	c.wait(r.To, errcode.None)
}

// fits reports whether the transaction stays within its limits with more participants.
func (c *Coordinator) fits(added []Participant) bool {
	present := c.record.Transaction.Participants
	if len(present)+len(added) > MaxParticipants {
		return false
	}
	return c.maxBytes == 0 || len(added) == 0 || storedSize(present)+storedSize(added) <= c.maxBytes
}

// End commits or aborts the ongoing transaction: step 3. If there is none, it reports whether the last
// one had the requested outcome, to whichever process asks.
func (c *Coordinator) End(r Request, commit bool) {
	if !c.admit(r) {
		return
	}
	t := &c.record.Transaction
	if t.State == Ongoing {
		t.State = Aborting
		if commit {
			t.State = Committing
		}
		c.decided()
	}
	if t.State == "" || t.Identity != r.Identity || commit != (t.Op() == batch.SlotCommitted) {
		c.respond(r.To, errcode.InvalidTxnState)
		return
	}
	if c.undone > 0 {
		c.respond(r.To, Decided)
	}
	c.wait(r.To, errcode.None)
}

// Outcome reports the standing of a transaction whose slot is open. A number that the record does not
// have is one that a rollback has lost, or that all of its participants have ended.
func (c *Coordinator) Outcome(producer int64, number uint64, to any) {
	standing := Standing{Outcome: batch.SlotAborted}
	if t := &c.record.Transaction; t.is(producer, number) {
		standing = Standing{Outcome: t.Op(), State: t.State}
		if t.ending() { // the coordinator's own calls keep the order of step 4, and carry a raised epoch
			standing.Outcome = batch.SlotOpen
		}
	}
	c.effects.Responses = append(c.effects.Responses, Response{To: to, Standing: standing})
}

// Expire aborts a transaction before its timeout, with the same effects. It does nothing if the
// transaction has been decided.
func (c *Coordinator) Expire(producer int64, number uint64) {
	if t := &c.record.Transaction; t.is(producer, number) && t.State == Ongoing {
		c.fence(true)
	}
}

// Due returns when to call [Coordinator.Tick] next, or zero if nothing can time out.
func (c *Coordinator) Due() time.Time {
	if c.record.Transaction.State != Ongoing {
		return time.Time{}
	}
	return c.deadline
}

// Tick aborts a transaction that has timed out, and reports whether it did.
func (c *Coordinator) Tick(now time.Time) bool {
	if due := c.Due(); due.IsZero() || now.Before(due) {
		return false
	}
	c.fence(true)
	return true
}

// decided starts step 4 after the transaction has got its outcome.
func (c *Coordinator) decided() {
	for _, w := range c.waiting { // they wait for slots to open, which may never happen now
		c.respond(w.to, errcode.ConcurrentTransactions)
	}
	clear(c.calls)
	c.waiting, c.refused, c.undone, c.unsaved = nil, nil, 0, true
	c.advance()
}

// change returns what the participants must be told in the transaction's state.
func (c *Coordinator) change() Change {
	t := &c.record.Transaction
	change := Change{Identity: t.Identity, Number: t.Number, State: t.Op()}
	if t.Fenced {
		change.Epoch++
	}
	return change
}

// call asks the participants that have not been asked yet.
func (c *Coordinator) call(participants []Participant) {
	for _, p := range participants {
		if _, made := c.calls[p.key()]; !made {
			c.calls[p.key()] = false
			c.undone++
			c.effects.Calls = append(c.effects.Calls, Call{p, c.change()})
		}
	}
}

// advance makes the next calls, and completes a decided transaction that needs no more.
func (c *Coordinator) advance() {
	t := &c.record.Transaction
	if t.State == Committing {
		c.call(slices.DeleteFunc(slices.Clone(t.Participants), func(p Participant) bool { return p.Group != "" }))
		if c.undone > 0 { // the groups wait for the shards
			return
		}
	}
	c.call(t.Participants)
	if c.undone > 0 || !t.ending() {
		return
	}
	if t.State == Committing {
		t.State = Committed
	} else {
		t.State = Aborted
	}
	t.Participants, c.unsaved = nil, true
	clear(c.calls)
}

// awaits reports whether a call belongs to the transaction's current state and has no result yet.
func (c *Coordinator) awaits(call Call) bool {
	done, made := c.calls[call.Participant.key()]
	return made && !done && call.Change == c.change()
}

// Done reports that a participant has committed a change, or no longer exists.
func (c *Coordinator) Done(call Call) {
	if !c.awaits(call) {
		return
	}
	c.calls[call.Participant.key()] = true
	c.undone--
	if c.undone > 0 {
		return
	}
	c.advance()
	if c.undone > 0 {
		return
	}
	// The calls followed the write of the state that these responses report. If the write that completes
	// the transaction is lost, the successor only repeats the calls.
	for _, w := range c.waiting {
		c.effects.Early = append(c.effects.Early, Response{To: w.to, Code: w.code})
	}
	c.waiting = nil
}
