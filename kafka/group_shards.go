// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/txncoordinator"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// electionWait is how long a request waits for a coordinator to be elected or to open its shard.
	// Clients that get an error back off for longer.
	electionWait = time.Second
	// createTimeout limits the creation of the cache, and createRetry is the pause after a failure.
	createTimeout, createRetry = 5 * time.Second, time.Second
	// busyRetry is the pause before a request is sent again that the broker had no capacity for.
	busyRetry = 50 * time.Millisecond
)

// Groups connects a [Server] to the cache that holds the consumer groups.
type Groups interface {
	// CreateCache asks the control plane to create [control.KafkaGroupsLog], unless it exists.
	CreateCache(ctx context.Context) error
	// Token returns a token for the local broker that may read and write the cache, and never expires.
	Token() string
}

// groupShards runs a coordinator for each shard of the groups' cache that this broker leads.
type groupShards struct {
	srv *Server

	creating  chan struct{} // held while the control plane is asked; guards the two fields below
	createErr error
	createdAt time.Time

	linking chan struct{} // held to use link
	link    *groupLink

	mu      sync.Mutex
	led     [control.KafkaGroupsShards]ledShard
	changed chan struct{} // closed and replaced when led changes
}

// ledShard holds the coordinators of a shard's groups and transactions, with the term for which they are valid.
type ledShard struct {
	*coordinator.Shard
	transactions *txncoordinator.Shard
	term
}

// term is one generation of a shard under this broker's leadership. It is zero for other shards.
type term struct {
	log        router.LogID
	generation uint64
}

// groupLink is the coordinators' own connection to the broker.
type groupLink struct {
	*native
	// writes has its own lane, so that reads proceed while a write waits for memory.
	writes *caller
}

func newGroupShards(s *Server) *groupShards {
	return &groupShards{srv: s, creating: make(chan struct{}, 1), linking: make(chan struct{}, 1), changed: make(chan struct{})}
}

// cache returns the routes of the groups' cache, or nil if it does not exist.
func (g *groupShards) cache() *router.Log {
	if l, found := g.srv.cfg.Broker.Routes().Load().ByName(control.KafkaGroupsLog); found && len(l.Shards) == len(g.led) {
		return l
	}
	return nil
}

// run follows the routes until ctx ends. Each new generation of a shard gets a new coordinator.
func (g *groupShards) run(ctx context.Context) {
	g.srv.awaitRoutes(ctx, func() bool {
		g.lead(ctx, g.cache())
		return false
	})
	g.lead(ctx, nil)
	g.linking <- struct{}{} // never released, so that no connection is opened later
	if g.link != nil {
		g.link.close()
	}
}

func (g *groupShards) lead(ctx context.Context, cache *router.Log) {
	for i := range g.led {
		old, next := g.led[i], ledShard{} // only this goroutine writes led
		if cache != nil && cache.Shards[i].Leader == g.srv.cfg.Node && cache.Shards[i].Handle != nil {
			next.term = term{cache.ID, cache.Shards[i].Generation}
		}
		if next.term == old.term {
			continue
		}
		if old.Shard != nil {
			old.Close()
			old.transactions.Close()
		}
		if next.term != (term{}) {
			store, t := g.store(next.term), g.srv.transactions
			next.Shard = coordinator.Start(ctx, store, uint32(i), g.topic, g.srv.report)
			next.transactions = txncoordinator.Start(ctx, txncoordinator.Config{
				Store: store, Index: uint32(i), Deliver: t.deliver, MaxTimeout: g.srv.cfg.MaxTransactionTimeout, Warn: g.srv.report,
			})
		}
		g.mu.Lock()
		close(g.changed)
		g.led[i], g.changed = next, make(chan struct{})
		g.mu.Unlock()
	}
}

func (g *groupShards) store(t term) groupstore.Store {
	return groupstore.Store{Log: batch.LogID(t.log), Call: g.call, Limits: g.srv.cfg.Limits, Fields: g.srv.catalog.fields.Load}
}

// ledShards returns the shards that this broker leads.
func (g *groupShards) ledShards() []ledShard {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(g.led[:]), func(led ledShard) bool { return led.Shard == nil })
}

// coordinator returns the coordinator of a shard's groups, as [groupShards.ledShard] does.
func (g *groupShards) coordinator(ctx context.Context, shard uint32) (*coordinator.Shard, int16) {
	led, code := g.ledShard(ctx, shard)
	return led.Shard, code
}

// ledShard returns the coordinators of a shard. If this broker is about to run them, it waits.
func (g *groupShards) ledShard(ctx context.Context, shard uint32) (ledShard, int16) {
	for deadline := time.Now().Add(electionWait); ; {
		g.mu.Lock()
		led, changed := g.led[shard], g.changed
		g.mu.Unlock()
		if led.Shard != nil {
			return led, errcode.None
		}
		if l := g.cache(); l == nil || l.Shards[shard].Leader != g.srv.cfg.Node {
			return ledShard{}, errcode.NotCoordinator
		}
		select {
		case <-changed:
			continue
		case <-time.After(time.Until(deadline)):
		case <-ctx.Done():
		}
		return ledShard{}, errcode.CoordinatorNotAvailable
	}
}

// create makes sure that the cache exists, and waits until this broker knows it.
func (g *groupShards) create(ctx context.Context) error {
	if g.cache() != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, createTimeout)
	defer cancel()
	select {
	case g.creating <- struct{}{}:
		defer func() { <-g.creating }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if g.cache() == nil && time.Since(g.createdAt) >= createRetry {
		g.createErr = g.srv.cfg.Groups.CreateCache(ctx)
		if g.createErr == nil {
			g.srv.awaitRoutes(ctx, func() bool { return g.cache() != nil })
		} else {
			g.srv.report("cannot create the cache of Kafka groups; the control plane must be reachable and upgraded", "error", g.createErr)
		}
		g.createdAt = time.Now()
	}
	return g.createErr
}

// call implements groupstore.Store.Call. It repeats a request that the broker has no capacity for.
func (g *groupShards) call(ctx context.Context, _ uint32, request, response wire.Frame) error {
	for {
		link, err := g.connect(ctx)
		if err != nil {
			return err
		}
		lane := link.control
		if request.Type() == wire.TypePublish {
			lane = link.writes
		}
		err = lane.call(ctx, request, response)
		busy := errors.Is(err, code.Overloaded) || errors.Is(err, code.TooMany)
		if !busy || code.From(err).Class != code.ClassRefused { // any other write may have taken effect
			return err
		}
		select {
		case <-time.After(busyRetry):
		case <-ctx.Done():
			return err
		}
	}
}

// connect returns the connection, which it opens again if the broker has closed it.
func (g *groupShards) connect(ctx context.Context) (*groupLink, error) {
	select {
	case g.linking <- struct{}{}:
		defer func() { <-g.linking }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if g.link != nil {
		if g.link.conn.Err() == nil {
			return g.link, nil
		}
		g.link.close()
		g.link = nil
	}
	n, err := g.srv.dial(ctx, &net.UnixAddr{Net: "memory", Name: "memory"}, "kafka group coordinator")
	if err != nil {
		return nil, err
	}
	link := &groupLink{native: n}
	err = n.control.call(ctx, &wire.Auth{Token: g.srv.cfg.Groups.Token()}, &wire.AuthOk{})
	if err == nil {
		link.writes, err = n.openCaller(ctx)
	}
	if err != nil {
		n.close()
		return nil, err
	}
	g.link = link
	return link, nil
}
