// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/load"
)

// paced is the result of publishing at a fixed rate. A latency runs from the time at which a record
// was due, so a stall counts for every record that it delays.
type paced struct {
	published            int
	median, p99, longest time.Duration
}

// publishDuring publishes rate records per second until work returns, and waits for their results.
// It returns an error if a publish fails.
func publishDuring(ctx context.Context, p *client.Publisher, rate, size int, work func() error) (paced, error) {
	type pending struct {
		due time.Time
		client.Future
	}
	inFlight, ended := make(chan pending, 10*rate), make(chan error, 1)
	go func() { ended <- work() }()
	go func() {
		defer close(inFlight)
		rec := client.Record{Value: make([]byte, size)}
		for due := time.Now(); len(ended) == 0; due = due.Add(time.Second / time.Duration(rate)) {
			time.Sleep(time.Until(due))
			inFlight <- pending{due, p.PublishAsync(ctx, rec)}
		}
	}()
	var r paced
	var failure error
	latencies := load.NewHistogram()
	for f := range inFlight {
		if _, err := f.Wait(ctx); err != nil {
			failure = fmt.Errorf("publish %d failed: %w", r.published, err)
		}
		r.published++
		_ = latencies.RecordValue(int64(time.Since(f.due))) // the delivery timeout keeps it in range
	}
	r.median = time.Duration(latencies.ValueAtQuantile(50))
	r.p99, r.longest = time.Duration(latencies.ValueAtQuantile(99)), time.Duration(latencies.Max())
	return r, errors.Join(failure, <-ended)
}

// idleFor returns work that only takes time.
func idleFor(d time.Duration) func() error {
	return func() error {
		time.Sleep(d)
		return nil
	}
}
