// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/internal/reading/logsearch"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/leader"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file has the names with which a broker's servers use a shard that it leads.

type (
	// Shard is a shard that this broker leads, for one generation. The routing map holds it as the
	// handle of a local route.
	Shard = leader.Shard
	// Request is one publish in flight.
	Request = leader.Request
	// Replier sends the responses to publishes. It is called on the shard's loop and must not block.
	Replier = leader.Replier
	// Waiter receives the response to an event. It is called once, on the shard's loop, and must not block.
	Waiter = shardloop.Waiter
	// Func is a [Waiter] that is a function.
	Func = shardloop.Func
	// Taker receives the deliveries of one consumer. It is called on the shard's loop and must not block.
	Taker = leader.Taker
	// Shared is a committed batch that is read once for all consumers of its records.
	Shared = leader.Shared
	// Sessions tracks the connected clients that have a last will.
	Sessions = leader.Sessions
)

// HeadRoom is the space that a request's buffer must leave before the batch for a delivery header.
const HeadRoom = leader.HeadRoom

// ErrScanning is the cause of a [code.Opening] error while a shard reads its log for a request.
var ErrScanning = shardlog.ErrScanning

// FindRelocated reads the record of b with the given offset. It usually follows the last one read.
func FindRelocated(records *batch.Reader, b batch.Batch, offset uint64, rec *batch.Record) error {
	return logsearch.FindRelocated(records, b, offset, rec)
}

// ReadError converts a storage error into an error for clients.
func ReadError(err error) *code.Error { return shardlog.ReadError(err) }
