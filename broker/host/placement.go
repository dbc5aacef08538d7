// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"log/slog"
	"sync/atomic"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// placementState is a shard's part in detecting scattered keys; see [shard.Placement].
type placementState struct {
	shard  uint32
	name   string // of the log
	logger *slog.Logger
	// scattered ends when the view shows that the keys are scattered. An undo replaces it.
	scattered atomic.Pointer[ending]
	// undeclared is the result of the last declaration after a review; see [Shard.Undeclared].
	undeclared atomic.Pointer[[]uint32]

	search logScan
	strays shard.StraySearch // belongs to the search's turn
	warned bool              // likewise
	clean  atomic.Bool       // a complete search has found no misplaced key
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

func newPlacementState(shardID uint32, name string, logger *slog.Logger) *placementState {
	p := &placementState{shard: shardID, name: name, logger: logger, search: newLogScan()}
	p.scattered.Store(newEnding())
	return p
}

// observe follows the committed placement. It must precede the view that shows an undo, or a watch
// that the view admits would end at once.
func (p *placementState) observe(committed shard.Placement) {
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

func (p *placementState) warnScattered() {
	if p.shard != 0 { // one line for the log is enough
		return
	}
	p.logger.Warn("a Kafka producer has scattered the log's keys over its shards, or an operator has said so: reads by key ask every shard; "+
		"conditions, counters, touches and watches are refused; key order holds only within a shard",
		"log", p.name, "remedy", shard.ScatterRemedy, "details", "margay key-placement show "+p.name)
}

// warnUnexplained asks the operator about misplaced keys, once while the shard is open.
func (p *placementState) warnUnexplained() {
	if p.warned {
		return
	}
	p.warned = true
	set := "`margay key-placement set " + p.name
	p.logger.Warn("some keys are stored outside their home shard, and the log does not say by which protocol; "+
		"requests by key still use only the home shard, which is wrong if a Kafka producer wrote them",
		"log", p.name, "shard", p.shard, "records", p.strays.Found.Unknown,
		"remedy", "run "+set+" scattered` if a Kafka producer wrote them, or "+set+" home` if they have native shard keys")
}

// Placement returns the shard's committed placement.
func (s *Shard) Placement() shard.Placement { return s.view.Load().Placement }

// OnScattered calls f on another goroutine once the shard is scattered, unless stop is called first.
func (s *Shard) OnScattered(f func()) (stop func() bool) {
	return context.AfterFunc(s.placement.scattered.Load(), f)
}

// RaisePlacement returns once the shard has committed at least the given placement.
func (s *Shard) RaisePlacement(ctx context.Context, level shard.Placement) error {
	if s.Placement() >= level {
		return nil
	}
	_, err := s.Do(ctx, func(to any) shard.Event { return shard.RaisePlacement{Level: level, To: to} })
	return err
}

// RaisePlacementLater is like [Shard.RaisePlacement], but neither waits nor reports a failure.
func (s *Shard) RaisePlacementLater(level shard.Placement) {
	_ = s.Post(shard.RaisePlacement{Level: level, To: discard{}}, discard{})
}

// ChangePlacement returns once the shard has committed a step.
func (s *Shard) ChangePlacement(ctx context.Context, step shard.PlacementStep) error {
	if step == shard.PlaceDeclare && s.view.Load().StoredPlacement.Declared {
		return nil
	}
	_, err := s.Do(ctx, func(to any) shard.Event { return shard.ChangePlacement{Step: step, To: to} })
	return err
}

// NoteSurvey stores the result of a survey of the log, without waiting. A shard with unexplained keys
// stays unknown, so that it asks the operator again after a restart.
func (s *Shard) NoteSurvey(found shard.Placement) {
	step := shard.PlaceFoundHome
	switch {
	case found.Scattered():
		step = shard.PlaceFoundScattered
	case found == shard.PlacementUnknown, !s.placement.clean.Load():
		return
	}
	_ = s.Post(shard.ChangePlacement{Step: step, To: discard{}}, discard{}) // the next request repeats it
}

// Reviewed reports whether the shard has committed [shard.PlaceReview].
func (s *Shard) Reviewed() bool { return s.view.Load().StoredPlacement.Reviewed }

// Undeclared returns the shards that missed the last declaration that this one has made since its
// review. made is false if it has made none since it opened.
func (s *Shard) Undeclared() (shards []uint32, made bool) {
	if last := s.placement.undeclared.Load(); last != nil {
		return *last, true
	}
	return nil, false
}

// SetUndeclared sets the result of [Shard.Undeclared].
func (s *Shard) SetUndeclared(shards []uint32) { s.placement.undeclared.Store(&shards) }

// Strays counts the records that are in this shard although home selects another. It reads the whole
// log once, and later only new batches; meanwhile the error is [code.Opening]. A shard that began at
// format version 4 reports none, because its placement already tells whether any are a Kafka producer's.
func (s *Shard) Strays(ctx context.Context, home func(key []byte) uint32) (shard.Strays, *code.Error) {
	p := s.placement
	if err := p.search.acquire(ctx); err != nil {
		return shard.Strays{}, err
	}
	defer p.search.release()
	v := s.View()
	if !v.StoredPlacement.Tracked {
		misplaced := func(key []byte) bool { return home(key) != s.Ref.Shard }
		if err := p.search.advance(&s.log, &v, func(b batch.Batch) error { return p.strays.Add(b, misplaced) }); err != nil {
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

// HoldsKafkaStrays reports whether [Shard.Strays] finds records that are known to be a Kafka producer's.
func (s *Shard) HoldsKafkaStrays(ctx context.Context, home func(key []byte) uint32) (bool, *code.Error) {
	found, err := s.Strays(ctx, home)
	return found.Kafka > 0, err
}
