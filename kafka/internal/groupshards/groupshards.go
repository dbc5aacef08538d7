// SPDX-License-Identifier: Apache-2.0

// Package groupshards follows the leadership of the groups' cache. For each of its shards that this broker
// leads, it runs the coordinator of groups and the coordinator of transactions.
package groupshards

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/consumergroup"
	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/txn"
	"margay.dev/kafka/internal/txncoordinator"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// ElectionWait is how long a request waits for a coordinator to be elected or to open its shard.
	// Clients that get an error back off for longer.
	ElectionWait = time.Second
	// CreateTimeout limits the creation of the cache, and CreateRetry is the pause after a failure.
	CreateTimeout, CreateRetry = 5 * time.Second, time.Second
	// busyRetry is the pause before a request is sent again that the broker had no capacity for.
	busyRetry = 50 * time.Millisecond
)

// Config configures [Shards]. All fields are required.
type Config struct {
	Catalog *catalog.Catalog
	Report  protocol.Report
	// CreateCache is kafka.Groups.CreateCache.
	CreateCache func(context.Context) error
	// Open connects to this broker with a token for the cache, and opens the lane for writes.
	Open   func(context.Context) (*link.Conn, error)
	Limits batch.Limits
	// MaxTransactionTimeout is the longest timeout that a transactional producer may ask for.
	MaxTransactionTimeout time.Duration
}

// Deliver is [txncoordinator.Config.Deliver].
type Deliver = func(ctx context.Context, id groupstore.Name, call txn.Call) error

// Shards runs a coordinator for each shard of the groups' cache that this broker leads.
type Shards struct {
	Config
	link *link.Kept // the coordinators' own connection to the broker

	creating  chan struct{} // a lock, held while the control plane creates the cache; guards the two fields below
	createErr error         // the result of the last attempt to create the cache
	createdAt time.Time     // the time of that attempt, even if it failed

	mu      sync.Mutex
	led     [control.KafkaGroupsShards]Led
	changed chan struct{} // closed and replaced when led changes
}

// Led holds the coordinators of a shard's groups and transactions, with the term for which they are valid.
type Led struct {
	*coordinator.Shard
	Transactions *txncoordinator.Shard
	Store        groupstore.Store
	term
}

// term is one generation of a shard under this broker's leadership. It is zero for other shards.
type term struct {
	log        router.LogID
	generation uint64
}

// New returns a set that is empty until [Shards.Run].
func New(cfg Config) *Shards {
	return &Shards{Config: cfg, creating: make(chan struct{}, 1), link: link.NewKept(), changed: make(chan struct{})}
}

// Cache returns the routes of the groups' cache, or nil if it does not exist.
func (g *Shards) Cache() *router.Log {
	if l, found := g.Catalog.Routes().Load().ByName(control.KafkaGroupsLog); found && len(l.Shards) == len(g.led) {
		return l
	}
	return nil
}

// Run follows the routes until ctx ends. Each new generation of a shard gets a new coordinator.
func (g *Shards) Run(ctx context.Context, d Deliver) {
	g.Catalog.AwaitRoutes(ctx, func() bool {
		g.lead(ctx, g.Cache(), d)
		return false
	})
	g.lead(ctx, nil, d)
	g.link.Close()
}

func (g *Shards) lead(ctx context.Context, cache *router.Log, d Deliver) {
	for i := range g.led {
		old, next := g.led[i], Led{} // only this goroutine writes led
		if cache != nil && cache.Shards[i].Leader == g.Catalog.Node() && cache.Shards[i].Handle != nil {
			next.term = term{cache.ID, cache.Shards[i].Generation}
		}
		if next.term == old.term {
			continue
		}
		if old.Shard != nil {
			old.Close()
			old.Transactions.Close()
		}
		if next.term != (term{}) {
			next.Store = g.newStore(next.term)
			next.Shard = coordinator.Start(ctx, next.Store, uint32(i), g.topic, g.leaders, g.Report)
			next.Transactions = txncoordinator.Start(ctx, txncoordinator.Config{
				Store: next.Store, Index: uint32(i), Deliver: d, MaxTimeout: g.MaxTransactionTimeout, Warn: g.Report,
			})
		}
		g.mu.Lock()
		close(g.changed)
		g.led[i], g.changed = next, make(chan struct{})
		g.mu.Unlock()
	}
}

func (g *Shards) newStore(t term) groupstore.Store {
	return groupstore.Store{Log: batch.LogID(t.log), Call: g.call, Limits: g.Limits}
}

// AllLed returns the shards that this broker leads.
func (g *Shards) AllLed() []Led {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(g.led[:]), func(led Led) bool { return led.Shard == nil })
}

