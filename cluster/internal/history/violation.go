// SPDX-License-Identifier: Apache-2.0

package history

import (
	"fmt"

	"margay.dev/cluster/internal/history/internal/rule"
)

// Kind identifies the rule that a history violates.
type Kind uint8

const (
	// Lost: an audit found nothing at the offset of an acknowledged record.
	Lost Kind = iota + 1
	// Altered: the offset of an acknowledged record holds other bytes.
	Altered
	// Stored: a record was read although its response said "certainly not applied".
	Stored
	// Twice: one attempt was stored more than once.
	Twice
	// Clash: two attempts were acknowledged with one offset.
	Clash
	// Phantom: a record was read that no client wrote.
	Phantom
	// Disagree: two readers got different bytes at one offset.
	Disagree
	// Vanished: a reader got a record that an audit did not find.
	Vanished
	// ProducerOrder: a producer's records are stored in another order than it began them.
	ProducerOrder
	// ShardOrder: an attempt that began after another was acknowledged is stored before it. Order per key is this order
	// within the key's shard.
	ShardOrder
	// GenerationOrder: a later offset was acknowledged at an earlier generation.
	GenerationOrder
	// Skipped: a reader skipped an offset without a reported gap.
	Skipped
	// Repeated: a reader got an offset again, or a gap for offsets that it had already passed.
	Repeated
	// Condition: a conditional attempt was stored on another version than it asked for, or was refused for a version that
	// its key cannot have had.
	Condition
	// CursorBack: a cursor was found before an acknowledged commit, or beyond every requested one.
	CursorBack
	// StartBack: a log's start offset decreased.
	StartBack
	// Unusable: the history itself cannot be judged.
	Unusable
)

// rules holds each kind's name and the guarantee of docs/guarantees.md that it breaks.
var rules = rule.Table{
	Lost:            {Name: "lost", Guarantee: "S2"},
	Altered:         {Name: "altered", Guarantee: "S2"},
	Stored:          {Name: "stored", Guarantee: "S2"},
	Twice:           {Name: "twice", Guarantee: "S7"},
	Clash:           {Name: "clash", Guarantee: "S3"},
	Phantom:         {Name: "phantom", Guarantee: "S3"},
	Disagree:        {Name: "disagree", Guarantee: "S3"},
	Vanished:        {Name: "vanished", Guarantee: "S4"},
	ProducerOrder:   {Name: "producer order", Guarantee: "S5"},
	ShardOrder:      {Name: "shard order", Guarantee: "S5"},
	GenerationOrder: {Name: "generation order", Guarantee: "S1"},
	Skipped:         {Name: "skipped", Guarantee: "S5"},
	Repeated:        {Name: "repeated", Guarantee: "S5"},
	Condition:       {Name: "condition", Guarantee: "R16"},
	CursorBack:      {Name: "cursor back", Guarantee: "R13"},
	StartBack:       {Name: "start back", Guarantee: "R19"},
	Unusable:        {Name: "unusable history"},
}

func (k Kind) String() string { return rules.Of(uint8(k)).Name }

// Guarantee returns the id of the broken promise, empty for Unusable.
func (k Kind) Guarantee() string { return rules.Of(uint8(k)).Guarantee }

// Violation is one broken promise.
type Violation struct {
	Kind   Kind
	Shard  Shard
	Offset uint64
	Detail string
}

func (v Violation) String() string {
	return rules.Of(uint8(v.Kind)).Describe(fmt.Sprintf("%s/%d offset %d", v.Shard.Log, v.Shard.Number, v.Offset), v.Detail)
}
