// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/cluster/internal/workload"
)

// The values of [Report.Verdict].
const (
	Passed = "passed"
	Failed = "failed"
	// Inconclusive means no violation, but the run was interrupted or injected no fault.
	Inconclusive = "inconclusive"
)

const maxViolations = 100 // listed in a report

// Report is the result of a run. Its times are in seconds since the clients started.
type Report struct {
	Verdict string  `json:"verdict"`
	Seed    uint64  `json:"seed"`
	Seconds float64 `json:"seconds"`
	// Arguments are the arguments of margay that repeat the run.
	Arguments []string `json:"arguments"`
	// Dir holds the data and logs, unless they were deleted.
	Dir string `json:"dir,omitempty"`
	// Violations holds the first 100 of ViolationCount.
	Violations     []string `json:"violations"`
	ViolationCount int      `json:"violation_count"`
	Faults         []Fault  `json:"faults"`
	Workloads      []Series `json:"workloads"`
	// Growth holds the figures that [Config.Leaks] compared.
	Growth []Growth `json:"growth,omitempty"`
	// Transfers holds the rates that the fault thin-link measured.
	Transfers []Transfer `json:"transfers,omitempty"`
	Requests  Requests   `json:"requests,omitzero"`
	// Omitted describes the faults and checks that the run had to leave out, each with its reason.
	Omitted []string `json:"omitted,omitempty"`

	began time.Time
}

// Fault is one injected fault.
type Fault struct {
	Number int     `json:"number"`
	Kind   string  `json:"kind"`
	Detail string  `json:"detail"`
	Start  float64 `json:"start"`
	End    float64 `json:"end"`
	// Recovery is the time from End until clients made progress and all replicas were current. It
	// is zero if that never happened.
	Recovery float64 `json:"recovery,omitempty"`
}

func (f Fault) String() string { return fmt.Sprintf("%s  %-13s  %s", clock(f.Start), f.Kind, f.Detail) }

func clock(seconds float64) string { return fmt.Sprintf("%d:%02d", int(seconds)/60, int(seconds)%60) }

// Series summarizes the operations of one workload. Latencies include retries.
type Series struct {
	Name      string `json:"name"`
	Succeeded int    `json:"succeeded"`
	// Failed counts refusals and unknown outcomes, which faults may cause.
	Failed int     `json:"failed"`
	Median float64 `json:"median_ms"`
	P99    float64 `json:"p99_ms"`
	Max    float64 `json:"max_ms"`

	// Of the operations that ended in each second: how many succeeded, and the highest latency.
	throughput, slowest []float64
}

func (r *Report) elapsed() float64 { return time.Since(r.began).Seconds() }

func (r *Report) conclude(found []error, interrupted bool) {
	found = slices.DeleteFunc(found, func(err error) bool { return err == nil })
	for _, err := range found[:min(len(found), maxViolations)] {
		r.Violations = append(r.Violations, err.Error())
	}
	switch r.ViolationCount = len(found); {
	case len(found) > 0:
		r.Verdict = Failed
	case interrupted || len(r.Faults) == 0:
		r.Verdict = Inconclusive
	default:
		r.Verdict = Passed
	}
}

func (r *Report) addSeries(name string, operations []workload.Operation) {
	s := Series{Name: name, throughput: make([]float64, int(r.Seconds)), slowest: make([]float64, int(r.Seconds))}
	latencies := make([]float64, len(operations))
	for i, op := range operations {
		latencies[i] = 1000 * op.Ended.Sub(op.Began).Seconds()
		if op.Failed {
			s.Failed++
		}
		if at := int(op.Ended.Sub(r.began).Seconds()); !op.Ended.Before(r.began) && at < len(s.slowest) {
			if s.slowest[at] = max(s.slowest[at], latencies[i]); !op.Failed {
				s.throughput[at]++
			}
		}
	}
	if n := len(latencies); n > 0 {
		slices.Sort(latencies)
		s.Succeeded, s.Median, s.P99, s.Max = n-s.Failed, latencies[n/2], latencies[n*99/100], latencies[n-1]
	}
	r.Workloads = append(r.Workloads, s)
}

// Summary returns the verdict and its totals in one line.
func (r *Report) Summary() string {
	operations := 0
	for _, s := range r.Workloads {
		operations += s.Succeeded + s.Failed
	}
	return fmt.Sprintf("%s after %s: violations %d, faults %d, operations %d",
		r.Verdict, clock(r.Seconds), r.ViolationCount, len(r.Faults), operations)
}
