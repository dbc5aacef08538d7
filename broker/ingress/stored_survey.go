// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"maps"
	"sync"
	"time"
	"weak"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// Release 0.7 stored misplaced keys without a Scatter. A survey looks for them: before a shard with
// an unknown placement serves its first request by key, every shard of the log reads its records. Only
// stored facts make the log scattered. A shard with misplaced keys of unknown origin keeps serving, and
// asks the operator. The others commit the result, so they are read only once.

const (
	retrySurvey = 10 * time.Millisecond // retry delay for a request that waits for a survey
	// surveyAgain is the pause after a survey that could not reach every shard.
	surveyAgain = 10 * time.Second
)

// surveys holds the latest survey of each log. The zero value is ready.
type surveys struct {
	mu    sync.Mutex
	byLog map[batch.LogID]*survey
}

type survey struct {
	routes  weak.Pointer[router.Log] // the log's routes when the survey began; weak, because they hold its shards
	running bool
	repeat  bool // an incomplete survey had the same routes, so requests do not wait for this one
	ended   time.Time
	found   shard.Placement // unknown if it was incomplete
}

// surveyed returns what the survey of a shard's log has found, and starts one if that is due.
func (c *conn) surveyed(ctx context.Context, s *host.Shard) (found shard.Placement, pending bool) {
	m := c.srv.cfg.Table.Load()
	rl, exists := m.ByID(router.LogID(s.Ref.Log))
	if !exists || !canScatter(infoOf(rl)) {
		return shard.PlacementUnknown, false
	}
	last, start := c.srv.surveys.current(m, rl)
	if start != nil {
		c.lanes.Go(func() {
			found := c.srv.survey(ctx, rl)
			c.srv.surveys.finish(start, found, ctx.Err() != nil)
		})
	}
	// A shard that has never been written has no files, and a read must not create them.
	if s.View().Length > 0 {
		s.PlacementTracker().NoteSurvey(last.found)
	}
	return last.found, last.running && !last.repeat
}

// current returns the state of a log's survey. If start is not nil, the caller must run it.
func (all *surveys) current(m *router.Map, rl *router.Log) (state survey, start *survey) {
	all.mu.Lock()
	defer all.mu.Unlock()
	last := all.byLog[batch.LogID(rl.ID)]
	sameRoutes := last != nil && last.routes.Value() == rl
	switch {
	case all.byLog == nil:
		all.byLog = map[batch.LogID]*survey{}
	case last == nil:
		maps.DeleteFunc(all.byLog, func(id batch.LogID, _ *survey) bool {
			_, exists := m.ByID(router.LogID(id))
			return !exists
		})
	case last.running, last.found != shard.PlacementUnknown, sameRoutes && time.Since(last.ended) < surveyAgain:
		return *last, nil
	}
	start = &survey{routes: weak.Make(rl), running: true, repeat: sameRoutes}
	all.byLog[batch.LogID(rl.ID)] = start
	return *start, start
}

// finish records a survey's result. If its client has left, the next request starts another.
func (all *surveys) finish(s *survey, found shard.Placement, abandoned bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	s.running, s.ended, s.found = false, time.Now(), found
	if abandoned {
		s.routes = weak.Pointer[router.Log]{}
	}
}

// survey searches all shards of a log. A shard that is down does not delay it, because the others
// must stay readable. The result is then unknown, unless one of those is scattered.
func (s *Server) survey(ctx context.Context, rl *router.Log) shard.Placement {
	request := func(shards []uint32) wire.Frame { return &wire.Survey{Log: batch.LogID(rl.ID), Shards: shards} }
	for ctx.Err() == nil {
		switch result := s.atLeaders(ctx, rl, searchOf(infoOf(rl)), request); {
		case result.Scattered:
			return shard.PlacementScattered
		case result.complete():
			return shard.PlacementHome
		case !result.reading:
			return shard.PlacementUnknown
		}
		wait.Sleep(ctx, retrySurvey)
	}
	return shard.PlacementUnknown
}

// searchOf returns the work of a survey in one shard of a log.
func searchOf(info *control.Log) shardWork {
	return func(ctx context.Context, s *host.Shard) (bool, error) {
		if placement := s.Placement(); placement != shard.PlacementUnknown || !canScatter(info) {
			return placement.Scattered(), nil
		}
		strays, err := s.HoldsKafkaStrays(ctx, homeIn(info))
		if err != nil {
			return false, err
		}
		if strays {
			s.PlacementTracker().NoteSurvey(shard.PlacementScattered)
		}
		return strays, nil
	}
}

// surveyShards serves a Survey from another broker, or from a client with any grant on the log.
func (l *lane) surveyShards(ctx context.Context, f *wire.Survey) (wire.Frame, error) {
	rl, found := l.conn.srv.cfg.Table.Load().ByID(router.LogID(f.Log))
	if err := l.mayLookup(rl, found); err != nil && (!found || !l.conn.fromBroker()) {
		return nil, err
	}
	result := l.conn.srv.inShards(ctx, f.Log, f.Shards, searchOf(infoOf(rl)))
	if result.reading && !result.Scattered {
		return nil, code.New(code.Opening, "%w", host.ErrScanning).Retry(retrySurvey)
	}
	return &result.Placement, nil
}
