// SPDX-License-Identifier: Apache-2.0

// Package probe detects machine noise by timing a fixed workload before and after each measurement.
package probe

import (
	"slices"
	"time"

	"margay.dev/bench/internal/table"
)

// Reading holds the durations of the probe's workloads.
type Reading struct {
	CPU   time.Duration `json:"cpu_ns"`   // hashing in memory
	Flush time.Duration `json:"flush_ns"` // appends of 4 KiB, each flushed
	Ping  time.Duration `json:"ping_ns"`  // round trips over UDP on the loopback, from one goroutine to another
}

func (r Reading) parts() [3]time.Duration { return [3]time.Duration{r.CPU, r.Flush, r.Ping} }

const (
	// TooFar is the largest slowdown of a workload that is not noise.
	TooFar = 1.5
	// remembered is the number of readings whose median counts as usual. A shared machine's speed
	// can shift for minutes, which affects all cells equally, so only changes matter.
	remembered = 25
	// needed is the number of readings required before any is judged.
	needed = 5
)

// Judge remembers recent readings. It is not safe for concurrent use.
type Judge struct{ last []Reading }

// Add remembers a reading, noisy or not, so that lasting noise becomes the usual level.
func (j *Judge) Add(r Reading) {
	j.last = append(j.last, r)
	if len(j.last) > remembered {
		j.last = slices.Delete(j.last, 0, 1)
	}
}

// Off returns the largest slowdown of a reading's workloads compared with the usual. It is about 1
// on a quiet machine, and 0 if there are too few readings.
func (j *Judge) Off(r Reading) float64 {
	if len(j.last) < needed {
		return 0
	}
	worst := 0.0
	for i, took := range r.parts() {
		var usual []float64
		for _, l := range j.last {
			usual = append(usual, float64(l.parts()[i]))
		}
		if m := table.SpreadOf(usual).Median; m > 0 {
			worst = max(worst, float64(took)/m)
		}
	}
	return worst
}

// Stormy reports whether a reading shows machine noise.
func (j *Judge) Stormy(r Reading) bool { return j.Off(r) > TooFar }
