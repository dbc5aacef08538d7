// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"margay.dev/client/internal/process"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// processGrace is how long an owner may finish its commits after its context has ended.
	processGrace = 5 * time.Second
	// blockedRetryCap is the longest pause of a blocked shard, and so the longest delay of a resume.
	blockedRetryCap = 3 * time.Second
	// destinationMaxAge is how long a lookup places the effects of a backlog; see [ownerRun.deliver].
	destinationMaxAge = time.Second
	// inputChunk is the number of records that the reader passes to the owner at once.
	inputChunk = 512
)

// own processes an input shard until ctx ends, with one [process.Owner] after another.
func (p *processor) own(ctx context.Context, shard uint32, memory int) {
	log := p.log.With("shard", shard)
	retry := p.c.backoff()
	retry.Cap = blockedRetryCap
	var last *process.Owner
	var logged process.Block
	for ok := true; ok; ok = wait.Sleep(ctx, retry.Next()) {
		cfg, err := p.currentConfig(ctx, shard)
		end := &process.End{Kind: process.Restart, Err: err}
		if err == nil {
			cfg.Memory = memory
			run := &ownerRun{p: p, cfg: cfg, log: log}
			end = run.run(ctx, last)
			last = run.owner
			if run.advanced {
				retry.Reset()
			}
		}
		switch {
		case ctx.Err() != nil:
		case end.Kind == process.Fatal:
			p.fail(code.New(code.Unsupported, "process %s: %w", p.definition.Input, end.Err))
		case end.Kind == process.Blocked && !logged.Covers(end.Block):
			logged = end.Block
			logBlock(log, end)
		case end.Kind == process.Restart && end.Err != nil && !errors.Is(end.Err, ErrConflict):
			log.Warn("the processor's shard restarts from its checkpoints", "error", end.Err)
		}
	}
}

func logBlock(log *slog.Logger, end *process.End) {
	args := []any{"offset", end.Block.Offset, "cause", end.Block.Cause, "reason", end.Block.Reason}
	if end.Err != nil && !errors.Is(end.Err, ErrBadValue) { // its text may quote the value
		args = append(args, "error", end.Err)
	}
	log.Error("the processor's shard is blocked", args...)
}

// currentDefinition ends the processor if its deletion has begun, because an owner would otherwise create its
// checkpoints again, and repeat every record.
func (p *processor) currentDefinition(ctx context.Context) (process.Definition, *Error) {
	d, _, err := p.readDefinition(ctx)
	switch {
	case p.c.isGone(ctx, p.cache.name, p.info.Log, err):
		err = code.New(code.Deleted, "process %s: cache %s was deleted", p.definition.Input, p.cache.name)
		p.fail(err)
	case err == nil && (d.Deleting || d.Name != p.definition.Name || d.Deletions != p.definition.Deletions):
		err = code.New(code.Deleted, "process %s: the processor %q was deleted", p.definition.Input, p.definition.Name)
		p.fail(err)
	}
	return d, err
}

// currentConfig reads what may have changed since the last owner.
func (p *processor) currentConfig(ctx context.Context, shard uint32) (process.Config, error) {
	d, err := p.currentDefinition(ctx)
	if err != nil {
		return process.Config{}, err
	}
	in, err := p.c.lookup(ctx, d.Input)
	switch {
	case err == nil:
		return p.config(d, in.Log, shard), nil
	case isRefusal(err):
		return p.config(d, batch.LogID{}, shard), nil // the owner still applies its pending effects
	}
	return process.Config{}, err
}

// ownerRun is the shell of one owner. Only the goroutine in [ownerRun.run] calls the owner and the handler.
type ownerRun struct {
	p     *processor
	cfg   process.Config
	log   *slog.Logger
	owner *process.Owner

	events   chan func()
	input    chan func() // holds deliveries in the log's order; read only while the owner wants records
	slots    chan struct{}
	requests sync.WaitGroup

	destinations map[string]destination
	lookedUpTo   uint64 // the input's records below this offset are older than every entry of destinations
	advanced     bool   // the owner has finished a round
}

type destination struct {
	info   *wire.LogInfo
	expiry time.Time
}

// run drives the successor of last, which may be nil, until it ends.
func (r *ownerRun) run(ctx context.Context, last *process.Owner) *process.End {
	// Requests outlast ctx, so that a stopping instance leaves no effects for its successor.
	io, cancel := context.WithCancel(r.p.c.ctx)
	defer r.requests.Wait()
	defer cancel()
	r.events, r.input, r.slots = make(chan func(), waveSize), make(chan func(), 2), make(chan struct{}, waveSize)
	r.destinations = map[string]destination{}
	handler := r.p.newHandler(ctx, &Tx{
		c: r.p.c, limits: r.cfg.Limits,
		lookup: func(name string) (*wire.LogInfo, *process.Failure) { return r.lookup(ctx, name) },
	})
	if last == nil {
		r.owner = process.NewOwner(r.cfg, handler)
	} else {
		r.owner = last.Successor(r.cfg, handler)
	}
	o := r.owner
	r.requests.Go(func() {
		for wait.SleepOrWake(io, time.Second, ctx.Done()) && ctx.Err() == nil {
			post(io, r.events, o.Tick)
		}
		post(io, r.events, o.Close)
		wait.Sleep(io, processGrace)
		cancel()
	})
	var first *process.Position
	for io.Err() == nil {
		for busy := true; busy; {
			busy = len(r.events) == 0 && ctx.Err() == nil && o.Step()
		}
		if ctx.Err() != nil {
			o.Close() // before any commit or block, because the handler may have failed for that reason
		}
		r.takeReady()
		for _, a := range o.Actions() {
			r.start(io, a)
		}
		if at, ok := o.Position(); ok {
			if first == nil {
				first = new(at)
			}
			r.advanced = at != *first
			r.p.reportPosition(r.cfg.Shard, inputPosition{r.cfg.Input, at})
		}
		if end := o.Ended(); end != nil {
			return end
		}
		if !o.Runnable() {
			select {
			case f := <-r.events:
				f()
			case f := <-r.wantedInput():
				f()
			case <-io.Done():
			}
		}
	}
	return &process.End{Kind: process.Closed}
}

