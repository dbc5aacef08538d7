// SPDX-License-Identifier: Apache-2.0

package queue

import "slices"

// A Kafka client does not learn the generation and the delivery number of a claim. Its claims therefore have no
// place in the order of the others, and one that waited in a buffer may be recorded after its successor. They are
// judged by what was confirmed before their request left. If an accepted message returns to another kind of
// consumer, the audit finds its second ack.

// Moment is a position in the order of a history's events. No event has the zero value.
type Moment int

// Now returns a moment after all recorded events, and before all later ones.
func (r *Recorder) Now() Moment {
	r.mu.Lock()
	defer r.mu.Unlock()
	return Moment(r.next())
}

// unfenced reports whether the claim lacks its generation and delivery number.
func (x *claim) unfenced() bool { return x.Requested != 0 }

// everyClaim returns the claims with and without a fence.
func (l *line) everyClaim() []*claim { return slices.Concat(l.claims, l.unfenced) }

func (c *checker) checkUnfenced(l *line) {
	for _, b := range l.unfenced {
		for _, a := range l.everyClaim() {
			s := a.accepted(Ack, Nack, Reject)
			if s == nil || s.ended > int(b.Requested) || l.redriven(a.moment, b.moment) {
				continue
			}
			if s.Op != Nack {
				c.report(Undone, l.group, l.Message, "%s, and %s; then %s", a, s, b)
			} else if b.Attempt <= a.Attempt {
				c.report(Forgotten, l.group, l.Message, "%s, but the nack of attempt %d was confirmed", b, a.Attempt)
			}
		}
		c.checkTime(l, b)
	}
}
