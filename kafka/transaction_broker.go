// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/txn"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// overdueInterval is how often the slots that are still open ask their coordinators.
const overdueInterval = 10 * time.Second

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

// transactions connects the coordinators of transactions to the cluster.
type transactions struct {
	srv    *Server
	broker TransactionBroker // nil if the broker is none
	links  brokerLinks

	enabled   atomic.Bool   // the catalog allows transactions
	enabling  chan struct{} // held while the control plane is asked; guards the two fields below
	enableErr error
	askedAt   time.Time
}

func newTransactions(s *Server) *transactions {
	t := &transactions{srv: s, enabling: make(chan struct{}, 1)}
	t.broker, _ = s.cfg.Broker.(TransactionBroker)
	t.links = brokerLinks{dial: t.dial}
	return t
}

// nextConnection returns a number above that of every open connection.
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

// run serves the other listeners and resolves overdue slots, until ctx ends.
func (t *transactions) run(ctx context.Context) {
	if t.broker == nil {
		return
	}
	t.broker.HandleListenerCalls(t.serveListener)
	ticker := time.NewTicker(overdueInterval)
	defer ticker.Stop()
	for open := map[openSlot]bool{}; ; {
		select {
		case <-ticker.C:
			open = t.resolveOverdue(ctx, open)
		case <-ctx.Done():
			return
		}
	}
}

// openSlot is a transaction that a participant on this broker has not seen the end of.
type openSlot struct {
	id   groupstore.Name
	call txn.Call // that has opened it
}

// resolveOverdue asks for the outcome of each slot that was already open in the last round, and returns
// the slots that are open now. A coordinator ends its slots by itself. It forgets one only if a restore or
// a forced promotion rolls either of them back, and the slot would then hold back retention forever.
func (t *transactions) resolveOverdue(ctx context.Context, before map[openSlot]bool) map[openSlot]bool {
	open := map[openSlot]bool{}
	outcomes := map[listenerCall]batch.SlotState{} // a transaction may have many slots here
	unreachable := map[uint32]bool{}               // shards of coordinators; each attempt may take seconds
	for _, s := range t.openSlots(ctx) {
		open[s] = true
		if !before[s] || unreachable[s.id.Shard()] {
			continue
		}
		if t.srv.groups.create(ctx) != nil { // a backup may have left out the cache, with every coordinator's state
			return before
		}
		question := listenerCall{ID: s.id, Change: s.call.Change}
		outcome, asked := outcomes[question]
		if !asked {
			reply, err := t.callListener(ctx, question)
			unreachable[s.id.Shard()] = err != nil
			outcome = reply.Outcome // open after an error
			outcomes[question] = outcome
		}
		if outcome != batch.SlotOpen {
			s.call.Change.State = outcome
			_ = t.deliver(ctx, s.id, s.call) // the next round repeats it
		}
	}
	return open
}

func (t *transactions) openSlots(ctx context.Context) (all []openSlot) {
	routes := t.srv.cfg.Broker.Routes().Load()
	for _, p := range t.broker.UnfinishedTransactions(ctx) {
		l, found := routes.ByID(router.LogID(p.Shard.Log))
		if !found || !p.Open {
			continue
		}
		if topic, ok := topicOf(l); ok {
			all = append(all, openSlot{
				groupstore.Name{Tenant: topic.Tenant, Namespace: topic.Namespace, Group: p.TransactionalID},
				txn.Call{
					Participant: txn.Participant{Log: p.Shard.Log, Shard: p.Shard.Shard},
					Change:      txn.Change{Identity: txn.Identity{Producer: p.ID, Epoch: p.Epoch}, Number: p.Transaction},
				},
			})
		}
	}
	for _, led := range t.srv.groups.ledShards() {
		led.EachOpenSlot(ctx, func(s coordinator.OpenSlot) {
			id := groupstore.Name{Tenant: s.Group.Tenant, Namespace: s.Group.Namespace, Group: s.TransactionalID}
			all = append(all, openSlot{id, txn.Call{Participant: txn.Participant{Group: s.Group.Group}, Change: s.Change}})
		})
	}
	return all
}
