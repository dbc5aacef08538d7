// SPDX-License-Identifier: Apache-2.0

// Package simulate exposes the client's state machines to the simulator, which steps them
// without connections, clocks or goroutines. It is not meant for applications.
//
// This package is not an API: it changes freely between releases.
package simulate

import (
	"margay.dev/client/internal/order"
	"margay.dev/client/internal/prefetch"
	"margay.dev/client/internal/settle"
	"margay.dev/wire"
)

// Line orders one publisher's batches for one shard, as in the client's publish lanes.
type Line[T any] = order.Line[T]

// Item is one batch in a Line.
type Item[T any] = order.Item[T]

// Done is a batch with its outcome.
type Done[T any] = order.Done[T]

// Outcome is the result of one record of an independent batch.
type Outcome = order.Outcome

// Config sets up a Line.
type Config = order.Config

// NewLine returns an empty line that is down.
func NewLine[T any](cfg Config) *Line[T] { return order.New[T](cfg) }

// Buffer decides which messages a queue's consumer starts, and which frames it sends.
type Buffer = prefetch.Buffer

// BufferConfig sets up a Buffer.
type BufferConfig = prefetch.Config

// ConsumeLane is a Buffer's state on one lane.
type ConsumeLane = prefetch.Lane

// ConsumeShard is a Buffer's state in one shard.
type ConsumeShard = prefetch.Shard

// Extension is a request to extend a claim.
type Extension = prefetch.Extension

// Claim is the state of a message that the application has received.
type Claim = prefetch.Claim

// Record is a decoded message.
type Record = prefetch.Record

// Token settles one message.
type Token = settle.Token

// NewBuffer returns an empty buffer without shards.
func NewBuffer(cfg BufferConfig, shell prefetch.Shell) *Buffer { return prefetch.New(cfg, shell) }

// KeptReason truncates the reason of a settlement.
func KeptReason(reason string) string { return prefetch.KeptReason(reason) }

// CheckDelivery checks the records of a frame for a ConsumeLane.
func CheckDelivery(f *wire.Messages) (prefetch.Delivery, error) { return prefetch.CheckDelivery(f) }