// takeReady reports the events and records that have arrived, so that a round does not end before them.
func (r *ownerRun) takeReady() {
	for {
		select {
		case f := <-r.events:
			f()
		case f := <-r.wantedInput():
			f()
		default:
			return
		}
	}
}

func (r *ownerRun) wantedInput() chan func() {
	if r.owner.Wants() {
		return r.input
	}
	return nil
}

func post(ctx context.Context, to chan func(), f func()) {
	select {
	case to <- f:
	case <-ctx.Done():
	}
}

func (r *ownerRun) start(ctx context.Context, action process.Action) {
	done := func(result process.Result) { post(ctx, r.events, func() { r.owner.Done(action, result) }) }
	r.requests.Go(func() {
		if a, ok := action.(*process.Subscribe); ok {
			// A deletion may have removed the checkpoints after the configuration was read. A later one fences them.
			if _, err := r.p.currentDefinition(ctx); err != nil {
				done(process.Result{Outcome: process.Unknown, Err: err})
				return
			}
			done(resultOf(r.readInput(ctx, a.From, func() { done(process.Result{}) })))
			return
		}
		r.slots <- struct{}{} // every holder returns soon after ctx has ended
		result := r.p.perform(ctx, r.log, action)
		// The checkpoints may be a later processor's, whose effects this one's producers would store again.
		if a, ok := action.(*process.Read); ok && result.Outcome == process.OK && process.IsReserved([]byte(a.Keys[0])) {
			if _, err := r.p.currentDefinition(ctx); err != nil {
				result = process.Result{Outcome: process.Unknown, Err: err}
			}
		}
		<-r.slots
		done(result)
	})
}

// readInput delivers the input until ctx ends or the subscription fails.
func (r *ownerRun) readInput(ctx context.Context, from process.Position, subscribed func()) *Error {
	start := position{log: r.cfg.Input, shards: []shardPosition{{r.cfg.Shard, from.Offset, from.Generation}}}
	sub, failure := r.p.c.Subscribe(ctx, r.cfg.Definition.Input, FromPosition(start.String()), SkipLost(), givenShardsOnly())
	if err := code.From(failure); err != nil {
		if end, known := err.Details.Get(code.DetailLatest); known && err.Code == code.OutOfRange && end < from.Offset {
			post(ctx, r.input, func() { r.owner.Cut(end) })
			return nil
		}
		return err
	}
	defer sub.Close()
	subscribed()
	for unused := new(holding); ; {
		var first Record
		limited, cancel := context.WithTimeout(ctx, time.Second)
		ok, err := sub.read(limited, &first, unused)
		quiet := limited.Err() != nil && ctx.Err() == nil
		cancel()
		switch {
		case ok:
			recs := sub.appendArrived(append(make([]Record, 0, min(1+sub.Lag(), inputChunk)), first), inputChunk, unused)
			end := recs[len(recs)-1].Offset + 1 + sub.Lag()
			post(ctx, r.input, func() { r.deliver(recs, end) })
		case !quiet:
			return err
		default: // a subscription reports a gap with the next record, which may never come
			if gap, ok := sub.PendingGaps()[r.cfg.Shard]; ok {
				post(ctx, r.input, func() { r.deliverGap(&gap) })
			}
		}
	}
}

// deliver passes records to the owner. The input had reached end when they were read.
//
// Effects for a deleted log are dropped. So a lookup must be later than the record that it serves, or a record
// that follows the recreation of its destination would lose its effect.
func (r *ownerRun) deliver(recs []Record, end uint64) {
	if recs[len(recs)-1].Offset >= r.lookedUpTo {
		clear(r.destinations)
		r.lookedUpTo = end
	}
	for i := range recs {
		rec := &recs[i]
		if rec.Gap != nil {
			r.deliverGap(rec.Gap)
		}
		r.owner.Deliver(process.Record{Offset: rec.Offset, Generation: rec.Generation, Key: rec.Key, Value: rec.Value, Source: rec})
	}
}

func (r *ownerRun) deliverGap(gap *Gap) {
	if gap.Reason == GapCut {
		r.owner.Cut(gap.From)
	} else {
		r.owner.Gap(gap.From, gap.To)
	}
}

// lookup resolves the name of a destination for the handler.
func (r *ownerRun) lookup(ctx context.Context, name string) (*wire.LogInfo, *process.Failure) {
	known, ok := r.destinations[name]
	if ok && time.Until(known.expiry) > 0 {
		return known.info, nil
	}
	info, err := r.p.c.lookup(ctx, name)
	if err == nil {
		if err = checkDurable(info); err != nil {
			r.p.fail(err)
		}
	}
	if err != nil {
		return nil, &process.Failure{Cause: process.CauseDestination, Reason: "its destination " + name + " cannot be used: " + err.Code.Error(), Err: err}
	}
	r.destinations[name] = destination{info, time.Now().Add(destinationMaxAge)}
	return info, nil
}
