// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"strings"
	"sync"
	"time"

	"github.com/tidwall/btree"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Mirror is an in-memory copy of a cache, or part of one, that follows every change. Reads do not
// contact a broker. During an outage they return the last known state.
type Mirror struct {
	w      *Watch
	cancel context.CancelFunc
	done   chan struct{}

	mu   sync.RWMutex
	tree *mirrorTree
	// next is the tree that a snapshot is being loaded into, or nil.
	next *mirrorTree
	// applied holds, for each of the watch's shards, the offset below which all changes are
	// applied.
	applied []uint64
	// moved is closed when applied advances. It is nil if no caller is waiting.
	moved chan struct{}
	err   *Error
}

// Mirror copies the selected keys, or all keys, and returns when the copy is complete. ctx bounds
// only that initial load; the mirror then follows the cache until [Mirror.Close] or a fatal error.
// If ctx has no deadline, the load fails after [DefaultRequestTimeout] without progress.
// It accepts every [WatchOption] except start positions.
//
//	flags, err := c.Cache("flags").Mirror(ctx, client.Prefix("checkout/"))
//	defer flags.Close()
//	if e, ok := flags.Get("checkout/new"); ok && string(e.Value) == "on" { ... }
func (k *Cache) Mirror(ctx context.Context, opts ...WatchOption) (*Mirror, error) {
	var cfg watchConfig
	for _, o := range opts {
		o.applyWatch(&cfg)
	}
	if cfg.starts > 0 {
		return nil, code.New(code.BadRequest, "mirror %s: a start position is not allowed, because a mirror always starts from a snapshot", k.name)
	}
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	w, err := k.Watch(ctx, append([]WatchOption{WithSnapshot(), Conflate()}, opts...)...)
	if err != nil {
		return nil, err
	}
	m := &Mirror{
		w: w, done: make(chan struct{}), tree: &mirrorTree{}, next: &mirrorTree{},
		applied: make([]uint64, len(w.shards)),
	}
	if err := m.fill(ctx); err != nil {
		w.Close()
		return nil, err
	}
	run, stop := context.WithCancel(k.c.ctx)
	m.cancel = stop
	k.c.mu.Lock()
	defer k.c.mu.Unlock()
	if k.c.closed {
		stop()
		close(m.done) // and the client has closed the watch's lane
		return nil, errClosed("the client")
	}
	k.c.background.Go(func() { m.run(run) })
	return m, nil
}

// fill follows the watch to the end of the first snapshot.
func (m *Mirror) fill(ctx context.Context) *Error {
	const maxLoadResets = 2
	_, hasDeadline := ctx.Deadline()
	start := time.Now()
	resets := 0
	for {
		var ch Change
		if err := m.w.next(ctx, &ch, nil); err != nil {
			return err
		}
		m.apply(&ch)
		switch ch.Kind {
		case SnapshotComplete:
			return nil
		case Reset:
			resets++
		default:
		}
		// Each new snapshot is progress, so no stall would end a load that the changes keep overtaking.
		if !hasDeadline && resets > maxLoadResets && time.Since(start) > DefaultRequestTimeout {
			return code.New(code.Timeout, "mirror %s: the load has restarted %d times: select fewer keys", m.w.k.name, resets).WithClass(Refused)
		}
	}
}

// run follows the cache, and reports an error that the watch's lane has not, such as a failed snapshot.
func (m *Mirror) run(ctx context.Context) {
	err := m.follow(ctx)
	close(m.done) // before OnStatus, which may call Close
	if ctx.Err() != nil || !m.w.fail(err) {
		return
	}
	m.w.lane.reading <- struct{}{} // serializes OnStatus calls
	m.w.report(Status{Err: err})
	<-m.w.lane.reading
}

// follow applies changes, and returns the error that has stopped the mirror.
func (m *Mirror) follow(ctx context.Context) *Error {
	for {
		var ch Change
		err := m.w.next(ctx, &ch, m.caughtUp)
		if err == nil {
			m.apply(&ch)
			continue
		}
		if ctx.Err() != nil {
			err = errClosed("the mirror")
		}
		m.mu.Lock()
		m.err = err
		m.wake()
		m.mu.Unlock()
		return err
	}
}

func (m *Mirror) apply(ch *Change) {
	m.mu.Lock()
	defer m.mu.Unlock()
	tree := entriesOf(m.tree)
	if m.next != nil {
		tree = entriesOf(m.next)
	}
	e := &ch.Entry
	switch ch.Kind {
	case Put:
		if m.next != nil { // copy the entry so that it does not pin its page
			e.own()
		}
		x := mirrored{Entry: *e}
		if !e.Expires.IsZero() {
			x.deadline = m.w.lane.clocks.local(m.w.r.shardOf(e.Key), e.Expires)
		}
		tree.Set(e.Key, x)
	case Deleted, Expired:
		tree.Delete(e.Key)
	case SnapshotComplete:
		m.tree, m.next = m.next, nil
	case Reset: // keep serving the old state until the snapshot is complete
		m.next = &mirrorTree{}
		clear(m.applied)
	}
}

