// SPDX-License-Identifier: Apache-2.0

// Package traffic turns the brokers' cumulative counters into an hour of cluster-wide rates and
// latency percentiles. It keeps them in memory and reads no clock.
package traffic

import (
	"maps"
	"sync"
	"time"

	"margay.dev/wire/control"
)

const (
	retention   = time.Hour
	bucketWidth = 2 * time.Second
	maxPoints   = 150
	// maxInterval is the longest time between two samples that still gives a rate.
	maxInterval = 30 * time.Second
)

// History is safe for concurrent use. The zero value is empty.
type History struct {
	mu      sync.Mutex
	latest  map[string]sample // by broker
	buckets map[int64]*bucket // by start, in Unix seconds
	pruned  time.Time
}

// sample is a broker's status with its time on the local clock.
type sample struct {
	*control.Status
	at time.Time
}

// bucket holds the counts of one bucketWidth, of which samples cover the part between from and to.
type bucket struct {
	counts
	from, to time.Duration
}

// Add records a broker's status, which must not change afterwards. Differences are taken per
// broker, so one that stops, returns or restarts does not distort the sum.
func (h *History) Add(node string, s *control.Status, now time.Time) {
	if s == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.prune(now)
	last, known := h.latest[node]
	next := sample{s, now}
	if known && last.StartedAt.Equal(s.StartedAt) {
		// The broker's clock measures the interval, because delivery delays vary.
		interval := s.Time.Sub(last.Time)
		if interval <= 0 && interval > -bucketWidth {
			return // repeated or overtaken
		}
		if at := last.at.Add(interval); interval > 0 && interval <= maxInterval && at.Sub(now).Abs() < bucketWidth {
			next.at = at
			h.spread(difference(last.Status, s), last.at, at)
		}
	}
	h.latest[node] = next
}

func (h *History) prune(now time.Time) {
	if h.buckets == nil {
		h.latest, h.buckets = map[string]sample{}, map[int64]*bucket{}
	}
	if now.Sub(h.pruned) < time.Minute {
		return
	}
	h.pruned = now
	maps.DeleteFunc(h.latest, func(_ string, s sample) bool { return now.Sub(s.at) > maxInterval })
	maps.DeleteFunc(h.buckets, func(start int64, _ *bucket) bool { return now.Sub(time.Unix(start, 0)).Abs() > retention })
}

// spread divides c among the buckets between from and to.
func (h *History) spread(c *counts, from, to time.Time) {
	for start := from.Truncate(bucketWidth); start.Before(to); start = start.Add(bucketWidth) {
		s := h.buckets[start.Unix()]
		if s == nil {
			s = &bucket{from: bucketWidth}
			h.buckets[start.Unix()] = s
		}
		begin, end := max(from.Sub(start), 0), min(to.Sub(start), bucketWidth)
		s.from, s.to = min(s.from, begin), max(s.to, end)
		s.add(c, float64(end-begin)/float64(to.Sub(from)))
	}
}

// Window returns the points of the given span before end. A longer span has longer steps.
func (h *History) Window(end time.Time, span time.Duration) control.Traffic {
	step := max(bucketWidth, (span / maxPoints).Round(bucketWidth))
	out := control.Traffic{StepSeconds: step.Seconds(), Points: []control.TrafficPoint{}}
	end = end.Truncate(bucketWidth)
	h.mu.Lock()
	defer h.mu.Unlock()
	for start := end.Add(-span).Truncate(step); start.Before(end); start = start.Add(step) {
		var sum counts
		var covered time.Duration
		for t := start; t.Sub(start) < step && t.Before(end); t = t.Add(bucketWidth) {
			if s := h.buckets[t.Unix()]; s != nil {
				sum.add(&s.counts, 1)
				covered += s.to - s.from
			}
		}
		if covered > 0 {
			out.Points = append(out.Points, sum.point(start, covered))
		}
	}
	return out
}
