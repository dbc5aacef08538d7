// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"margay.dev/client/internal/process"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// memberLease is how long a crashed instance remains a member and keeps its locks.
	memberLease = 6 * time.Second
	// memberPoll is the interval at which an instance lists the members, and lockPoll that of its attempts at a lock.
	memberPoll = 500 * time.Millisecond
	lockPoll   = 200 * time.Millisecond
	// idleCursorInterval is how often an unchanged position is written again, because operators may delete cursors.
	idleCursorInterval = 5 * time.Second
	// defaultStateMemory is the default for [StateMemory].
	defaultStateMemory = 128 << 20
)

// ProcessOption configures [StreamOf.Process].
type ProcessOption interface{ applyProcess(o *processOptions) }

type processOptions struct {
	rejects *Queue
	memory  int
}

type processOption func(o *processOptions)

func (f processOption) applyProcess(o *processOptions) { f(o) }

// RejectTo sends bad records to a queue, exactly once, instead of blocking their shard. A record is bad if it
// cannot be decoded, if the handler returns [RejectMessage], or if its effects are invalid or exceed a limit.
// Any other error of the handler still blocks.
//
// The job has the record's key, value and headers. The header rejected-from adds STREAM/SHARD/OFFSET, and
// rejected-reason the cause.
func RejectTo(queue *Queue) ProcessOption {
	return processOption(func(o *processOptions) { o.rejects = queue })
}

// StateMemory limits the bytes of the states that an instance remembers between commits. It reads the others
// from the cache again, which is slower. The default is 128 MiB, and each input shard gets an equal share.
func StateMemory(bytes int) ProcessOption {
	return processOption(func(o *processOptions) { o.memory = bytes })
}

// Process runs an instance of an exactly-once processor until ctx ends. It calls fn for each record of the
// stream, from the earliest, with the state that the cache holds under the record's key. The changes to that
// state and the effects in [Tx] take effect once, through any crash or outage.
//
//	return c.StreamOf[Trip]("trips").Process(ctx, "billing", vehicles,
//		func(ctx context.Context, tx *client.Tx, t Trip, v *Vehicle) error {
//			v.Trips++
//			tx.Push(invoices, tx.Key(), Invoice{Number: v.Trips, Cents: t.Cents})
//			return nil
//		})
//
// fn may run several times for a record, and one run takes effect. So its own I/O happens at least once. It is
// called in order within a shard, and concurrently for different shards. An absent state is the zero value,
// and is not stored while it stays zero. Keep nothing in a state that its codec does not store.
//
// Instances with the same name share the shards. A cache holds one processor with one input, and Process
// refuses another with [ErrConflict]. So it does while the states of a deleted processor remain.
// The name follows the rule for logs, and has at most 47 bytes.
//
// If a record cannot be decoded, or fn returns an error or panics, the record's shard is blocked. The earlier
// records are committed, the cause is logged and shown by `margay processor info`, and the record is retried
// with a backoff. Other shards continue. See [RejectTo] for bad records.
//
// When ctx ends, Process finishes its commits for up to 5 s, releases its shards, and returns nil. It outlasts
// restarts and failovers. It returns an error only if it cannot start, if the cache or the processor is
// deleted, or if the client is closed. All logs must be on disk, with fsync always and ack quorum, which are
// the defaults; otherwise the error is [ErrBadRequest].
//
// The client needs the grants subscribe on the stream, read and write on the cache and on counters, and publish
// on other destinations. Brokers must have format version 10.
func (s *StreamOf[T]) Process[S any](ctx context.Context, name string, state *CacheOf[S],
	fn func(ctx context.Context, tx *Tx, record T, state *S) error, opts ...ProcessOption,
) error {
	p := &processor{memory: defaultStateMemory, positions: map[uint32]inputPosition{}}
	for _, o := range opts {
		o.applyProcess(&p.processOptions)
	}
	switch {
	case !wire.ValidName(name) || !wire.ValidName(control.ProcessorCursorPrefix+name):
		return code.New(code.BadRequest, "process %s: the name %.100q must match %s, and have at most %d bytes",
			s.name, name, wire.NameRule, wire.MaxName-len(control.ProcessorCursorPrefix))
	case fn == nil || state == nil:
		return code.New(code.BadRequest, "process %s: the handler or the state is nil", s.name)
	case state.c != s.c:
		return code.New(code.BadRequest, "process %s: the handle of %s belongs to another Client", s.name, state.name)
	case p.memory < 0:
		return code.New(code.BadRequest, "process %s: StateMemory of %d bytes is negative", s.name, p.memory)
	}
	p.newHandler = func(ctx context.Context, tx *Tx) process.Handler {
		return &processHandler[T, S]{ctx: ctx, tx: tx, input: s.coder, state: state.coder, fn: fn, rejects: p.rejects, source: p.definition.Input}
	}
	return p.run(ctx, state.cache, name, s.name)
}

