// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"fmt"

	"margay.dev/cluster/internal/history/internal/rule"
)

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
	// Misrouted: a group delivered or holds a message that its filter does not select.
	Misrouted
	// TwoOutcomes: a call's outcome changed after its caller had read it.
	TwoOutcomes
	// WrongOutcome: a call's outcome is not the first ending of its message in its group.
	WrongOutcome
	// OutcomeLost: a call's outcome was not found before its time had passed.
	OutcomeLost
	// Unanswered: a call was pending after its message had ended.
	Unanswered
	// Disclosed: a publisher learned the state of another's call.
	Disclosed
)

// rules holds each kind's name and the guarantee of docs/guarantees.md that it breaks.
var rules = rule.Table{
	Overlap:    {Name: "overlap", Guarantee: "S8"},
	Stolen:     {Name: "stolen", Guarantee: "S8"},
	TwoEnds:    {Name: "two ends", Guarantee: "S8"},
	Lost:       {Name: "lost", Guarantee: "S8"},
	Undone:     {Name: "undone", Guarantee: "S9"},
	Forgotten:  {Name: "forgotten", Guarantee: "Q2"},
	Miscounted: {Name: "miscounted", Guarantee: "Q2"},
	Beyond:     {Name: "beyond", Guarantee: "Q2"},
	Early:      {Name: "early", Guarantee: "Q3"},
	Late:       {Name: "late", Guarantee: "Q3"},
	Denied:     {Name: "denied", Guarantee: "Q1"},
	Paused:     {Name: "paused", Guarantee: "Q6"},
	Overfull:   {Name: "overfull", Guarantee: "Q5"},
	KeyOrder:   {Name: "key order", Guarantee: "Q4"},
	Repeated:   {Name: "repeated", Guarantee: "Q1"},
	Dead:       {Name: "dead", Guarantee: "Q2"},
	Stored:     {Name: "stored", Guarantee: "R5"},
	Phantom:    {Name: "phantom", Guarantee: "S3"},
	Altered:    {Name: "altered", Guarantee: "S2"},
	Twice:      {Name: "twice", Guarantee: "S7"},
	Clash:      {Name: "clash", Guarantee: "S3"},
	Unusable:   {Name: "unusable history"},
	Misrouted:  {Name: "misrouted", Guarantee: "Q12"},

	TwoOutcomes:  {Name: "two outcomes", Guarantee: "Q16"},
	WrongOutcome: {Name: "wrong outcome", Guarantee: "Q16"},
	OutcomeLost:  {Name: "outcome lost", Guarantee: "Q17"},
	Unanswered:   {Name: "unanswered", Guarantee: "Q18"},
	Disclosed:    {Name: "disclosed", Guarantee: "Q19"},
}

func (k Kind) String() string { return rules.Of(uint8(k)).Name }

// Guarantee returns the id of the broken promise, empty for Unusable.
func (k Kind) Guarantee() string { return rules.Of(uint8(k)).Guarantee }

// Violation is one broken promise.
type Violation struct {
	Kind    Kind
	Group   string
	Message Message
	Detail  string
}

func (v Violation) String() string {
	return rules.Of(uint8(v.Kind)).Describe(fmt.Sprintf("group %q, message %s", v.Group, v.Message), v.Detail)
}

func (p *push) String() string {
	return fmt.Sprintf("%s pushed %q (%s)", p.Client, p.Body, p.Outcome)
}

func (c *claim) String() string {
	if c.unfenced() {
		return fmt.Sprintf("%s holds it as attempt %d", c.Consumer, c.Attempt)
	}
	return fmt.Sprintf("%s holds it as delivery %d of generation %d, attempt %d", c.Consumer, c.HandOut, c.Generation, c.Attempt)
}

func (s *settlement) String() string {
	ended := ""
	if s.Ended {
		ended = ", no longer the owner"
	}
	return fmt.Sprintf("%s (%s%s)", s.Op, s.Outcome, ended)
}
