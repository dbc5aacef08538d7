// SPDX-License-Identifier: Apache-2.0

package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Replicated adapts a cluster with one replicated log for [Failover].
type Replicated interface {
	// Leader waits until all replicas are current and returns the leader's name.
	Leader(ctx context.Context) (string, error)
	// Write returns when one write has been acknowledged. It retries as the system requires.
	Write(ctx context.Context) error
	// Kill sends SIGKILL to servers and waits until they are gone.
	Kill(ctx context.Context, names ...string) error
	// Start restarts servers on their data.
	Start(ctx context.Context, names ...string) error
}

// FailoverResult holds the times from killing a leader to the next acknowledged write.
type FailoverResult struct {
	System  string    `json:"system"`
	Median  float64   `json:"failover_median_seconds"`
	Max     float64   `json:"failover_max_seconds"`
	Samples []float64 `json:"failover_seconds"`
}

// Failover kills and restarts the leader the given number of times. Each round may take two minutes.
func Failover(ctx context.Context, sys Replicated, kills int) (r FailoverResult, err error) {
	if kills < 1 {
		return r, errors.New("failover: want at least one kill")
	}
	for i := range kills {
		took, err := failOver(ctx, sys)
		if err != nil {
			return r, fmt.Errorf("failover %d: %w", i+1, err)
		}
		r.Samples = append(r.Samples, took.Seconds())
	}
	sorted := slices.Sorted(slices.Values(r.Samples))
	r.Median, r.Max = (sorted[(kills-1)/2]+sorted[kills/2])/2, sorted[kills-1]
	return r, nil
}

func failOver(ctx context.Context, sys Replicated) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	leader, err := sys.Leader(ctx)
	if err != nil {
		return 0, err
	}
	if err := sys.Write(ctx); err != nil { // the leader is active until it dies
		return 0, err
	}
	killed := time.Now()
	if err := sys.Kill(ctx, leader); err != nil {
		return 0, err
	}
	if err := sys.Write(ctx); err != nil {
		return 0, err
	}
	return time.Since(killed), sys.Start(ctx, leader)
}
