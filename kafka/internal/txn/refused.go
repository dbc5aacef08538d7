// SPDX-License-Identifier: Apache-2.0

package txn

import (
	"slices"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/batch"
)

// This file holds the coordinator's rules for a participant that does not open its slot.

// Refused reports that a participant has reached a limit and does not open a slot. The waiting requests
// fail, and the transaction stays ongoing. The participant still learns the outcome, because an earlier
// attempt may open the slot late.
func (c *Coordinator) Refused(call Call) {
	if !c.awaits(call) || call.Change.State != batch.SlotOpen {
		return
	}
	key := call.Participant.key()
	c.calls[key] = true
	c.undone--
	c.refused = append(c.refused, key)
	code := errcode.PolicyViolation
	if key.Group != "" { // Java's producer could not abort after the other code
		code = errcode.GroupAuthorizationFailed
	}
	for _, w := range c.waiting {
		c.respond(w.to, code)
	}
	c.waiting = nil
}

// retryRefused asks those of the participants again that have refused to open a slot.
func (c *Coordinator) retryRefused(participants []Participant) {
	for _, p := range participants {
		if i := slices.Index(c.refused, p.key()); i >= 0 {
			c.refused = slices.Delete(c.refused, i, i+1)
			delete(c.calls, p.key())
			c.call([]Participant{p})
		}
	}
}

// abortRefused aborts the ongoing transaction if a group has refused it; see [Request.Forgot]. Its records
// would otherwise become part of the producer's next transaction. The epoch stays, because the producer
// believes that it has aborted.
func (c *Coordinator) abortRefused() {
	if slices.ContainsFunc(c.refused, func(p Participant) bool { return p.Group != "" }) {
		c.record.Transaction.State = Aborting
		c.decided()
	}
}
