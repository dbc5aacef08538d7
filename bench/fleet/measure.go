// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"time"

	"margay.dev/bench/internal/crowd"
	"margay.dev/bench/internal/proc"
	"margay.dev/bench/internal/program"
	"margay.dev/bench/internal/servers"
)

const (
	// processes share the clients, so that the sockets of each fit its file descriptors.
	processes = 4
	// atOnce is how many clients of each process connect at a time.
	atOnce = 5
	// shards is the number of shards in each of Margay's logs.
	shards = 3
	// settling is the time allowed for the work that follows a start, such as a further connection.
	settling = 2 * time.Second
	// patience limits the steps that should be quick.
	patience = 5 * time.Minute
)

// cost is what one client adds to all servers together.
type cost struct {
	start float64 // CPU seconds to start it
	held  float64 // bytes of live heap and stacks
	idle  float64 // CPU seconds in each second
}

func (o *options) measureRow(ctx context.Context, system string, size int) (r row, err error) {
	cfg := servers.Config{System: system, Binaries: o.binaries, Baseline: o.baseline, Servers: size, Shards: shards, Role: crowd.Ordinary}
	if r.ordinary, err = o.measure(ctx, cfg, o.idle); err != nil {
		return r, err
	}
	if !o.publishers {
		return r, nil
	}
	// Their idle cost only corrects the cost of their start, so a short sample is enough.
	cfg.Role = crowd.Publisher
	r.publisher, err = o.measure(ctx, cfg, o.idle/5)
	return r, err
}

// measure starts new servers, connects the fleet, and lets it idle.
func (o *options) measure(ctx context.Context, cfg servers.Config, idle time.Duration) (_ cost, err error) {
	if cfg.Dir, err = os.MkdirTemp(o.data, "fleet-"); err != nil {
		return cost{}, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(cfg.Dir)) }()
	s, err := servers.Open(ctx, cfg)
	if err != nil {
		return cost{}, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	fleet, err := crowd.Start(ctx, s.Crowd(), processes)
	if err != nil {
		return cost{}, err
	}
	defer fleet.Close()

	// The first clients pay for leaders, files and the group, so they belong to the background.
	if _, err := connect(ctx, s, fleet, shards); err != nil {
		return cost{}, err
	}
	before, err := observe(ctx, s, idle/2)
	if err != nil {
		return cost{}, err
	}
	each := o.clients / processes
	start, err := connect(ctx, s, fleet, shards+each)
	if err != nil {
		return cost{}, err
	}
	earlier := fleet.Sockets()
	after, err := observe(ctx, s, idle)
	if err != nil {
		return cost{}, err
	}
	open := fleet.Sockets()
	sockets := len(open)
	maps.DeleteFunc(open, func(name string, _ bool) bool { return earlier[name] })
	if err := fleet.Complete(crowd.Order{Clients: shards + each, AtOnce: atOnce, Within: patience}); err != nil {
		return cost{}, fmt.Errorf("publish after the idle time: %w", err)
	}
	clients := float64(each * processes)
	o.progress("%s, %d servers: %.0f %s clients started in %.1f s, with %.1f sockets each; they opened %d more while idle",
		cfg.System, cfg.Servers, clients, cfg.Role, start.took.Seconds(), float64(sockets)/(clients+shards*processes), len(open))
	return costOf(before, start, after, clients), nil
}

// costOf subtracts the servers' background, and from the start also the idle cost of the clients
// that were connected by then. On average, half of them were.
func costOf(before observation, start startup, after observation, clients float64) cost {
	idle := after.cores - before.cores
	background := before.cores * (start.took + settling).Seconds()
	waiting := idle * (start.took/2 + settling).Seconds()
	return cost{
		start: (start.cpu.Seconds() - background - waiting) / clients,
		held:  float64(after.held-before.held) / clients,
		idle:  idle / clients,
	}
}

// startup describes the start of a fleet.
type startup struct {
	took time.Duration // until the last client's record was acknowledged
	cpu  time.Duration // the servers' CPU time until then, and while they settle
}

// connect grows each process of the fleet to the given number of clients.
func connect(ctx context.Context, s servers.System, fleet crowd.Processes, clients int) (startup, error) {
	used := cpu(s)
	began := time.Now()
	if err := fleet.Complete(crowd.Order{Clients: clients, AtOnce: atOnce, Within: patience}); err != nil {
		return startup{}, err
	}
	took := time.Since(began)
	err := program.Sleep(ctx, settling)
	return startup{took: took, cpu: cpu(s) - used}, err
}

// observation describes the servers while their clients are idle.
type observation struct {
	cores float64 // CPU seconds in each second
	held  int64   // bytes of live heap and stacks at the end
}

func observe(ctx context.Context, s servers.System, length time.Duration) (o observation, err error) {
	used := cpu(s)
	if err := program.Sleep(ctx, length); err != nil {
		return o, err
	}
	o.cores = (cpu(s) - used).Seconds() / length.Seconds()
	o.held, err = s.Held(ctx)
	return o, err
}

func cpu(s servers.System) (sum time.Duration) {
	for _, pid := range s.PIDs() {
		sum += proc.CPU(pid)
	}
	return sum
}
