// SPDX-License-Identifier: Apache-2.0

// Package traffic turns the brokers' cumulative counters into an hour of rates and latency
// percentiles, for the cluster and for each broker. It keeps them in memory and reads no clock.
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
	// maxInterval is the longest time between two samples that still gives a rate. It exceeds the
	// longest interval at which a single node samples itself.
	maxInterval = 40 * time.Second
	// recentSpan is the time over which a broker's current rates are averaged.
	recentSpan = 10 * time.Second
)

// History is safe for concurrent use. The zero value is empty.
type History struct {
	mu      sync.Mutex
	latest  map[string]sample   // by broker
	brokers map[string]timeline // by broker
	buckets timeline            // the sums over all brokers
	pruned  time.Time
}

// timeline holds buckets by their start, in Unix seconds.
type timeline map[int64]*bucket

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
			if h.brokers[node] == nil {
				h.brokers[node] = timeline{}
			}
			growth := difference(last.Status, s)
			h.buckets.spread(growth, last.at, at)
			h.brokers[node].spread(growth, last.at, at)
		}
	}
	h.latest[node] = next
}

func (h *History) prune(now time.Time) {
	if h.buckets == nil {
		h.latest = map[string]sample{}
		h.brokers = map[string]timeline{}
		h.buckets = timeline{}
	}
	if now.Sub(h.pruned) < time.Minute {
		return
	}
	h.pruned = now
	maps.DeleteFunc(h.latest, func(_ string, s sample) bool { return now.Sub(s.at) > maxInterval })
	h.buckets.prune(now)
	for node, t := range h.brokers {
		t.prune(now)
		if len(t) == 0 {
			delete(h.brokers, node)
		}
	}
}

func (t timeline) prune(now time.Time) {
	maps.DeleteFunc(t, func(start int64, _ *bucket) bool { return now.Sub(time.Unix(start, 0)).Abs() > retention })
}

// spread divides c among the buckets between from and to.
func (t timeline) spread(c *counts, from, to time.Time) {
	for start := from.Truncate(bucketWidth); start.Before(to); start = start.Add(bucketWidth) {
		s := t[start.Unix()]
		if s == nil {
			s = &bucket{from: bucketWidth}
			t[start.Unix()] = s
		}
		begin, end := max(from.Sub(start), 0), min(to.Sub(start), bucketWidth)
		s.from, s.to = min(s.from, begin), max(s.to, end)
		s.add(c, float64(end-begin)/float64(to.Sub(from)))
	}
}

// sum returns the rates between from and to, or nil if no sample covers that time.
func (t timeline) sum(from, to time.Time) *control.TrafficPoint {
	var sum counts
	var covered time.Duration
	for start := from; start.Before(to); start = start.Add(bucketWidth) {
		if s := t[start.Unix()]; s != nil {
			sum.add(&s.counts, 1)
			covered += s.to - s.from
		}
	}
	if covered <= 0 {
		return nil
	}
	return new(sum.point(from, covered))
}

// Recent returns a broker's rates shortly before end, or nil if they are unknown.
func (h *History) Recent(node string, end time.Time) *control.TrafficPoint {
	end = end.Truncate(bucketWidth)
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.brokers[node].sum(end.Add(-recentSpan), end)
}

// Window returns a broker's points of the given span before end, or the cluster's if node is empty. A longer
// span has longer steps.
func (h *History) Window(node string, end time.Time, span time.Duration) control.Traffic {
	step := max(bucketWidth, (span / maxPoints).Round(bucketWidth))
	end = end.Truncate(bucketWidth)
	out := control.Traffic{StepSeconds: step.Seconds(), End: end.UTC(), Points: []control.TrafficPoint{}}
	h.mu.Lock()
	defer h.mu.Unlock()
	source := h.buckets
	if node != "" {
		source = h.brokers[node]
	}
	for start := end.Add(-span).Truncate(step); start.Before(end); start = start.Add(step) {
		if p := source.sum(start, start.Add(min(step, end.Sub(start)))); p != nil {
			out.Points = append(out.Points, *p)
		}
	}
	return out
}