// Coordinator returns the coordinator of a shard's groups, as [Shards.Led] does.
func (g *Shards) Coordinator(ctx context.Context, shard uint32) (*coordinator.Shard, int16) {
	led, code := g.Led(ctx, shard)
	return led.Shard, code
}

// Led returns the coordinators of a shard. If this broker is about to run them, it waits.
func (g *Shards) Led(ctx context.Context, shard uint32) (Led, int16) {
	for deadline := time.Now().Add(ElectionWait); ; {
		g.mu.Lock()
		led, changed := g.led[shard], g.changed
		g.mu.Unlock()
		if led.Shard != nil {
			return led, errcode.None
		}
		if l := g.Cache(); l == nil || l.Shards[shard].Leader != g.Catalog.Node() {
			return Led{}, errcode.NotCoordinator
		}
		select {
		case <-changed:
			continue
		case <-time.After(time.Until(deadline)):
		case <-ctx.Done():
		}
		return Led{}, errcode.CoordinatorNotAvailable
	}
}

// Create makes sure that the cache exists, and waits until this broker knows it.
func (g *Shards) Create(ctx context.Context) error {
	if g.Cache() != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, CreateTimeout)
	defer cancel()
	select {
	case g.creating <- struct{}{}:
		defer func() { <-g.creating }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if g.Cache() == nil && time.Since(g.createdAt) >= CreateRetry {
		g.createErr = g.CreateCache(ctx)
		if g.createErr == nil {
			g.Catalog.AwaitRoutes(ctx, func() bool { return g.Cache() != nil })
		} else {
			g.Report("cannot create the cache of Kafka groups; the control plane must be reachable and upgraded", "error", g.createErr)
		}
		g.createdAt = time.Now()
	}
	return g.createErr
}

// call implements groupstore.Store.Call. It repeats a request that the broker has no capacity for.
func (g *Shards) call(ctx context.Context, _ uint32, request, response wire.Frame) error {
	for {
		conn, err := g.link.Get(ctx, g.Open)
		if err != nil {
			return err
		}
		lane := conn.Control
		if request.Type() == wire.TypePublish {
			lane = conn.Writes
		}
		err = lane.Call(ctx, request, response)
		busy := errors.Is(err, code.Overloaded) || errors.Is(err, code.TooMany)
		if !busy || code.From(err).Class != code.ClassRefused { // any other write may have taken effect
			return err
		}
		if !wait.Sleep(ctx, busyRetry) {
			return err
		}
	}
}

// topic implements [coordinator.Topics].
func (g *Shards) topic(n groupstore.Name, topicName string) consumergroup.Topic {
	l, found := g.Catalog.Routes().Load().ByName(control.FullName(n.Tenant, n.Namespace, catalog.StoredName(topicName)))
	if !found {
		return consumergroup.Topic{}
	}
	t, visible := catalog.TopicOf(l)
	if !visible || t.TopicName != topicName { // no client could resolve or fetch it
		return consumergroup.Topic{}
	}
	return consumergroup.Topic{History: HistoryOf(g.Catalog, t), Partitions: len(l.Shards)}
}

// leaders implements [coordinator.Leaders].
func (g *Shards) leaders(n groupstore.Name, topicName string) []string {
	l, found := g.Catalog.Routes().Load().ByName(control.FullName(n.Tenant, n.Namespace, catalog.StoredName(topicName)))
	if !found {
		return nil
	}
	leaders := make([]string, len(l.Shards))
	for i := range leaders {
		leaders[i] = l.Shards[i].Leader
	}
	return leaders
}

// HistoryOf returns the current history of a topic.
func HistoryOf(c *catalog.Catalog, t catalog.Topic) group.History {
	h := group.History{Log: t.ID}
	// On a single node, every known loss leaves a skip. Without one, only a restart can have raised a cache's era.
	if c.Standalone() && t.SkipTo == 0 {
		return h
	}
	for i := range t.Routes {
		h.Era += group.Era(t.Routes[i].Generation)
	}
	return h
}

// Locate returns the leader of a group's shard. If that is missing or seems to be down, it waits
// for another until ctx ends.
func (g *Shards) Locate(ctx context.Context, n groupstore.Name) (catalog.Broker, *errcode.Error) {
	leader := ""
	g.Catalog.AwaitRoutes(ctx, func() bool {
		if l := g.Cache(); l != nil {
			leader = l.Shards[n.Shard()].Leader
		}
		return leader != "" && !slices.Contains(g.Catalog.Down(), leader)
	})
	if broker, ok := g.Catalog.Broker(leader); ok {
		return broker, nil
	}
	if leader == "" {
		return catalog.Broker{}, errcode.New(errcode.CoordinatorNotAvailable, "the group's shard has no leader")
	}
	return catalog.Broker{}, errcode.New(errcode.CoordinatorNotAvailable, "broker %s leads the group's shard, but has no Kafka listener", leader)
}
