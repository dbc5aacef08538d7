// SPDX-License-Identifier: Apache-2.0

package simulate

import "margay.dev/client/internal/process"

type (
	// Owner processes one input shard of a processor.
	Owner = process.Owner
	// OwnerConfig sets up an Owner.
	OwnerConfig = process.Config
	// Definition binds a processor to its input.
	Definition = process.Definition
	// Keys names a processor's reserved keys.
	Keys = process.Keys
	// InputRecord is a record of the input.
	InputRecord = process.Record
	// State is the state of one key.
	State = process.State
	// Effect is a record or an increment for another log.
	Effect = process.Effect
	// Destination is a shard that receives effects.
	Destination = process.Destination
	// Failure is the reason why a record cannot be processed.
	Failure = process.Failure
	// Action is a request of an Owner.
	Action = process.Action
	// Read gets keys from a state shard.
	Read = process.Read
	// Commit stores one atomic batch in a state shard.
	Commit = process.Commit
	// Write is one record of a Commit.
	Write = process.Write
	// Send stores effects as one batch of a kept producer.
	Send = process.Send
	// Probe reads a kept producer's last sequence.
	Probe = process.Probe
	// Subscribe starts to read the input.
	Subscribe = process.Subscribe
	// Result is the response to an Action.
	Result = process.Result
	// Entry is a stored value.
	Entry = process.Entry
	// End is the result of an Owner.
	End = process.End
)

// The outcomes of a Result, the kinds of an End, and the causes of a Failure or a block.
const (
	Unknown    = process.Unknown
	Conflict   = process.Conflict
	OutOfOrder = process.OutOfOrder
	Refused    = process.Refused

	Blocked = process.Blocked
	Fatal   = process.Fatal

	CauseRecord   = process.CauseRecord
	CauseHandler  = process.CauseHandler
	CauseCommit   = process.CauseCommit
	CauseEffects  = process.CauseEffects
	CauseDiverged = process.CauseDiverged
)

// NewOwner returns the owner of an input shard.
func NewOwner(cfg OwnerConfig, h process.Handler) *Owner { return process.NewOwner(cfg, h) }

// DecodeBlock parses the value of an input shard's blocked key.
func DecodeBlock(value []byte) process.Block { return process.DecodeBlock(value) }
