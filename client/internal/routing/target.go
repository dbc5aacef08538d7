// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"context"
	"slices"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// Target is the broker that serves some shards of a log, until one of them moves.
type Target struct {
	// Address identifies the broker. It is empty for the seed connection.
	Address string
	Shards  []uint32

	via     string // the broker for the class Forwarding
	r       *Router
	log     batch.LogID
	leads   bool              // the broker is the known leader, and not a substitute during an election
	tenures []context.Context // parallel to Shards; nil on a single node
}

// Conn returns the connection for a class's next lane to the broker. It dials until ctx ends or a shard moves.
func (t *Target) Conn(ctx context.Context, class link.Class) (*link.Conn, error) {
	ctx, cancel := t.Context(ctx)
	defer cancel()
	return t.r.conn(ctx, t.addressFor(class), class)
}

// Open calls openLane with the result of [Target.Conn]. If openLane returns [link.ErrCrowded], it is called
// again with another connection.
func (t *Target) Open(ctx context.Context, class link.Class, openLane func(*link.Conn) error) error {
	ctx, cancel := t.Context(ctx)
	defer cancel()
	if t.tenures != nil {
		t.r.noteUse(class)
	}
	return t.r.open(ctx, t.addressFor(class), class, openLane)
}

func (t *Target) addressFor(class link.Class) string {
	if class == link.Forwarding {
		return t.via
	}
	return t.Address
}

// DialBulk connects to the target for bulk publishes, and calls done on a goroutine that [Router.Close] waits
// for. Further lanes of the class [link.Publishing] use that connection. It records the outcome on the
// broker's shared connection.
func (r *Router) DialBulk(ctx context.Context, t *Target, shared *link.Conn, done func(connected bool)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.links == nil {
		return
	}
	r.wg.Go(func() {
		dialing, cancel := t.Context(ctx)
		err := r.dialBulk(dialing, t.Address, shared)
		cancel()
		done(err == nil)
	})
}

// dialBulk dials until ctx ends, but records the first failure at once.
func (r *Router) dialBulk(ctx context.Context, address string, shared *link.Conn) error {
	key := furtherKey(address, link.Publishing)
	l, err := r.linkOf(key)
	if err != nil {
		return err
	}
	if _, err := l.Try(ctx); err != nil {
		if ctx.Err() != nil { // says nothing about the broker
			return err
		}
		shared.NoteBulkFailed()
		if code.From(err).Class == code.ClassFatal {
			return err
		}
	}
	if _, err := r.connect(ctx, key); err != nil {
		return err
	}
	shared.NoteBulk()
	return nil
}

// AbandonPublishes ends the publish lanes of a silent connection to the broker, and makes the next ones dial.
// The shared connection stays open for its claims and last wills, because the silence may be brief.
func (t *Target) AbandonPublishes(silent *link.Conn) {
	shared := silent
	if !silent.Shared() {
		t.r.mu.Lock()
		shared = t.r.sharedConn(t.Address) // it takes the same path, though no ping may have shown that yet
		t.r.mu.Unlock()
	}
	if shared != nil {
		shared.Evict(link.Publishing)
		shared.Ping() // publishes may fall back to it, unless it is known to be silent
	}
	if !silent.Shared() {
		silent.Drop(code.Unavailable, "the leader responds only through another broker")
	}
}

// Waits returns the waits for the broker.
func (t *Target) Waits() link.Waits { return t.r.waitsFor(t.Address) }

// Detours returns copies of the target whose [link.Forwarding] connections lead to the other brokers that
// the client reaches, or to the seeds if it reaches only those. It returns nil if no leader is known, and
// just after the client has returned; see [spares].
func (t *Target) Detours() (detours []*Target) {
	if !t.leads {
		return nil
	}
	add := func(via string) {
		d := *t
		d.via = via
		detours = append(detours, &d)
	}
	t.r.mu.Lock()
	defer t.r.mu.Unlock()
	if time.Now().Before(t.r.spares.detoursAt) || t.r.cfg.Pacer.SinceQueued() < greetingPause {
		return nil
	}
	for _, f := range t.r.followers {
		if f.address != t.Address && t.r.responds(f) {
			add(f.address)
		}
	}
	if seed := t.r.seed.Current(); detours == nil && seed != nil && t.r.unlisted(seed.Address) {
		add(seeds)
	}
	return detours
}

// Context returns a context that also ends when a shard moves.
func (t *Target) Context(ctx context.Context) (context.Context, context.CancelFunc) {
	if len(t.tenures) == 0 {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := t.OnMove(func(uint32) { cancel() })
	return ctx, func() { stop(); cancel() }
}

// Pause waits for d, or until ctx ends or a shard moves.
func (t *Target) Pause(ctx context.Context, d time.Duration) {
	ctx, cancel := t.Context(ctx)
	defer cancel()
	wait.Sleep(ctx, d)
}

// OnMove calls f in a new goroutine for each shard whose leader changes or has already changed.
// The caller must call stop when it is done with the target.
func (t *Target) OnMove(f func(shard uint32)) (stop func()) {
	stops := make([]func() bool, len(t.tenures))
	for i, tenure := range t.tenures {
		stops[i] = context.AfterFunc(tenure, func() { f(t.Shards[i]) })
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// Moved reports whether the leader of any of the shards has changed.
func (t *Target) Moved() bool {
	return slices.ContainsFunc(t.tenures, func(c context.Context) bool { return c.Err() != nil })
}

// LeaderChanged returns the retryable error for work that was interrupted by a move.
func LeaderChanged() *code.Error { return code.New(code.Unavailable, "the shard's leader changed") }

// Failed processes an error from work on the target and returns the error to act on. A redirect
// updates the cache. A cancellation caused by a move becomes [LeaderChanged].
func (t *Target) Failed(err error) *code.Error {
	e := code.From(err)
	switch {
	case e == nil:
	case e.Code == code.NotLeader:
		t.redirect(e)
	case (e.Code == code.Closed || e.Code == code.Cancelled) && t.Moved():
		return LeaderChanged()
	}
	return e
}

func (t *Target) redirect(e *code.Error) {
	t.r.mu.Lock()
	defer t.r.mu.Unlock()
	if t.leads && e.Address == t.Address { // the leader's address has led to another broker
		t.r.retire(t.Address)
	}
	l, n := t.r.logs[t.log], e.Details.Shard
	if l == nil || e.Address == "" || !e.Details.Set.Has(code.DetailShard) || l.shards[n] == nil {
		return
	}
	old, hint := l.shards[n], wire.Route{Address: e.Address, Generation: e.Generation}
	// If the supposed leader has had time to hear of its election and still denies it, believe it
	// even at a lower generation: the whole cluster may have been restored from a backup.
	denied := old.Address == t.Address && time.Since(old.since) > propagation
	if (denied || supersedes(hint, old.Route, false)) && l.set(n, hint) {
		t.r.startSweep()
	}
}
