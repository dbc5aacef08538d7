// SPDX-License-Identifier: Apache-2.0

// Package coordinator runs the Kafka consumer groups in one shard of their cache. The shard's leader
// is their coordinator. Four rules keep two coordinators from both serving a group:
//
//  1. Memory is valid for one generation of the shard. To load a group, the coordinator first
//     rewrites its fence key, so that no earlier write can still succeed. Requests wait meanwhile.
//  2. Every write is conditional on the fence key. One is in flight per group, and the requests that
//     arrive meanwhile share the next. After any failure, the group is loaded again.
//  3. Responses wait until the changes that they depend on are committed, including the membership.
//  4. Before it responds from memory, the coordinator reads the fence key. That checks the leader's
//     lease, and reveals writes by others, such as an operator who resets offsets.
//
// The rules of the members are in a core for each protocol: [group.Group] and [consumergroup.Group].
//
// Members outlive a failover, but not a rollback of the group's shard or the end of a topic's
// [group.History]. Their positions may then be beyond records that they have never seen.
package coordinator

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"margay.dev/kafka/internal/consumergroup"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire/code"
)

const (
	// storeTimeout limits the loading of a group, and each write.
	storeTimeout = 10 * time.Second
	// maxQueued limits the requests that wait for one group.
	maxQueued = 4096
	// scanInterval is the pause between two listings of the shard's groups.
	scanInterval = time.Minute
	scanRetry    = 250 * time.Millisecond
	// Retention is how long a group without members and commits keeps its offsets, unless
	// their commit asked for another time.
	Retention = 7 * 24 * time.Hour
	// ageStep is the unit in which a group's idle time is counted.
	ageStep = time.Hour
)

// Topics returns the current state of a topic in a group's namespace. It must not block.
type Topics func(n groupstore.Name, topic string) consumergroup.Topic

// Shard coordinates the groups of one shard during one generation of it. Its methods are safe for
// concurrent use, and return Kafka's error codes.
type Shard struct {
	store   groupstore.Store
	index   uint32
	topics  Topics
	warn    func(msg string, args ...any)
	launch  func(*actor) // runs it until the shard stops
	stopped <-chan struct{}
	stop    context.CancelFunc
	scanned chan struct{} // closed once the ledger has every group
	running sync.WaitGroup
	ledger  ledger

	mu     sync.Mutex
	groups map[groupstore.Name]*actor // those in memory; nil once closed
}

// Start coordinates a shard until ctx ends. Warn logs failures, which can repeat with each request.
// The caller must call [Shard.Close].
func Start(ctx context.Context, store groupstore.Store, index uint32, topics Topics, warn func(msg string, args ...any)) *Shard {
	s := &Shard{store: store, index: index, topics: topics, warn: warn, scanned: make(chan struct{}), groups: map[groupstore.Name]*actor{}}
	ctx, s.stop = context.WithCancel(ctx)
	s.stopped = ctx.Done()
	s.launch = func(a *actor) { s.running.Go(func() { a.run(ctx) }) }
	s.running.Go(func() { s.maintain(ctx) })
	return s
}

// Close fails the waiting requests and discards all memory.
func (s *Shard) Close() {
	s.stop()
	s.mu.Lock()
	s.groups = nil
	s.mu.Unlock()
	s.running.Wait()
}

