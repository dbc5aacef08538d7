// SPDX-License-Identifier: Apache-2.0

package control

// Values of Log.Unmatched, a queue's rule for a new message that no group selects. In a queue without
// groups, that is every message.
const (
	UnmatchedKeep   = "keep"   // store it for a later group; the default, which a Log holds as ""
	UnmatchedRefuse = "refuse" // fail the push
	UnmatchedDrop   = "drop"   // acknowledge and count it, but never deliver it
)

// setUnmatched applies the rule of a request, which may be nil.
func (l *Log) setUnmatched(rule *string) {
	set(&l.Unmatched, rule)
	if l.Unmatched == UnmatchedKeep {
		l.Unmatched = ""
	}
}

func (l *Log) validateUnmatched(ps *problems) {
	switch l.Unmatched {
	case "", UnmatchedKeep:
	case UnmatchedRefuse, UnmatchedDrop:
		if l.Keep != KeepUnsettled {
			ps.add("unmatched", "%q applies only to a queue, which has keep %q: leave it out", l.Unmatched, KeepUnsettled)
		}
	default:
		ps.oneOf("unmatched", l.Unmatched, UnmatchedKeep, UnmatchedRefuse, UnmatchedDrop)
	}
}
