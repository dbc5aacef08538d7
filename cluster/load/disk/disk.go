// SPDX-License-Identifier: Apache-2.0

// Package disk benchmarks the storage engine against plain file writes of the same bytes, at the
// same positions and with the same flushes. The two run in alternating rounds, so machine noise
// affects both. It writes only under the given directory and removes its files afterwards.
//
// This package is not an API: it changes freely between releases.
package disk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"margay.dev/cluster/load"
)

// Fsync is when a writer flushes.
type Fsync string

// The modes, as streams have them.
const (
	Always   Fsync = "always"   // after each batch
	Interval Fsync = "interval" // after the first batch once FlushEvery has passed
	Never    Fsync = "never"    // not at all
)

// FlushEvery is the interval of Interval.
const FlushEvery = 100 * time.Millisecond

// maxRoundBytes ends a round early: without flushes, one second of writes can fill a small disk.
const maxRoundBytes = 1 << 30

// Spec configures a measurement.
type Spec struct {
	Writers int   `json:"writers"` // each with a log, or a file, of its own
	Batch   int   `json:"batch_bytes"`
	Fsync   Fsync `json:"fsync"`
	// Rounds of each side, each as long as Duration.
	Rounds   int           `json:"rounds"`
	Duration time.Duration `json:"duration_ns"`
}

// Validate returns all faults.
func (s *Spec) Validate() error {
	var errs []error
	must := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	must(s.Writers >= 1 && s.Writers <= 1024, "--writers %d: want 1 to 1024", s.Writers)
	must(s.Batch >= MinBatch && s.Batch <= MaxBatch, "--batch %d: want %d to %d", s.Batch, MinBatch, MaxBatch)
	must(slices.Contains([]Fsync{Always, Interval, Never}, s.Fsync), "--fsync %q: want always, interval or never", s.Fsync)
	must(s.Rounds >= 1 && s.Rounds <= 1000, "--rounds %d: want 1 to 1000", s.Rounds)
	must(s.Duration > 0, "--duration %v: want more than 0s", s.Duration)
	return errors.Join(errs...)
}

// Result holds the results of the rounds. Its JSON is stable: fields are added, never renamed.
type Result struct {
	System string `json:"system"`
	Spec   Spec   `json:"spec"`
	// Storage is the engine, Bare are plain writes.
	Storage Side `json:"storage"`
	Bare    Side `json:"bare"`
	// Ratio is the median over the rounds of storage to bare, in bytes a second.
	Ratio float64 `json:"ratio"`
	// Ratios are those of the rounds, in order.
	Ratios      []float64 `json:"ratios"`
	Interrupted bool      `json:"interrupted,omitempty"`
}

// Side is one of the two: medians over its rounds, and the quantiles of all of its writes.
type Side struct {
	BytesPerSecond   float64         `json:"bytes_per_second"`
	BatchesPerSecond float64         `json:"batches_per_second"`
	CPUPerBatch      float64         `json:"cpu_us_per_batch"`
	Latency          *load.Quantiles `json:"latency"`
}

// log is a writer's target: a storage log, or a plain file.
type log interface {
	// append writes the next batch.
	append() error
	flush() error
	close() error
}

// side opens logs of one kind.
type side struct {
	name string
	open func(dir string, batch int) (log, error)
	h    *hdrhistogram.Histogram
	rate []float64 // bytes a second, by round
	cpu  []float64
}

// Run measures in a directory under dir, and calls progress before each round. If ctx ends, it
// returns the completed rounds, marked as interrupted, or an error if there are none.
func Run(ctx context.Context, dir string, spec Spec, progress func(string)) (*Result, error) {
	if err := spec.Validate(); err != nil {
		return nil, err
	}
	storage := &side{name: "storage", open: openStorage, h: load.NewHistogram()}
	bare := &side{name: "bare", open: openBare, h: load.NewHistogram()}
	res := &Result{System: "margay storage", Spec: spec}
	for round := range spec.Rounds {
		order := []*side{storage, bare}
		if round%2 == 1 {
			slices.Reverse(order)
		}
		for _, s := range order {
			progress(fmt.Sprintf("round %d of %d: %s", round+1, spec.Rounds, s.name))
			if err := s.round(ctx, dir, spec); err != nil {
				return nil, fmt.Errorf("%s: %w", s.name, err)
			}
		}
		if ctx.Err() != nil {
			res.Interrupted = true
			storage.keep(round)
			bare.keep(round)
			break
		}
		res.Ratios = append(res.Ratios, storage.rate[round]/bare.rate[round])
	}
	if len(res.Ratios) == 0 {
		return nil, fmt.Errorf("storage: interrupted before the first round finished: %w", context.Cause(ctx))
	}
	res.Storage, res.Bare, res.Ratio = storage.result(spec), bare.result(spec), median(res.Ratios)
	return res, nil
}

