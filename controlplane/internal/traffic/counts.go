// SPDX-License-Identifier: Apache-2.0

package traffic

import (
	"slices"
	"time"

	"margay.dev/wire/control"
)

// Indexes of counts.totals.
const (
	recordsIn = iota
	recordsOut
	bytesIn
	bytesOut
	consumed
	cacheReads
	flushes
	failures
	cpuSeconds
	numTotals
)

// counts holds the growth of the counters during some time.
type counts struct {
	totals [numTotals]float64
	bounds []float64 // bucket bounds of the latency histogram
	acks   []float64 // publishes up to each bound, and then all publishes
}

func totalsOf(t *control.StatusTotals) [numTotals]float64 {
	return [...]float64{
		recordsIn: t.RecordsIn, recordsOut: t.RecordsOut, bytesIn: t.BytesIn, bytesOut: t.BytesOut,
		consumed: t.Consumed, cacheReads: t.CacheReads, flushes: t.Flushes, failures: t.Errors,
		cpuSeconds: t.CPUSeconds,
	}
}

func difference(before, after *control.Status) *counts {
	c := &counts{totals: totalsOf(&after.Totals)}
	for i, old := range totalsOf(&before.Totals) {
		c.totals[i] = max(c.totals[i]-old, 0)
	}
	a, b := before.AckLatency, after.AckLatency
	if len(b.Bounds) == 0 || len(a.Counts) != len(b.Bounds) || len(b.Counts) != len(b.Bounds) {
		return c
	}
	for i, n := range b.Counts {
		c.acks = append(c.acks, float64(n-min(n, a.Counts[i])))
	}
	c.bounds, c.acks = b.Bounds, append(c.acks, max(after.Totals.Acks-before.Totals.Acks, 0))
	return c
}

// add adds a share of other. It skips a histogram with different bounds, as during an upgrade.
func (c *counts) add(other *counts, share float64) {
	for i, n := range other.totals {
		c.totals[i] += n * share
	}
	if c.bounds == nil {
		c.bounds, c.acks = other.bounds, make([]float64, len(other.acks))
	}
	if slices.Equal(c.bounds, other.bounds) {
		for i, n := range other.acks {
			c.acks[i] += n * share
		}
	}
}

// quantile interpolates within a bucket, as Prometheus does. It returns 0 without publishes.
func (c *counts) quantile(q float64) float64 {
	if c.bounds == nil || c.acks[len(c.bounds)] == 0 {
		return 0
	}
	rank := q * c.acks[len(c.bounds)]
	var lower, below float64
	for i, upper := range c.bounds {
		if c.acks[i] >= rank {
			return lower + (upper-lower)*(rank-below)/(c.acks[i]-below)
		}
		lower, below = upper, c.acks[i]
	}
	return lower
}

func (c *counts) point(start time.Time, covered time.Duration) control.TrafficPoint {
	rate := func(i int) float64 { return c.totals[i] / covered.Seconds() }
	return control.TrafficPoint{
		Time:      start.UTC(),
		RecordsIn: rate(recordsIn), RecordsOut: rate(recordsOut), BytesIn: rate(bytesIn), BytesOut: rate(bytesOut),
		Consumed: rate(consumed), CacheReads: rate(cacheReads), Flushes: rate(flushes), Errors: rate(failures),
		AckP50: c.quantile(0.5), AckP99: c.quantile(0.99), CPU: rate(cpuSeconds),
	}
}
