// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// TransactionBroker is a [Broker] that can store transactions. Without it, transactional producers are
// refused. In a cluster, [Config.Groups] must also be a [PeerDialer].
type TransactionBroker interface {
	// EnableTransactions asks the control plane to set [control.Snapshot.Transactions]. If a broker is of
	// an earlier release, the error is [code.Unsupported].
	EnableTransactions(ctx context.Context) error
	// NextConnection returns a number above all earlier ones; see [margay.dev/wire.Publish.Connection].
	NextConnection() uint64
	// RelayToken returns the token with which another broker accepts Slot and ListenerCall frames from
	// this one, or "" if there is none yet.
	RelayToken(node string) string
	// HandleListenerCalls sets the function that serves the bodies of ListenerCall frames.
	HandleListenerCalls(handle func(ctx context.Context, request []byte) ([]byte, error))
	// KafkaProducers returns the producers of a shard that the broker leads.
	KafkaProducers(ctx context.Context, shard control.ShardRef) ([]control.KafkaProducer, error)
	// UnfinishedTransactions returns the producers with an unfinished transaction in any such shard.
	UnfinishedTransactions(ctx context.Context) []control.KafkaProducer
}

// StagingBroker is a [TransactionBroker] that reports on the records that open transactions have staged
// in the shards that it leads. Without it, end offsets and commits ignore other producers' transactions,
// and only a timeout ends one that holds back retention.
type StagingBroker interface {
	// StagingTransactions returns the open transactions with staged records, in the order of their last batches.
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

// transactions connects the coordinators of transactions to the cluster.
type transactions struct {
	srv     *Server
	broker  TransactionBroker // nil if the broker is none
	staging StagingBroker     // nil if the broker is none
	links   brokerLinks

	undecided recent[openSlot] // slots whose transactions were seen undecided
	// clear and blocked hold the shards of caches by the result of their last check for a publish.
	clear, blocked recent[control.ShardRef]

	enabled   atomic.Bool   // the catalog allows transactions
	enabling  chan struct{} // held while the control plane is asked; guards the two fields below
	enableErr error
	askedAt   time.Time
}

func newTransactions(s *Server) *transactions {
	t := &transactions{srv: s, enabling: make(chan struct{}, 1)}
	t.broker, _ = s.cfg.Broker.(TransactionBroker)
	t.staging, _ = s.cfg.Broker.(StagingBroker)
	t.links = brokerLinks{dial: t.dial}
	return t
}

// nextConnection numbers a new connection. It returns 0 if the broker cannot store transactions.
func (t *transactions) nextConnection() uint64 {
	if t.broker == nil {
		return 0
	}
	return t.broker.NextConnection()
}

// enable returns nil once the cluster may store transactions. Only the first use needs the control plane.
func (t *transactions) enable(ctx context.Context) *errcode.Error {
	if t.broker != nil {
		if err := t.askControlPlane(ctx); err != nil {
			return setupError(err)
		}
	}
	return t.createCache(ctx)
}

// createCache returns nil once the cache exists whose leaders coordinate transactions and groups.
func (t *transactions) createCache(ctx context.Context) *errcode.Error {
	if t.broker == nil {
		return setupError(code.New(code.Unsupported, "this broker cannot store transactions: remove transactional.id"))
	}
	return setupError(t.srv.groups.create(ctx))
}

// setupError converts the result of preparing the cluster for transactions.
func setupError(err error) *errcode.Error {
	// Clients treat this code as fatal. They would retry most others forever.
	const refused = errcode.TransactionalIDAuthorizationFailed
	switch {
	case err == nil:
		return nil
	case errors.Is(err, code.Unsupported):
		return errcode.New(refused, "%s", code.From(err).Message)
	}
	return errcode.New(errcode.CoordinatorNotAvailable, "the first transaction needs a reachable control plane of this release: %v", err)
}

func (t *transactions) askControlPlane(ctx context.Context) error {
	if t.enabled.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, createTimeout)
	defer cancel()
	select {
	case t.enabling <- struct{}{}:
		defer func() { <-t.enabling }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if !t.enabled.Load() && time.Since(t.askedAt) >= createRetry {
		t.enableErr = t.broker.EnableTransactions(ctx)
		if t.enableErr == nil {
			t.srv.awaitRoutes(ctx, t.enabled.Load)
			t.enableErr = ctx.Err()
		}
		t.askedAt = time.Now()
	}
	if t.enabled.Load() {
		return nil
	}
	return t.enableErr
}
