// SPDX-License-Identifier: Apache-2.0

package queue

import "fmt"

// Kind identifies the rule that a history violates.
type Kind uint8

const (
	// Overlap: a message was delivered while another consumer held it.
	Overlap Kind = iota + 1
	// Stolen: a claim was settled after the message had been delivered to another consumer.
	Stolen
	// TwoEnds: a message had more than one final outcome.
	TwoEnds
	// Lost: a message whose push was acknowledged, or that was delivered, is gone without an
	// outcome.
	Lost
	// Undone: a message was delivered or still present after its settlement was confirmed.
	Undone
	// Forgotten: a finished attempt was not counted, or its count was lost.
	Forgotten
	// Miscounted: an attempt was counted that should not have been.
	Miscounted
	// Beyond: a message was delivered more often than its group allows.
	Beyond
	// Early: a message was delivered before it was due.
	Early
	// Late: a message was delivered after its time to live.
	Late
	// Denied: a settlement was refused because its claim had ended, but nothing had ended it.
	Denied
	// Paused: a paused group delivered a message.
	Paused
	// Overfull: a consumer got more messages than its credit allowed.
	Overfull
	// KeyOrder: a message was delivered before an earlier one of its key, or while another was in
	// flight or awaiting a retry.
	KeyOrder
	// Repeated: a delivery number was reused or decreased.
	Repeated
	// Dead: a dead letter's stated reason does not match its history.
	Dead
	// Stored: a message exists although its response said "certainly not applied".
	Stored
	// Phantom: a message exists that no client pushed.
	Phantom
	// Altered: a message differs from what was pushed at its offset.
	Altered
	// Twice: one push was stored more than once.
	Twice
	// Clash: two pushes were acknowledged as one message.
	Clash
	// Unusable: the history itself cannot be judged.
	Unusable
)

// kinds holds each kind's name and the guarantee of docs/guarantees.md that it breaks.
var kinds = [...]struct{ name, guarantee string }{
	Overlap:    {"overlap", "S8"},
	Stolen:     {"stolen", "S8"},
	TwoEnds:    {"two ends", "S8"},
	Lost:       {"lost", "S8"},
	Undone:     {"undone", "S9"},
	Forgotten:  {"forgotten", "Q2"},
	Miscounted: {"miscounted", "Q2"},
	Beyond:     {"beyond", "Q2"},
	Early:      {"early", "Q3"},
	Late:       {"late", "Q3"},
	Denied:     {"denied", "Q1"},
	Paused:     {"paused", "Q6"},
	Overfull:   {"overfull", "Q5"},
	KeyOrder:   {"key order", "Q4"},
	Repeated:   {"repeated", "Q1"},
	Dead:       {"dead", "Q2"},
	Stored:     {"stored", "R5"},
	Phantom:    {"phantom", "S3"},
	Altered:    {"altered", "S2"},
	Twice:      {"twice", "S7"},
	Clash:      {"clash", "S3"},
	Unusable:   {"unusable history", ""},
}

func (k Kind) String() string {
	if k == 0 || int(k) >= len(kinds) {
		return "invalid"
	}
	return kinds[k].name
}

// Guarantee returns the id of the broken promise, empty for Unusable.
func (k Kind) Guarantee() string {
	if int(k) >= len(kinds) {
		return ""
	}
	return kinds[k].guarantee
}

// Violation is one broken promise.
type Violation struct {
	Kind    Kind
	Group   string
	Message Message
	Detail  string
}

func (v Violation) String() string {
	id := v.Kind.Guarantee()
	if id == "" {
		id = "-"
	}
	return fmt.Sprintf("%s %s: group %q, message %s: %s", id, v.Kind, v.Group, v.Message, v.Detail)
}

func (p *push) String() string {
	return fmt.Sprintf("%s pushed %q (%s)", p.Client, p.Body, p.Outcome)
}

func (c *claim) String() string {
	return fmt.Sprintf("%s holds it as delivery %d of generation %d, attempt %d", c.Consumer, c.HandOut, c.Generation, c.Attempt)
}

func (s *settlement) String() string {
	ended := ""
	if s.Ended {
		ended = ", no longer the owner"
	}
	return fmt.Sprintf("%s (%s%s)", s.Op, s.Outcome, ended)
}
