// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scrape"
)

// This file implements [Config.Leaks].

const (
	// warmUp is the time in which heaps, caches and connections reach their steady size.
	warmUp     = 2 * time.Minute
	minLeakRun = 2 * warmUp
	// maxGrowth is the largest allowed ratio of late to early use.
	maxGrowth = 1.1
	// visitors is the number of short-lived clients in each round.
	visitors   = 20
	visitedLog = "chaos-visited"
)

// resource is something that a broker can leak.
type resource struct {
	metric string
	// slack is the growth per broker that is ignored, because a sample may catch a closing
	// connection or a heap that was just collected.
	slack float64
	// cached, if set, is the metric of the part that a bounded cache holds. It grows with the logs.
	cached string
}

func resources() []resource {
	return []resource{
		{metric: "process_resident_memory_bytes", slack: 8 << 20},
		{metric: "go_goroutines", slack: 30},
		{metric: "process_open_fds", slack: 10, cached: "margay_sealed_files"},
	}
}

// usage is one sample. It sums over the brokers, because copies move between them.
type usage struct {
	seconds float64
	totals  map[string]float64 // by metric
}

// Growth compares the brokers' total use of one resource in the two halves of a run, without its
// first two minutes. Both figures are medians.
type Growth struct {
	Metric string  `json:"metric"`
	Early  float64 `json:"early"`
	Late   float64 `json:"late"`
}

func (g Growth) String() string {
	return fmt.Sprintf("%s went from %.0f to %.0f", g.Metric, g.Early, g.Late)
}

// keepsBrokersRunning reports whether a fault restarts no broker. A restart would hide a leak.
func keepsBrokersRunning(fault string) bool {
	return slices.Contains([]string{
		"freeze", "partition", "link", "packet-loss", "disk-slow", "disk-stall", "disk-full", "clock", "move",
		controlPlane, "postgres", "store-hang", "store-fail", "store-throttle",
	}, fault)
}

func (c *Config) validateLeaks() error {
	switch {
	case !c.Leaks:
		return nil
	case c.Duration < minLeakRun:
		return fmt.Errorf("the leak check needs a run of at least %v minutes", minLeakRun.Minutes())
	case len(c.Program) > 0:
		return errors.New("the leak check cannot run with a program, whose own load may grow")
	}
	for _, fault := range c.Faults {
		if !keepsBrokersRunning(fault) {
			return fmt.Errorf("the leak check cannot run with the fault %s", fault)
		}
	}
	return nil
}

// sampleUsage measures the healthy cluster, and then lets clients come and go. In this order, the
// brokers have a whole round to release those clients.
func (r *run) sampleUsage(ctx context.Context) error {
	if !r.cfg.Leaks {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	sample := usage{seconds: r.report.elapsed(), totals: map[string]float64{}}
	for _, name := range r.cluster.Brokers() {
		p, _ := r.cluster.Process(name) // the name exists
		metrics, err := scrape.Metrics(ctx, r.cluster.Control(), p.HTTP)
		if err != nil {
			return fmt.Errorf("measure %s: %w", name, err)
		}
		for _, res := range resources() {
			sample.totals[res.metric] += metrics[res.metric] - metrics[res.cached]
		}
	}
	r.usage = append(r.usage, sample)
	for range visitors {
		if err := r.visit(ctx); err != nil {
			return fmt.Errorf("subscribe to %s with a new client: %w", visitedLog, err)
		}
	}
	return nil
}

// visit connects, subscribes and disconnects without ending the subscription.
func (r *run) visit(ctx context.Context) error {
	c, err := client.Internal.Connect(ctx, "", client.WithContext(r.cluster.Context()))
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Subscribe(ctx, visitedLog)
	return err
}

// judgeGrowth fills in r.Growth, and returns an error for each resource that has leaked.
func (r *Report) judgeGrowth(samples []usage, brokers int) (found []error) {
	samples = slices.DeleteFunc(slices.Clone(samples), func(u usage) bool { return u.seconds < warmUp.Seconds() })
	if len(samples) < 2 {
		return []error{errors.New("check for leaks: fewer than two rounds began after the warm-up; run for longer")}
	}
	early, late := samples[:len(samples)/2], samples[len(samples)/2:]
	for _, res := range resources() {
		g := Growth{Metric: res.metric, Early: median(early, res.metric), Late: median(late, res.metric)}
		r.Growth = append(r.Growth, g)
		switch {
		case g.Late == 0: // otherwise a missing metric would pass for a steady one
			found = append(found, fmt.Errorf("check for leaks: the brokers do not report %s", res.metric))
		case g.Late > g.Early*maxGrowth && g.Late-g.Early > res.slack*float64(brokers):
			found = append(found, fmt.Errorf("O2 leak: %v", g))
		}
	}
	return found
}

func median(samples []usage, metric string) float64 {
	var values []float64
	for _, u := range samples {
		values = append(values, u.totals[metric])
	}
	slices.Sort(values)
	return values[len(values)/2]
}
