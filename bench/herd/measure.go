// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"margay.dev/bench/internal/crowd"
	"margay.dev/bench/internal/program"
	"margay.dev/bench/internal/servers"
	"margay.dev/cluster/load"
	"margay.dev/wire/wait"
)

const (
	// processes share the clients, so that the sockets of each fit its file descriptors.
	processes = 4
	// paced is how many clients connect at a time in the base measurement.
	paced = 20
	// outage is the time between the kill and the start.
	outage = time.Second
	// patience limits the steps that should be quick.
	patience = 5 * time.Minute
)

// result is one cell.
type result struct {
	clients, back int
	retried       int // clients that are back, but whose first publish failed
	// paced is the time that the clients need 20 at a time, and herd the time that they add to a restart.
	paced, herd time.Duration
}

func (r result) String() string {
	if r.retried > 0 {
		return fmt.Sprintf("%s; %s publishes failed at first", r.times(), load.Thousands(int64(r.retried)))
	}
	return r.times()
}

func (r result) times() string {
	if r.back < r.clients {
		return fmt.Sprintf("%s back after %.1f s, of %.1f s", load.Thousands(int64(r.back)), r.herd.Seconds(), r.paced.Seconds())
	}
	if r.herd <= 0 { // elections vary by seconds
		return fmt.Sprintf("no longer than a restart without them (base %.1f s)", r.paced.Seconds())
	}
	return fmt.Sprintf("%.2f (%.1f s of %.1f s)", r.herd.Seconds()/r.paced.Seconds(), r.herd.Seconds(), r.paced.Seconds())
}

// measure returns a result for each size of the crowd.
func (o *options) measure(ctx context.Context, name string, size int) (results []result, err error) {
	dir, err := os.MkdirTemp(o.data, "herd-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	s, err := servers.Open(ctx, servers.Config{
		System: name, Binaries: o.binaries, Baseline: o.baseline, Dir: dir,
		Servers: size, Shards: size, Role: crowd.Publisher, SharedToken: true,
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	defer throttle(ctx, s, o.share)()
	idle, err := idleRestart(ctx, s)
	if err != nil {
		return nil, fmt.Errorf("restart without clients: %w", err)
	}
	for _, clients := range o.clients {
		r, err := o.herdRestart(ctx, s, clients/processes, idle)
		if err != nil {
			return nil, err
		}
		o.progress("%s, %d servers, %d clients: %v; a restart without them takes %.1f s", name, size, r.clients, r, idle.Seconds())
		results = append(results, r)
	}
	return results, nil
}

// idleRestart returns the time from the start of the servers until a new client's record is acknowledged.
func idleRestart(ctx context.Context, s servers.System) (time.Duration, error) {
	if err := publishOnce(ctx, s); err != nil { // the stream must have a leader and data
		return 0, err
	}
	if err := s.Kill(ctx); err != nil {
		return 0, err
	}
	if err := program.Sleep(ctx, outage); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := s.Start(ctx); err != nil {
		return 0, err
	}
	err := publishOnce(ctx, s)
	return time.Since(began), err
}

func publishOnce(ctx context.Context, s servers.System) error {
	c, err := crowd.Start(ctx, s.Crowd(), 1)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Complete(crowd.Order{Clients: 1, AtOnce: 1, Within: patience})
}

// herdRestart connects a crowd at the base pace, and then lets it return all at once. Each client publishes
// during the outage, and is back when that record is acknowledged.
func (o *options) herdRestart(ctx context.Context, s servers.System, each int, idle time.Duration) (result, error) {
	r := result{clients: each * processes}
	c, err := crowd.Start(ctx, s.Crowd(), processes)
	if err != nil {
		return r, err
	}
	defer c.Close()
	began := time.Now()
	if err := c.Complete(crowd.Order{Clients: each, AtOnce: paced / processes, Within: patience}); err != nil {
		return r, fmt.Errorf("connect %d clients: %w", r.clients, err)
	}
	r.paced = time.Since(began)
	o.progress("%d clients have connected in %.1f s", r.clients, r.paced.Seconds())

	if err := s.Kill(ctx); err != nil {
		return r, err
	}
	limit := 10*time.Second + 10*r.paced
	if err := c.Order(crowd.Order{Clients: each, AtOnce: each, Within: outage + idle + limit}); err != nil {
		return r, err
	}
	if err := program.Sleep(ctx, outage); err != nil {
		return r, err
	}
	began = time.Now()
	if err := s.Start(ctx); err != nil {
		return r, err
	}
	returned, err := c.Result()
	if err != nil {
		return r, err
	}
	r.back, r.retried = returned.Done, returned.Retried
	r.herd = returned.Last.Sub(began) - idle
	if r.back < r.clients {
		r.herd = limit
		o.progress("a client that is not back: %s", returned.Error)
	}
	return r, nil
}

// throttle suspends the servers for a part of every 100 ms, as a cgroup's CPU limit does.
func throttle(ctx context.Context, s servers.System, share float64) (stop func()) {
	const period = 100 * time.Millisecond
	running := time.Duration(share * float64(period))
	ctx, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() {
		for share < 1 && wait.Sleep(ctx, running) {
			pids := s.PIDs()
			servers.Signal(pids, syscall.SIGSTOP)
			wait.Sleep(ctx, period-running)
			servers.Signal(pids, syscall.SIGCONT)
		}
	})
	return func() {
		cancel()
		done.Wait()
	}
}