// caughtUp records the applied offsets once no changes are pending.
func (m *Mirror) caughtUp() {
	applied := make([]uint64, len(m.applied))
	m.w.passed(applied)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.next == nil {
		m.applied = applied
		m.wake()
	}
}

// wake is called with mu held.
func (m *Mirror) wake() {
	if m.moved != nil {
		close(m.moved)
		m.moved = nil
	}
}

// Get returns the value of a key. A key whose TTL has ended by the broker's clock counts as
// missing, even during an outage.
func (m *Mirror) Get(key string) (Entry, bool) {
	m.mu.RLock()
	e, ok := entriesOf(m.tree).Get(key)
	m.mu.RUnlock()
	if !ok || e.over(time.Now()) {
		return Entry{}, false
	}
	return e.Entry, true
}

// Range iterates in byte order over the keys that start with prefix. It sees the state at the start
// of the iteration.
func (m *Mirror) Range(prefix string) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		m.mu.Lock()
		now := entriesOf(m.tree).Copy() // shares its nodes until they change
		m.mu.Unlock()
		at := time.Now()
		now.Ascend(prefix, func(key string, e mirrored) bool {
			if !strings.HasPrefix(key, prefix) {
				return false
			}
			return e.over(at) || yield(e.Entry)
		})
	}
}

// Len returns the number of keys. An expired key counts until the broker reports its expiry.
func (m *Mirror) Len() int {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return entriesOf(m.tree).Len()
}

// WaitFor waits until the mirror has at least the given version of a key. Pass it a version from
// [Cache.Put], [Cache.Delete] or [Cache.Add] to read your own write. If a restore has lost that
// version, the error is [ErrCut].
//
//	version, err := k.Put(ctx, "checkout/new", []byte("on"))
//	err = flags.WaitFor(ctx, "checkout/new", version)
func (m *Mirror) WaitFor(ctx context.Context, key string, version uint64) error {
	if f := m.w.cfg.filter; !f.Matches([]byte(key)) || batch.Hides(f.Value, key) {
		return code.New(code.BadRequest, "mirror %s: key %.200q does not match the mirror's selector", m.w.k.name, key)
	}
	ordinal, _ := m.w.ordinal(m.w.r.shardOf(key))
	for {
		m.mu.Lock()
		e, _ := entriesOf(m.tree).Get(key)
		if m.next == nil && e.Version == version {
			m.mu.Unlock()
			return nil
		}
		if reached := m.reached(ordinal, e); reached >= version {
			m.mu.Unlock()
			return m.checkPassed(ctx, key, version, reached)
		}
		if m.err != nil {
			m.mu.Unlock()
			return m.err
		}
		if m.moved == nil {
			m.moved = make(chan struct{})
		}
		moved := m.moved
		m.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
			return m.w.explain(ended(ctx, Refused, "mirror %s: wait for version %d of key %.200q", m.w.k.name, version, key))
		}
	}
}

// reached returns the version up to which a key, whose entry is e, is current. m.mu must be held.
func (m *Mirror) reached(ordinal int, e mirrored) uint64 {
	if m.next != nil { // a new snapshot is replacing e
		return m.applied[ordinal]
	}
	return max(e.Version, m.applied[ordinal])
}

// minRestoredVersion is the year 2000 in microseconds. A restored shard continues at the time.
const minRestoredVersion = 946_684_800_000_000

// checkPassed returns [ErrCut] if the mirror has passed a version only because a restore has skipped it.
func (m *Mirror) checkPassed(ctx context.Context, key string, version, reached uint64) error {
	if reached < minRestoredVersion {
		return nil
	}
	// Only the broker can tell a lost write from a delete, or from a write that was overwritten.
	_, err := m.w.k.Get(ctx, key, AtLeast(version))
	if errors.Is(err, ErrNotFound) { // the key is deleted, and the version is valid
		return nil
	}
	return err
}

// Err returns the error that stopped the mirror, or nil while it is running. A stopped mirror can
// still be read. A lost connection does not stop it, but the deletion of its cache does. [OnStatus]
// reports both, and may call Err to tell them apart.
func (m *Mirror) Err() error {
	failed := m.w.failure() // known before the mirror's goroutine has stopped
	m.mu.RLock()
	defer m.mu.RUnlock()
	return orNil(cmp.Or(m.err, failed))
}

// Close stops following the cache and waits for the mirror's goroutine.
func (m *Mirror) Close() {
	m.cancel()
	<-m.done
	m.w.Close()
}

// own replaces the entry's shared bytes with copies.
func (e *Entry) own() {
	e.Value = append([]byte{}, e.Value...)
	for i := range e.Headers {
		e.Headers[i].Value = bytes.Clone(e.Headers[i].Value)
	}
}

// mirrored is an entry with its expiry on this machine's monotonic clock.
type mirrored struct {
	Entry
	deadline time.Time
}

func (e *mirrored) over(now time.Time) bool { return !e.deadline.IsZero() && !now.Before(e.deadline) }

// mirrorTree is a [btree.Map] without its methods. The compiler would generate those again in every
// package that uses the client.
type mirrorTree btree.Map[string, mirrored]

func entriesOf(t *mirrorTree) *btree.Map[string, mirrored] { return (*btree.Map[string, mirrored])(t) }
