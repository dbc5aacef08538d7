// SPDX-License-Identifier: Apache-2.0

// Package txncoordinator runs the transactional ids in one shard of the groups' cache. The shard's leader
// is their coordinator. [txn.Coordinator] makes the decisions; this package stores them, and delivers them
// to the participants.
//
// It keeps two coordinators apart by the four rules of package coordinator. An id's key is its own fence.
package txncoordinator

import (
	"context"
	"errors"
	"sync"
	"time"

	"margay.dev/kafka/internal/actors"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/wait"
)

const (
	// storeTimeout limits each read and write.
	storeTimeout = 10 * time.Second
	// patience is how long a request waits for the participants before its client is asked to repeat it,
	// or is told the stored outcome. It is below the clients' shortest request timeouts.
	patience = 5 * time.Second
	// maxQueued limits the requests that wait for one id.
	maxQueued = 256
	// scanInterval is the pause between two searches for unfinished transactions. scanRetry follows a failure.
	scanInterval, scanRetry = time.Minute, 250 * time.Millisecond
)

// Config configures a [Shard]. All fields are required.
type Config struct {
	Store groupstore.Store
	Index uint32 // index of the shard
	// Deliver makes one attempt at a call, and returns nil once the participant has committed the change
	// or is known to be deleted. If a limit keeps it from opening a slot, the error is [code.ProducersFull].
	Deliver func(ctx context.Context, id groupstore.Name, call txn.Call) error
	// MaxTimeout is the longest timeout that a producer may ask for.
	MaxTimeout time.Duration
	// Warn logs failures, which can repeat with each request.
	Warn func(msg string, args ...any)
}

// Shard coordinates the transactional ids of one shard during one generation of it. Its methods are safe
// for concurrent use. They return Kafka's error codes, or [txn.Replaced].
type Shard struct {
	cfg     Config
	ids     *actors.Set[*actor, event] // those in memory
	stop    context.CancelFunc
	failed  chan struct{} // an actor has ended with an error
	running sync.WaitGroup

	mu      sync.Mutex
	tenants map[string]*tenantIDs
	floors  floors
}

// Start coordinates a shard until ctx ends. The caller must call [Shard.Close].
func Start(ctx context.Context, cfg Config) *Shard {
	s := &Shard{cfg: cfg, failed: make(chan struct{}, 1), tenants: map[string]*tenantIDs{}}
	ctx, s.stop = context.WithCancel(ctx)
	s.ids = actors.NewSet(ctx, actors.Config[*actor, event]{
		MaxQueued: maxQueued + txn.MaxParticipants,
		New:       func(n groupstore.Name, m *actors.Mailbox[event]) *actor { return &actor{shard: s, name: n, mailbox: m} },
		Serve:     func(ctx context.Context, a *actor) error { return a.serve(ctx) },
		Removed:   (*actor).keepFloor,
		Ended:     func(ctx context.Context, a *actor, cause error) { a.ended(ctx, cause) },
	})
	s.running.Go(func() { s.resume(ctx) })
	return s
}

// Close fails the waiting requests and discards all memory.
func (s *Shard) Close() {
	s.stop()
	s.ids.Close()
	s.running.Wait()
}

// resume loads the ids with an unfinished transaction, which must end even if no client returns.
func (s *Shard) resume(ctx context.Context) {
	for {
		if err := s.loadUnfinished(ctx); err != nil {
			s.report(ctx, err, "cannot list the Kafka transactions of a shard", "shard", s.cfg.Index)
		} else {
			wait.SleepOrWake(ctx, scanInterval, s.failed)
		}
		if !wait.Sleep(ctx, scanRetry) {
			return
		}
	}
}

func (s *Shard) loadUnfinished(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	names, err := s.cfg.Store.Unfinished(ctx, s.cfg.Index, "", "")
	if err != nil {
		return err
	}
	for _, n := range names {
		s.ids.Start(n)
	}
	return nil
}

// report logs a failure, unless it is part of a normal change of the leader or the id.
func (s *Shard) report(ctx context.Context, err error, msg string, args ...any) {
	if actors.IsFault(ctx, err) {
		s.cfg.Warn(msg, append(args, "error", err)...)
	}
}

// Init serves InitProducerId; see [txn.Coordinator.Init].
func (s *Shard) Init(ctx context.Context, n groupstore.Name, current txn.Identity, timeout time.Duration) (txn.Identity, int16) {
	r := s.request(ctx, n, func(ctx context.Context, a *actor, to chan txn.Response) {
		if a.core.Record() == nil {
			if code := s.admitID(ctx, n.Tenant); code != errcode.None {
				to <- txn.Response{Code: code}
				return
			}
		}
		a.core.Init(txn.Request{Identity: current, To: to}, timeout)
	})
	return r.Identity, r.Code
}