// processor is one call of [StreamOf.Process]: a member, which runs an owner for each of its input shards.
type processor struct {
	processOptions
	processorState
	newHandler func(context.Context, *Tx) process.Handler
	member     string
	log        *slog.Logger
	// fail ends the processor with an error.
	fail context.CancelCauseFunc

	mu        sync.Mutex
	positions map[uint32]inputPosition // what the owners have reported since the last copy to the cursor
}

type inputPosition struct {
	log batch.LogID
	process.Position
}

func (p *processor) run(parent context.Context, state *Cache, name, input string) error {
	c := state.c
	ctx, fail := context.WithCancelCause(parent)
	defer fail(nil)
	defer context.AfterFunc(c.ctx, func() { fail(errClosed("the client")) })()
	p.fail, p.member = fail, fmt.Sprintf("%s/%08x", hostAndPID(), uint32(c.rng.Uint64()))
	p.log = c.cfg.logger.With("processor", name, "input", input, "state", state.name)
	for retry := c.backoff(); ctx.Err() == nil; {
		shards, err := p.start(ctx, state, name, input)
		switch {
		case err == nil:
			p.serve(ctx, shards)
		case ctx.Err() != nil:
		case err.Class == Fatal, err.Code == code.Closed, err.Code == code.TooMany:
			return err
		default:
			p.log.Warn("the processor cannot start yet, and retries", "error", err)
			wait.Sleep(ctx, retry.Next())
		}
	}
	if cause := context.Cause(ctx); !errors.Is(cause, context.Cause(parent)) {
		return cause
	}
	return nil
}

// start checks the logs, and binds the cache to the processor. It returns the number of input shards.
func (p *processor) start(ctx context.Context, state *Cache, name, input string) (int, *Error) {
	in, err := state.c.lookup(ctx, input)
	if err != nil {
		return 0, err
	}
	if err := p.open(ctx, state); err != nil {
		return 0, err
	}
	if in.Keep != wire.KeepAll {
		return 0, code.New(code.BadRequest, "process %s: it is not a stream, so it may delete records before they are processed", input)
	}
	for _, info := range []*wire.LogInfo{in, p.info} {
		if err := checkDurable(info); err != nil {
			return 0, err
		}
	}
	limited, cancel := context.WithTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	if err := p.c.requireKept(limited, p.info.Log); err != nil {
		return 0, code.From(err).InLog(state.name)
	}
	if p.definition.Deleting {
		return 0, p.errDeleting()
	}
	if p.definition.Name == "" {
		if pairs := len(in.Shards) * len(p.info.Shards); pairs > process.MaxPairs {
			return 0, code.New(code.BadRequest, "process %s: its %d shards and the %d of %s make %d pairs, which exceeds the limit of %d: use a cache with fewer shards",
				input, len(in.Shards), len(p.info.Shards), state.name, pairs, process.MaxPairs)
		}
		if err := p.checkNoOldStates(limited); err != nil {
			return 0, err
		}
		first, err := p.definitionFromEarliest(limited, name, in)
		if err == nil {
			err = p.define(limited, first)
		}
		if err != nil {
			return 0, err
		}
	}
	if d := p.definition; d.Name != name || d.Input != in.Name {
		return 0, code.New(code.Conflict, "process %s as %q: cache %s belongs to the processor %q of %s: use another cache, or run `margay processor delete %s`",
			input, name, state.name, d.Name, d.Input, state.name)
	}
	return len(in.Shards), nil
}

// checkNoOldStates refuses a cache that holds the states of a deleted processor. They may include any record
// of the input, and no position says which.
func (s *processorState) checkNoOldStates(ctx context.Context) *Error {
	if s.definition.Deletions == 0 {
		return nil
	}
	if states, err := s.cache.Count(ctx); err != nil || states == 0 {
		return code.From(err)
	}
	_, now, err := s.readDefinition(ctx)
	if err != nil {
		return err
	}
	if now.Version != s.defined.Version { // the states belong to an instance that was faster
		return s.errChanged()
	}
	return code.New(code.Conflict, "cache %s holds the states of a deleted processor, in which a new one would count records twice: "+
		"delete its keys, or use another cache", s.cache.name)
}

// checkDurable refuses a log that can lose an acknowledged record without an operator's decision.
func checkDurable(info *wire.LogInfo) *Error {
	var reason string
	switch {
	case info.Storage != wire.StorageDisk:
		reason = "it is in memory"
	case info.Fsync != wire.FsyncAlways:
		reason = "its fsync is not always"
	case info.Ack != wire.AckQuorum:
		reason = "its ack is not quorum"
	default:
		return nil
	}
	return code.New(code.BadRequest, "a processor cannot use %s: %s, so it can lose records; use a log with the default settings", info.Name, reason)
}

