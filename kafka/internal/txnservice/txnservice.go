// SPDX-License-Identifier: Apache-2.0

// Package txnservice does a broker's work for transactions apart from their producers' requests. It carries
// the coordinators' calls to the participants, ends slots that were forgotten, and keeps reads and writes
// from overtaking a commit. Package txn explains the protocol.
package txnservice

import (
	"context"
	"sync/atomic"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/groupshards"
	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/router"
	"margay.dev/wire/control"
)

// Broker is the part of kafka.TransactionBroker that a [Service] uses.
type Broker interface {
	// EnableTransactions asks the control plane to set [brokerapi.Snapshot.Transactions].
	EnableTransactions(ctx context.Context) error
	// HandleListenerCalls sets the function that serves the bodies of ListenerCall frames.
	HandleListenerCalls(handle func(ctx context.Context, request []byte) ([]byte, error))
	// UnfinishedTransactions returns the producers with an unfinished transaction in any shard that the
	// broker leads.
	UnfinishedTransactions(ctx context.Context) []control.KafkaProducer
	// StagingTransactions returns the open transactions that have staged records in such a shard, in the
	// order of their last batches.
	StagingTransactions(ctx context.Context, shard control.ShardRef) ([]control.KafkaProducer, error)
	// OverrunTransactions returns the open transactions that keep too much of a log from being deleted.
	OverrunTransactions(ctx context.Context) []control.KafkaProducer
	// AwaitEnd returns an end offset that follows the transactions that the shard knows to be committed,
	// and is inside no other. It waits until their records are readable.
	AwaitEnd(ctx context.Context, shard control.ShardRef) (uint64, error)
	// LeastEnd returns the shard's end offset plus its committed records that are not readable yet, or 0
	// if that is unknown. It must not block.
	LeastEnd(shard control.ShardRef) uint64
}

// Config configures a [Service].
type Config struct {
	Catalog *catalog.Catalog
	Groups  *groupshards.Shards
	Report  protocol.Report
	Broker  Broker // the local broker
	// Dial connects to a shard's leader in this broker's name.
	Dial func(ctx context.Context, to router.Shard) (*link.Conn, error)
}

// Service connects the coordinators of transactions to the cluster. It is safe for concurrent use.
type Service struct {
	Config
	links      brokerLinks
	serveShare ShareHandler

	undecided recent[openSlot] // slots whose transactions were seen undecided
	// clear and blocked hold the shards of caches by the result of their last check for a publish.
	clear, blocked recent[control.ShardRef]

	enabled   atomic.Bool   // the catalog allows transactions
	enabling  chan struct{} // held while the control plane is asked; guards the two fields below
	enableErr error         // the result of the latest request to enable transactions
	askedAt   time.Time     // when that request ended
}

// New returns a service, which the caller must close.
func New(cfg Config) *Service {
	return &Service{Config: cfg, links: brokerLinks{dial: cfg.Dial}, enabling: make(chan struct{}, 1)}
}

// Close ends the connections to the brokers.
func (t *Service) Close() { t.links.close() }

// Follow applies a change of the catalog. It does not block.
func (t *Service) Follow(change *brokerapi.Change) {
	if change.Transactions {
		t.enabled.Store(true)
	}
}

// Enable returns nil once the cluster may store transactions. Only the first use needs the control plane.
func (t *Service) Enable(ctx context.Context) *errcode.Error {
	if err := t.askControlPlane(ctx); err != nil {
		return setupError(err)
	}
	return t.CreateCache(ctx)
}

// CreateCache returns nil once the cache exists whose leaders coordinate transactions and groups.
func (t *Service) CreateCache(ctx context.Context) *errcode.Error {
	return setupError(t.Groups.Create(ctx))
}

// setupError converts the result of preparing the cluster for transactions.
func setupError(err error) *errcode.Error {
	if err == nil {
		return nil
	}
	return errcode.New(errcode.CoordinatorNotAvailable, "the first transaction needs a reachable control plane: %v", err).OrReadOnly(err)
}

func (t *Service) askControlPlane(ctx context.Context) error {
	if t.enabled.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, groupshards.CreateTimeout)
	defer cancel()
	select {
	case t.enabling <- struct{}{}:
		defer func() { <-t.enabling }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if !t.enabled.Load() && time.Since(t.askedAt) >= groupshards.CreateRetry {
		t.enableErr = t.Broker.EnableTransactions(ctx)
		if t.enableErr == nil {
			t.Catalog.AwaitRoutes(ctx, t.enabled.Load)
			t.enableErr = ctx.Err()
		}
		t.askedAt = time.Now()
	}
	if t.enabled.Load() {
		return nil
	}
	return t.enableErr
}