// maintain restores the groups that have members, so that their sessions can end, and ages the rest.
// It counts idle time on the monotonic clock and stores the sum. Neither a wrong clock nor the time
// for which the cluster was down or in a backup therefore brings a deletion closer.
func (s *Shard) maintain(ctx context.Context) {
	loaded := sync.OnceFunc(func() { close(s.scanned) })
	for agedAt := time.Now(); ; {
		wait := scanInterval
		all, err := s.list(ctx, "", "")
		if err != nil {
			s.report(ctx, err, "cannot list the Kafka groups of a shard", "shard", s.index)
			wait = scanRetry
		} else {
			s.restore(all)
			loaded()
		}
		if time.Since(agedAt) >= ageStep && err == nil {
			s.ageEmpty(ctx, all)
			agedAt = time.Now()
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

func (s *Shard) ageEmpty(ctx context.Context, all []groupstore.Listed) {
	for _, l := range all {
		if l.Summary.Members == 0 {
			_ = callForCode(ctx, s, l.Name, func(a *actor) int16 { // a failure only delays the deletion
				a.age()
				return errcode.None
			})
		}
	}
}

// report logs a failure, unless it is part of a normal change of the leader or the group.
func (s *Shard) report(ctx context.Context, err error, msg string, args ...any) {
	expected := []error{errUnused, errFenced, code.NotLeader, code.Unavailable, code.Opening, code.ShuttingDown}
	if ctx.Err() == nil && !slices.ContainsFunc(expected, func(e error) bool { return errors.Is(err, e) }) {
		s.warn(msg, append(args, "error", err)...)
	}
}

func (s *Shard) restore(all []groupstore.Listed) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ledger.refresh(all, func(n groupstore.Name) bool { return s.groups[n] != nil })
	for _, l := range all {
		if (l.Summary.Members > 0 || l.Summary.Transactions > 0) && s.groups != nil {
			s.actor(l.Name)
		}
	}
}

func (s *Shard) list(ctx context.Context, tenant, namespace string) ([]groupstore.Listed, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return s.store.List(ctx, s.index, tenant, namespace)
}

// List returns the groups of a namespace.
func (s *Shard) List(ctx context.Context, tenant, namespace string) ([]groupstore.Listed, int16) {
	all, err := s.list(ctx, tenant, namespace)
	if err != nil {
		return nil, errcode.CoordinatorLoadInProgress
	}
	return all, errcode.None
}

// actor returns a group's actor, which it starts if necessary. The caller holds mu.
func (s *Shard) actor(n groupstore.Name) *actor {
	a := s.groups[n]
	if a == nil {
		a = &actor{shard: s, name: n, wake: make(chan struct{}, 1), ended: make(chan struct{})}
		s.groups[n] = a
		s.launch(a)
	}
	return a
}

var errBusy = errors.New("too many requests are waiting")

// call runs a request on a group's actor and waits for its response. The request may respond later,
// during another request or a timeout. If another writer has changed the group, it runs once more.
func call[T any](ctx context.Context, s *Shard, n groupstore.Name, request func(a *actor, respond func(T))) (T, int16) {
	result, err := callOnce(ctx, s, n, request)
	if errors.Is(err, errFenced) {
		result, err = callOnce(ctx, s, n, request)
	}
	switch {
	case err == nil:
		return result, errcode.None
	case errors.Is(err, errBusy):
		return result, errcode.CoordinatorNotAvailable
	}
	return result, errcode.NotCoordinator // every client finds the coordinator again and retries
}

func callOnce[T any](ctx context.Context, s *Shard, n groupstore.Name, request func(*actor, func(T))) (none T, _ error) {
	if err := ctx.Err(); err != nil { // or a long list would still load each of its groups
		return none, err
	}
	select {
	case <-s.scanned:
	default: // until then, the ledger would let a tenant exceed its limits
		select {
		case <-s.scanned:
		case <-time.After(storeTimeout):
			return none, context.DeadlineExceeded
		case <-s.stopped:
			return none, context.Canceled
		case <-ctx.Done():
			return none, ctx.Err()
		}
	}
	response := make(chan T, 1)
	a, err := s.enqueue(n, func(a *actor) {
		request(a, func(result T) { a.responses = append(a.responses, func() { response <- result }) })
	})
	if err != nil {
		return none, err
	}
	select {
	case result := <-response:
		return result, nil
	case <-ctx.Done():
		return none, ctx.Err()
	case <-a.ended:
		if len(response) > 0 { // it was stored before the actor ended
			return <-response, nil
		}
		return none, a.cause
	}
}

func (s *Shard) enqueue(n groupstore.Name, request func(*actor)) (*actor, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.groups == nil {
		return nil, context.Canceled
	}
	a := s.actor(n)
	if len(a.queue) >= maxQueued {
		return nil, errBusy
	}
	a.queue = append(a.queue, request)
	select {
	case a.wake <- struct{}{}:
	default:
	}
	return a, nil
}