// serve takes part in the assignment of shards until ctx ends. No rule of exactness depends on it.
func (p *processor) serve(ctx context.Context, shards int) {
	var all sync.WaitGroup
	all.Go(func() { p.copyPositions(ctx) })
	owned := map[uint32]*ownedShard{}
	key, joined := p.keys().Members()+p.member, []byte(time.Now().UTC().Format(time.RFC3339))
	var renewed time.Time
	for ok := true; ok; ok = wait.Sleep(ctx, memberPoll) {
		limited, cancel := context.WithTimeout(ctx, memberLease/2)
		if time.Since(renewed) >= memberLease/4 {
			renewed = time.Now()
			_, _ = p.cache.Put(limited, key, joined, TTL(memberLease), IfCacheID(p.info.Log)) // the owners report failures
			if in, err := p.c.lookup(limited, p.definition.Input); err == nil {
				shards = len(in.Shards)
			}
		}
		members, err := p.members(limited)
		cancel()
		if err == nil || len(owned) == 0 { // an owner finds out if the cache is gone
			p.reassign(ctx, &all, owned, process.Assign(members, p.member, shards), shards)
		}
	}
	all.Wait()
	last, cancel := context.WithTimeout(p.c.ctx, time.Second)
	defer cancel()
	all.Go(func() { _ = p.writeCursor(last, p.takePositions()) }) // the next owner writes it again
	_, _ = p.cache.Delete(last, key, IfCacheID(p.info.Log))       // the lease ends anyway
	all.Wait()
}

// ownedShard is the goroutine that processes an input shard. Its context ends if the goroutine does.
type ownedShard struct {
	done <-chan struct{}
	stop context.CancelFunc
}

// reassign starts and stops owners, so that those of the assigned shards run.
func (p *processor) reassign(ctx context.Context, all *sync.WaitGroup, owned map[uint32]*ownedShard, assigned []uint32, shards int) {
	for shard, o := range owned {
		select {
		case <-o.done: // a handler has called runtime.Goexit
		default:
			if slices.Contains(assigned, shard) {
				continue
			}
		}
		o.stop()
		delete(owned, shard)
	}
	for _, shard := range assigned {
		if owned[shard] == nil {
			p.startOwner(ctx, all, owned, shard, p.memory/shards)
		}
	}
}

func (p *processor) startOwner(ctx context.Context, all *sync.WaitGroup, owned map[uint32]*ownedShard, shard uint32, memory int) {
	ctx, stop := context.WithCancel(ctx)
	owned[shard] = &ownedShard{ctx.Done(), stop}
	all.Go(func() {
		defer stop()
		own := func(ctx context.Context, _ LockFence) error {
			p.own(ctx, shard, memory)
			return nil
		}
		for ok := true; ok; ok = wait.Sleep(ctx, lockPoll) {
			err := p.cache.WithLock(ctx, p.keys().Lock(shard), own, NoWait(), LockTTL(memberLease), LockHolder(p.member))
			if e := code.From(err); e != nil && e.Code != code.Conflict && isRefusal(e) {
				p.own(ctx, shard, memory) // a full cache has no space for a lock, which only saves work
			}
		}
	})
}

// members returns the ids of the running instances, in order.
func (s *processorState) members(ctx context.Context) (ids []string, _ error) {
	prefix := s.keys().Members()
	for e, err := range s.cache.List(ctx, Prefix(prefix), KeysOnly()) {
		if err != nil {
			return nil, err
		}
		ids = append(ids, strings.TrimPrefix(e.Key, prefix))
	}
	return ids, nil
}

func (p *processor) reportPosition(shard uint32, at inputPosition) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.positions[shard] = at
}

func (p *processor) takePositions() map[uint32]inputPosition {
	p.mu.Lock()
	defer p.mu.Unlock()
	taken := p.positions
	p.positions = map[uint32]inputPosition{}
	return taken
}

// copyPositions writes the owners' positions to the input's cursor, which only shows the lag.
func (p *processor) copyPositions(ctx context.Context) {
	var written map[uint32]inputPosition
	var at time.Time
	for wait.Sleep(ctx, time.Second) {
		positions := p.takePositions()
		if maps.Equal(positions, written) && time.Since(at) < idleCursorInterval {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, idleCursorInterval)
		err := p.writeCursor(limited, positions)
		cancel()
		if err != nil {
			p.log.Debug("the processor's cursor was not updated", "error", err)
			continue
		}
		written, at = positions, time.Now()
	}
}

func (s *processorState) writeCursor(ctx context.Context, positions map[uint32]inputPosition) error {
	var token position
	for _, shard := range slices.Sorted(maps.Keys(positions)) {
		if at := positions[shard]; len(token.shards) == 0 || at.log == token.log { // the input may just have been recreated
			token.log, token.shards = at.log, append(token.shards, shardPosition{shard, at.Offset, at.Generation})
		}
	}
	if len(token.shards) == 0 {
		return nil
	}
	// The smallest buffer limits what the brokers send to the commit's brief subscription.
	return s.c.CommitCursor(ctx, s.definition.Input, s.cursor(), token.String(), ReceiveBuffer(1))
}