// keep discards the samples of an incomplete round.
func (s *side) keep(rounds int) { s.rate, s.cpu = s.rate[:rounds], s.cpu[:rounds] }

func (s *side) result(spec Spec) Side {
	rate := median(s.rate)
	return Side{
		BytesPerSecond: rate, BatchesPerSecond: rate / float64(spec.Batch), CPUPerBatch: median(s.cpu),
		Latency: load.QuantilesOf(s.h, load.WriteDone),
	}
}

// round lets all writers write for a while.
func (s *side) round(ctx context.Context, parent string, spec Spec) (err error) {
	dir, err := os.MkdirTemp(parent, "margay-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	logs := make([]log, 0, spec.Writers)
	defer func() {
		for _, l := range logs {
			err = errors.Join(err, l.close())
		}
	}()
	for i := range spec.Writers {
		l, err := s.open(filepath.Join(dir, fmt.Sprint(i)), spec.Batch)
		if err != nil {
			return err
		}
		logs = append(logs, l)
	}
	ctx, cancel := context.WithTimeout(ctx, spec.Duration)
	defer cancel()
	var batches atomic.Int64
	errs, hs := make([]error, spec.Writers), make([]*hdrhistogram.Histogram, spec.Writers)
	most := max(1, maxRoundBytes/int64(spec.Batch)/int64(spec.Writers))
	var all sync.WaitGroup
	cpu, begin := load.OwnCPU(), time.Now()
	for i, l := range logs {
		hs[i] = load.NewHistogram()
		all.Go(func() {
			n, err := write(ctx, l, spec.Fsync, most, hs[i])
			batches.Add(n)
			errs[i] = err
		})
	}
	all.Wait()
	seconds := time.Since(begin).Seconds()
	n := float64(max(1, batches.Load()))
	s.rate, s.cpu = append(s.rate, n*float64(spec.Batch)/seconds), append(s.cpu, (load.OwnCPU()-cpu)*1e6/n)
	for _, h := range hs {
		s.h.Merge(h)
	}
	return errors.Join(errs...)
}

// write writes until ctx ends or most batches are written.
func write(ctx context.Context, l log, f Fsync, most int64, h *hdrhistogram.Histogram) (n int64, err error) {
	last := time.Now()
	for begin := last; n < most && ctx.Err() == nil; n++ {
		if err := l.append(); err != nil {
			return n, err
		}
		if f == Always || (f == Interval && begin.Sub(last) >= FlushEvery) {
			if err := l.flush(); err != nil {
				return n, err
			}
			last = begin
		}
		now := time.Now()
		_ = h.RecordValue(max(1, int64(now.Sub(begin)))) // it rejects only durations longer than a round
		begin = now
	}
	return n, nil
}

func median(v []float64) float64 {
	if len(v) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(v))
	if n := len(s); n%2 == 0 {
		return (s[n/2-1] + s[n/2]) / 2
	}
	return s[len(s)/2]
}

// Print writes a result for people.
func Print(w io.Writer, r *Result) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %d writers, batches of %s, fsync %s, %d rounds of %v, taking turns with bare writes\n",
		r.System, r.Spec.Writers, load.Bytes(int64(r.Spec.Batch)), r.Spec.Fsync, len(r.Ratios), r.Spec.Duration)
	for _, s := range []struct {
		name string
		Side
	}{{"storage", r.Storage}, {"bare", r.Bare}} {
		fmt.Fprintf(&b, "  %-9s %s batches/s   %.1f MB/s   CPU %s per batch\n",
			s.name, load.Thousands(int64(s.BatchesPerSecond)), s.BytesPerSecond/1e6, load.Span(s.CPUPerBatch))
		if l := s.Latency; l != nil {
			fmt.Fprintf(&b, "            write p50 %s   p90 %s   p99 %s   p99.9 %s   max %s\n",
				load.Span(l.P50), load.Span(l.P90), load.Span(l.P99), load.Span(l.P999), load.Span(l.Max))
		}
	}
	fmt.Fprintf(&b, "  %-9s %.2f of bare, the median of", "ratio", r.Ratio)
	for _, x := range r.Ratios {
		fmt.Fprintf(&b, " %.2f", x)
	}
	b.WriteString("\n")
	if r.Interrupted {
		b.WriteString("  note      interrupted: these are the rounds that were whole by then\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}
