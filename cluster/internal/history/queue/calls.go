// SPDX-License-Identifier: Apache-2.0

package queue

import "time"

// Call makes a [Push] a call: a message whose publisher can get its outcome.
type Call struct {
	// Group is the group that must reply, even if the request left that choice to the broker. It is
	// empty if the message is no call.
	Group string
	// Keep is how long the outcome is kept after the call has ended.
	Keep time.Duration
}

// Await is one request for the outcome of a message.
type Await struct {
	// Push must have been acknowledged by the time of the check.
	Push PushID
	// Stranger is set if the request's credential did not push the message, and may not consume it.
	Stranger bool
}

// CallState is a response to an [Await].
type CallState uint8

// The states. CallReplied and those after it are outcomes.
const (
	CallUnknown   CallState = iota // the request failed, or has no response
	CallNotFound                   // the broker keeps no outcome for this credential
	CallPending                    // the call has not ended
	CallReplied                    // acked with a reply
	CallAcked                      // acked without a reply
	CallRejected                   // rejected by a consumer
	CallFailed                     // its last attempt failed
	CallExpired                    // its TTL passed
	CallCancelled                  // cancelled, or its group was restarted
	CallLost                       // the log deleted the message
)

var callStateNames = [...]string{
	CallUnknown: "unknown", CallNotFound: "not found", CallPending: "pending", CallReplied: "replied", CallAcked: "acked",
	CallRejected: "rejected", CallFailed: "failed", CallExpired: "expired", CallCancelled: "cancelled", CallLost: "lost",
}

func (s CallState) String() string {
	if int(s) >= len(callStateNames) {
		return "invalid"
	}
	return callStateNames[s]
}

// AwaitAnswer is the result of an [Await].
type AwaitAnswer struct {
	State CallState
	Reply string // with CallReplied
	// NotAfter is an upper bound on when the response arrived.
	NotAfter int64
}

// AwaitID names a request for an outcome.
type AwaitID int

type await struct {
	Await
	AwaitAnswer
	began, ended int
}

// Await records a request for an outcome. Call it before the request is sent.
func (r *Recorder) Await(a Await) AwaitID {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.awaits = append(r.awaits, await{Await: a, began: r.next()})
	return AwaitID(len(r.awaits) - 1)
}

// Awaited records the response to a request for an outcome. A request without one is ignored.
func (r *Recorder) Awaited(id AwaitID, a AwaitAnswer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.awaits[id].AwaitAnswer, r.awaits[id].ended = a, r.next()
}

// Outcomes returns the number of responses to requests for outcomes, by state.
func (r *Recorder) Outcomes() map[CallState]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	counts := map[CallState]int{}
	for i := range r.awaits {
		counts[r.awaits[i].State]++
	}
	return counts
}
