// SPDX-License-Identifier: Apache-2.0

package shardjobs

import (
	"context"
	"log/slog"
	"sync/atomic"

	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// PlacementTracker follows and changes one shard's placement. It is safe for concurrent use.
type PlacementTracker struct {
	log    *shardlog.Log
	view   *atomic.Pointer[shard.View]
	inbox  shardloop.Inbox
	name   string // the log's full name
	logger *slog.Logger
	// scattered ends when the view shows that the keys are scattered. An undo replaces it.
	scattered atomic.Pointer[ending]
	// undeclared is the result of the last declaration after a review; see [PlacementTracker.Undeclared].
	undeclared atomic.Pointer[[]uint32]
	clean      atomic.Bool // a complete search has found no misplaced key

	search shardlog.Scan     // its lock guards the fields below
	strays shard.StraySearch // misplaced keys found so far
	warned bool              // the operator was warned of misplaced keys of unknown origin
}

// ending is a context with the function that ends it.
type ending struct {
	context.Context //nolint:containedctx // only a signal
	end             context.CancelFunc
}

func newEnding() *ending {
	ctx, end := context.WithCancel(context.Background())
	return &ending{ctx, end}
}

// NewPlacementTracker returns the tracker of a shard of the log with the given full name.
func NewPlacementTracker(name string, log *shardlog.Log, view *atomic.Pointer[shard.View], inbox shardloop.Inbox, logger *slog.Logger) *PlacementTracker {
	p := &PlacementTracker{log: log, view: view, inbox: inbox, name: name, logger: logger, search: shardlog.NewScan()}
	p.scattered.Store(newEnding())
	return p
}

// Observe follows the committed placement. It must precede the view that shows an undo, or a watch
// that the view admits would end at once.
func (p *PlacementTracker) Observe(committed shard.Placement) {
	current := p.scattered.Load()
	was := current.Err() != nil
	switch {
	case committed.Scattered() == was:
	case was:
		p.scattered.Store(newEnding())
	default:
		current.end()
		p.warnScattered()
	}
}

func (p *PlacementTracker) warnScattered() {
	if p.log.Shard != 0 { // one line for the log is enough
		return
	}
	p.logger.Warn("a Kafka producer has scattered the log's keys over its shards, or an operator has said so: reads by key ask every shard; "+
		"conditions, counters, touches and watches are refused; key order holds only within a shard",
		"log", p.name, "remedy", shard.ScatterRemedy, "details", "margay key-placement show "+p.name)
}

// warnUnexplained asks the operator about misplaced keys, once while the shard is open.
func (p *PlacementTracker) warnUnexplained() {
	if p.warned {
		return
	}
	p.warned = true
	set := "`margay key-placement set " + p.name
	p.logger.Warn("some keys are stored outside their home shard, and the log does not say by which protocol; "+
		"conditions, counters, watches and a cache's gets still use only the home shard, which is wrong if a Kafka producer wrote them",
		"log", p.name, "shard", p.log.Shard, "records", p.strays.Found.Unknown,
		"remedy", "run "+set+" scattered` if a Kafka producer wrote them, or "+set+" home` if they have native shard keys")
}

// OnScattered calls f on another goroutine once the shard is scattered, unless stop is called first.
func (p *PlacementTracker) OnScattered(f func()) (stop func() bool) {
	return context.AfterFunc(p.scattered.Load(), f)
}

// Raise returns once the shard has committed at least the given placement.
func (p *PlacementTracker) Raise(ctx context.Context, level shard.Placement) error {
	if p.view.Load().Placement >= level {
		return nil
	}
	_, err := shardloop.Do(ctx, p.inbox, func(to any) shard.Event { return shard.RaisePlacement{Level: level, To: to} })
	return err
}

// RaiseLater is like [PlacementTracker.Raise], but neither waits nor reports a failure.
func (p *PlacementTracker) RaiseLater(level shard.Placement) {
	_ = p.inbox.Post(shard.RaisePlacement{Level: level, To: shardloop.Discard{}}, shardloop.Discard{})
}

// Change returns once the shard has committed a step.
func (p *PlacementTracker) Change(ctx context.Context, step shard.PlacementStep) error {
	if step == shard.PlaceDeclare && p.view.Load().StoredPlacement.Declared {
		return nil
	}
	_, err := shardloop.Do(ctx, p.inbox, func(to any) shard.Event { return shard.ChangePlacement{Step: step, To: to} })
	return err
}

// NoteSurvey stores the result of a survey of the log, without waiting. A shard with unexplained keys
// stays unknown, so that it asks the operator again after a restart.
func (p *PlacementTracker) NoteSurvey(found shard.Placement) {
	step := shard.PlaceFoundHome
	switch {
	case found.Scattered():
		step = shard.PlaceFoundScattered
	case found == shard.PlacementUnknown, !p.clean.Load():
		return
	}
	_ = p.inbox.Post(shard.ChangePlacement{Step: step, To: shardloop.Discard{}}, shardloop.Discard{}) // the next request repeats it
}

// Reviewed reports whether the shard has committed [shard.PlaceReview].
func (p *PlacementTracker) Reviewed() bool { return p.view.Load().StoredPlacement.Reviewed }

// Undeclared returns the shards that missed the last declaration that this one has made since its
// review. made is false if it has made none since it opened.
func (p *PlacementTracker) Undeclared() (shards []uint32, made bool) {
	if last := p.undeclared.Load(); last != nil {
		return *last, true
	}
	return nil, false
}

// SetUndeclared sets the result of [PlacementTracker.Undeclared].
func (p *PlacementTracker) SetUndeclared(shards []uint32) { p.undeclared.Store(&shards) }

// Strays counts the records that are in this shard although home selects another. It reads the whole
// log once, and later only new batches; meanwhile the error is [code.Opening]. A shard whose placement is
// tracked reports none, because that already tells whether any are a Kafka producer's.
func (p *PlacementTracker) Strays(ctx context.Context, home func(key []byte) uint32) (shard.Strays, *code.Error) {
	if err := p.search.Acquire(ctx); err != nil {
		return shard.Strays{}, err
	}
	defer p.search.Release()
	v := *p.view.Load()
	if !v.StoredPlacement.Tracked {
		misplaced := func(key []byte) bool { return home(key) != p.log.Shard }
		if err := p.search.Advance(p.log, &v, func(b batch.Batch) error { return p.strays.Add(b, misplaced) }); err != nil {
			return shard.Strays{}, err
		}
	}
	found := p.strays.Found
	p.clean.Store(found == shard.Strays{})
	if found.Kafka == 0 && found.Unknown > 0 && v.Placement == shard.PlacementUnknown {
		p.warnUnexplained()
	}
	return found, nil
}