// Add adds participants to a transaction, and waits until their slots are open. It sets r.To.
func (s *Shard) Add(ctx context.Context, n groupstore.Name, r txn.Request, participants []txn.Participant) int16 {
	return s.request(ctx, n, func(_ context.Context, a *actor, to chan txn.Response) {
		a.core.Add(time.Now(), txn.Request{Identity: r.Identity, Connection: r.Connection, Forgot: r.Forgot, To: to}, participants)
	}).Code
}

// End commits or aborts a transaction. It succeeds once the decision is stored, and waits for the
// participants only as long as its patience lasts. It sets r.To.
func (s *Shard) End(ctx context.Context, n groupstore.Name, r txn.Request, commit bool) int16 {
	return s.request(ctx, n, func(_ context.Context, a *actor, to chan txn.Response) {
		a.core.End(txn.Request{Identity: r.Identity, Connection: r.Connection, To: to}, commit)
	}).Code
}

// Question asks for the standing of a transaction.
type Question struct {
	Producer int64
	Number   uint64
	// Expire first applies [txn.Coordinator.Expire].
	Expire bool
}

// Outcome reports the standing of a transaction; see [txn.Coordinator.Outcome].
func (s *Shard) Outcome(ctx context.Context, n groupstore.Name, q Question) (txn.Standing, int16) {
	r := s.request(ctx, n, func(_ context.Context, a *actor, to chan txn.Response) {
		if q.Expire {
			a.core.Expire(q.Producer, q.Number)
		}
		a.core.Outcome(q.Producer, q.Number, to)
	})
	return r.Standing, r.Code
}

// request runs apply on an id's actor and waits for its response. While the outcome is in doubt, the
// code is one that makes every client repeat the request, never one that reports an outcome.
func (s *Shard) request(ctx context.Context, n groupstore.Name, apply func(context.Context, *actor, chan txn.Response)) txn.Response {
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for reloaded := false; limited.Err() == nil; {
		to := make(chan txn.Response, 2) // the actor must never block, and txn.Decided is followed by another
		mailbox, err := s.ids.Send(n, func(ctx context.Context, a *actor) { apply(ctx, a, to) })
		if errors.Is(err, actors.ErrBusy) {
			break
		}
		if err != nil {
			return txn.Response{Code: errcode.NotCoordinator}
		}
		r, err := actors.Await(limited, mailbox, to)
		switch {
		case err == nil && r.Code == txn.Decided:
			return txn.Response{Code: awaitParticipants(ctx, limited, mailbox, to)}
		case err == nil && r.Code != txn.Again:
			return r
		case err == nil, limited.Err() != nil:
		case errors.Is(err, actors.ErrFenced) && !reloaded:
			reloaded = true
		default:
			return txn.Response{Code: errcode.NotCoordinator}
		}
	}
	return txn.Response{Code: errcode.ConcurrentTransactions}
}

// awaitParticipants waits until a stored decision has been applied, or until limited ends. The result is
// a success either way: kafkajs reports any other code as a failure, and its user then writes the
// records again.
func awaitParticipants(ctx, limited context.Context, mailbox *actors.Mailbox[event], from <-chan txn.Response) int16 {
	earliest := time.After(txn.EarliestReport)
	if r, err := actors.Await(limited, mailbox, from); err == nil && r.Code == errcode.None {
		return errcode.None
	}
	select {
	case <-earliest:
		return errcode.None
	case <-ctx.Done():
		return errcode.NotCoordinator
	}
}

// maxFloors is half of the floors that a shard keeps.
const maxFloors = 10_000

// keptFloor is the floor of an id that has left the memory, and the identity to which it belongs.
type keptFloor struct {
	floor    uint64
	identity txn.Identity
}

// floors remembers the floors of the ids that were used last. Without one, a late request on
// a replaced connection is applied. The zero value is ready.
type floors struct{ newer, older map[groupstore.Name]keptFloor }

func (f *floors) put(n groupstore.Name, kept keptFloor) {
	if f.newer == nil || len(f.newer) >= maxFloors {
		f.newer, f.older = map[groupstore.Name]keptFloor{}, f.newer
	}
	f.newer[n] = kept
}

// take removes and returns an id's floor, or the zero value.
func (f *floors) take(n groupstore.Name) keptFloor {
	kept, found := f.newer[n]
	if !found {
		kept = f.older[n]
	}
	delete(f.newer, n)
	delete(f.older, n)
	return kept
}
