// SPDX-License-Identifier: Apache-2.0

// Package tierrecover makes a store describe its streams, and brings them back from it.
//
// A [Describer] writes what a shard's objects lack. A recovery takes these steps:
//
//  1. The control plane gives a job to the shard's leader, or to any broker if it has none.
//  2. The broker's [Service] finds the histories among the objects, and [choose] selects one. The service
//     replays its newest object, and keeps the resulting checkpoint in memory as a [Seed].
//  3. A move removes any followers. The catalog then promotes that broker, at the seed's generation.
//  4. The broker sees that generation, closes the shard, and installs the seed.
//
// Invariants:
//
//   - Nothing changes before step 3, except that joined parts are stored. No step deletes an object or a file.
//   - A broker that stops after step 3 has only had a forced promotion. Another attempt recovers the shard.
package tierrecover

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"margay.dev/broker/shard"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage/tier"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	callTimeout = time.Minute
	listTimeout = 10 * time.Minute // for all pages of a listing
	parallel    = 4                // shards of one job; descriptions that are being written
	maxJobs     = 64
	// jobLife is how long a job runs, and keeps its seeds, after the last request of its attempt.
	jobLife = 10 * time.Minute
)

// Config configures a [Service]. All fields are required.
type Config struct {
	Store tier.Store
	Owner func() (owner tier.Owner, known bool)
	Now   func() time.Time
	// SharedIDs reports whether the broker has [control.FormatSharedIDs]. A rise replaces each [Describer.Settings].
	SharedIDs func() bool
	// NewCore returns an empty core for a log's settings.
	NewCore func(*control.Log) *shard.Core
	// Copy describes the broker's copy of a shard that it leads. While that is opening, ok is false.
	Copy func(control.ShardRef) (c Copy, ok bool)
}

// Copy is the state of a leader's files. If both fields are zero, they are gone.
type Copy struct {
	View    *shard.View // nil unless the shard is open
	Damaged bool
}

// Service carries out a broker's store jobs. It is safe for concurrent use.
type Service struct {
	cfg        Config
	describing *semaphore.Weighted
	running    sync.WaitGroup

	mu     sync.Mutex
	jobs   []*job // oldest first
	closed bool
}

// job is a [brokerapi.StoreJob] in progress or ended. [Service.mu] guards its fields.
type job struct {
	id, attempt string
	cancel      context.CancelFunc
	asked       time.Time
	result      *brokerapi.StoreResult // nil while it runs
	seeds       map[control.ShardRef]*Seed
}

// New returns a service. The caller must call [Service.Run].
func New(cfg Config) *Service {
	return &Service{cfg: cfg, describing: semaphore.NewWeighted(parallel)}
}

// Run forgets abandoned jobs until ctx ends. It then ends all others.
func (s *Service) Run(ctx context.Context) {
	for open := true; open; {
		open = wait.Sleep(ctx, jobLife)
		s.mu.Lock()
		s.closed = !open
		var kept []*job
		for _, j := range s.jobs {
			if open && time.Since(j.asked) < jobLife {
				kept = append(kept, j)
			} else {
				j.cancel()
			}
		}
		s.jobs = kept
		s.mu.Unlock()
	}
	s.running.Wait()
}

// Do implements [brokerapi.StoreJobs].
func (s *Service) Do(order brokerapi.StoreJob, ended func()) (result brokerapi.StoreResult, done bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.jobs, func(j *job) bool { return j.id == order.ID }); i >= 0 {
		j := s.jobs[i]
		j.asked = time.Now()
		if j.result == nil {
			return result, false
		}
		return *j.result, true
	}
	if s.closed {
		return result, false
	}
	if len(s.jobs) == maxJobs {
		oldest := slices.MinFunc(s.jobs, func(a, b *job) int { return a.asked.Compare(b.asked) })
		oldest.cancel()
		s.jobs = slices.DeleteFunc(s.jobs, func(j *job) bool { return j == oldest })
	}
	ctx, cancel := context.WithCancel(context.Background())
	j := &job{id: order.ID, attempt: order.Attempt, cancel: cancel, asked: time.Now()}
	s.jobs = append(s.jobs, j)
	s.running.Go(func() {
		s.run(ctx, j, order)
		ended()
	})
	return result, false
}

func (s *Service) run(ctx context.Context, j *job, order brokerapi.StoreJob) {
	var (
		result brokerapi.StoreResult
		seeds  map[control.ShardRef]*Seed
		err    error
	)
	if order.Prepare == nil {
		result.Logs, err = listLogs(ctx, s.cfg.Store, order.Only)
	} else {
		result.Shards, seeds, err = s.prepare(ctx, order.Prepare)
	}
	if err != nil {
		result.Problem = err.Error()
	}
	result.ID = order.ID
	s.mu.Lock()
	defer s.mu.Unlock()
	j.result, j.seeds = &result, seeds
}

// Due returns the seed that the catalog has chosen by giving a shard this generation, or nil. It returns each
// seed once. s may be nil.
func (s *Service) Due(ref control.ShardRef, generation uint64) *Seed {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, j := range s.jobs {
		// Any other generation comes from an election or a promotion, which is no consent to this seed.
		if seed := j.seeds[ref]; seed != nil && seed.generation == generation && !seed.taken {
			seed.taken = true
			return seed
		}
	}
	return nil
}

// taken returns the latest seed of an attempt that [Service.Due] has returned, or nil.
func (s *Service) taken(attempt string, ref control.ShardRef) *Seed {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, j := range slices.Backward(s.jobs) {
		if seed := j.seeds[ref]; seed != nil && seed.taken && j.attempt == attempt {
			return seed
		}
	}
	return nil
}

// checkOwner returns the store's owner if that is this broker's cluster.
func (s *Service) checkOwner(ctx context.Context) (tier.Owner, error) {
	owner, known := s.cfg.Owner()
	if !known {
		return owner, errors.New("the broker is still starting")
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return owner, tier.CheckOwner(ctx, s.cfg.Store, owner)
}
