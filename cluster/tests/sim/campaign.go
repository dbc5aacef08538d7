// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

// Campaign runs a range of seeds, Workers at a time.
type Campaign struct {
	From    uint64        // the first seed
	Seeds   uint64        // how many; 0 for no limit
	For     time.Duration // no seed starts after this time; 0 for no limit
	Workers int
	// Each is called with each result in order of completion, never concurrently.
	Each func(Result)
	// Cluster sets [Options.Cluster] for every seed.
	Cluster bool
	// Queue sets [Options.Queue] for every seed.
	Queue bool
	// Import sets [Options.Import] for every seed.
	Import bool
	// Sharded sets [Options.Sharded] for every seed.
	Sharded bool
	// Processor sets [Options.Processor] for every seed.
	Processor bool
	// Growth sets [Options.Growth] for every seed.
	Growth bool
}

// Options returns the options of each run.
func (c Campaign) Options() Options {
	return Options{Cluster: c.Cluster, Queue: c.Queue, Import: c.Import, Sharded: c.Sharded, Processor: c.Processor, Growth: c.Growth}
}

// Summary is the outcome of a [Campaign].
type Summary struct {
	Seeds     uint64
	Seconds   float64
	Steps     int
	Acked     int
	Reads     int
	HandOuts  int
	Settles   int
	Starts    int
	Faults    map[string]int
	Journaled int
	Failures  []Result
	// Replication is the sum of [Result.Replication].
	Replication map[string]int
}

// Run runs seeds until all are done, the time limit has passed, or ctx ends.
func (c Campaign) Run(ctx context.Context) Summary {
	began := time.Now()
	s := Summary{Faults: map[string]int{}, Failures: []Result{}, Replication: map[string]int{}}
	var (
		mu   sync.Mutex
		next = c.From
		wg   sync.WaitGroup
	)
	take := func() (seed uint64, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if ctx.Err() != nil || (c.Seeds > 0 && next-c.From >= c.Seeds) || (c.For > 0 && time.Since(began) >= c.For) {
			return 0, false
		}
		next++
		return next - 1, true
	}
	for range max(c.Workers, 1) {
		wg.Go(func() {
			for {
				seed, ok := take()
				if !ok {
					return
				}
				r := Run(seed, c.Options())
				mu.Lock()
				s.add(r)
				if c.Each != nil {
					c.Each(r)
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	s.Seconds = time.Since(began).Seconds()
	slices.SortFunc(s.Failures, func(a, b Result) int { return cmp.Compare(a.Seed, b.Seed) })
	return s
}

func (s *Summary) add(r Result) {
	s.Seeds++
	s.Steps += r.Steps
	s.Acked += r.Acked
	s.Reads += r.Reads
	s.HandOuts += r.HandOuts
	s.Settles += r.Settles
	s.Starts += r.Starts
	s.Journaled += r.Journaled
	for kind, n := range r.Faults {
		s.Faults[kind] += n
	}
	for kind, n := range r.Replication {
		s.Replication[kind] += n
	}
	if len(r.Violations) > 0 {
		s.Failures = append(s.Failures, r)
	}
}
