// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"net"

	"margay.dev/kafka/internal/txnservice"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// This file holds what a [Server] needs from its node.

// Broker is the broker that a [Server] serves. Its methods must be safe for concurrent use.
type Broker interface {
	ShardReporter
	TransactionBroker
	KeyVerifier

	// Dial opens a native connection for a client at the given address.
	Dial(ctx context.Context, remote net.Addr) (session.Conn, error)
	// Routes returns the routing table. The Info of each log is a *control.Log.
	Routes() *router.Table
	// Verify returns the claims of a valid token.
	Verify(token string) (*token.Claims, error)
	// Unreachable returns the names of the other brokers that do not respond.
	Unreachable() []string
	// Absent returns those of Unreachable that have been silent for as long as Kafka's broker session
	// lasts, which is nine seconds.
	Absent() []string
	// Standalone reports whether the broker is a single or a joined node. It selects the scale of leader
	// epochs.
	Standalone() bool
	// HoldSocket counts a connection that may stay idle before its login towards the memory limit, until
	// release is called. If mayKeep is false, memory is short.
	HoldSocket() (release func(), mayKeep bool)
}

// ShardReporter is the part of a [Broker] that reports on its shards.
type ShardReporter interface {
	// ShardBytes returns the size of a shard that the broker leads.
	ShardBytes(ctx context.Context, shard control.ShardRef) (int64, error)
	// CopyBytes returns the size of the segments of each shard that the broker has open, as its leader
	// or as a follower.
	CopyBytes() map[control.ShardRef]int64
	// Generations returns where the generations of a shard began, oldest first and ending with the
	// current one. It fails unless the broker leads the shard and holds its lease.
	Generations(ctx context.Context, shard control.ShardRef) ([]batch.GenerationStart, error)
	// FindTimestamp returns the committed record that a query selects in a shard that the broker
	// leads, if there is one.
	FindTimestamp(ctx context.Context, shard control.ShardRef, q control.TimeQuery) (m control.TimeMatch, found bool, err error)
	// LocalStart returns the first offset that is read without the object store, in a shard that the
	// broker leads. It is 0 if the shard is not tiered.
	LocalStart(shard control.ShardRef) (uint64, error)
}

// Groups connects a [Server] to the cache that holds the consumer groups.
type Groups interface {
	// CreateCache asks the control plane to create [control.KafkaGroupsLog], unless it exists.
	CreateCache(ctx context.Context) error
	// Token returns a token for the local broker that may read and write the cache, and never expires.
	Token() string
	// DialBroker connects to the address at which another broker serves native clients.
	DialBroker(ctx context.Context, address string) (session.Conn, error)
}

// TransactionBroker is the part of a [Broker] that stores transactions.
type TransactionBroker interface {
	txnservice.Broker

	// NextConnection returns a number above all earlier ones; see [margay.dev/wire.Publish.Connection].
	NextConnection() uint64
	// RelayToken returns the token with which another broker accepts Slot and ListenerCall frames from
	// this one, or "" if there is none yet.
	RelayToken(node string) string
	// KafkaProducers returns the producers of a shard that the broker leads.
	KafkaProducers(ctx context.Context, shard control.ShardRef) ([]control.KafkaProducer, error)
}
