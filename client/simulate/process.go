// SPDX-License-Identifier: Apache-2.0

package simulate

import "margay.dev/client/internal/process"

// These are the types of a processor's core. Package client/internal/process describes them.
type (
	Owner       = process.Owner
	OwnerConfig = process.Config
	Definition  = process.Definition
	Keys        = process.Keys
	InputRecord = process.Record
	State       = process.State
	Effect      = process.Effect
	Destination = process.Destination
	Failure     = process.Failure
	Action      = process.Action
	Read        = process.Read
	Commit      = process.Commit
	Write       = process.Write
	Send        = process.Send
	Probe       = process.Probe
	Subscribe   = process.Subscribe
	Result      = process.Result
	Entry       = process.Entry
	End         = process.End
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
