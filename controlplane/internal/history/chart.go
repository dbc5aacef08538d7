// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"slices"
	"time"

	"margay.dev/wire/control"
)

// maxRuns is the number of runs in a chart whose figures always change.
const maxRuns = int(retention / Step)

// chart is the history of one log or consumer.
type chart struct {
	runs    []run // oldest first
	dropped bool  // larger backlogs have displaced the runs

	next    figures   // the latest figures, which keepLargest adds to runs
	offered time.Time // time of next

	// A chart ranks by its peak, so that it outlasts the incident that it explains.
	peak     float32
	peakTime time.Time
}

// run is a time in which the figures did not change, so an idle log needs only one. It covers the times
// after from, up to and including to. Both are in Unix seconds.
type run struct {
	from, to uint32
	figures  figures
}

// offer sets the figures of a sample. The backlog ranks the chart.
func (c *chart) offer(now time.Time, f figures, backlog float32) {
	c.next = f
	c.offered = now
	if backlog >= c.peak || now.Sub(c.peakTime) > retention {
		c.peak = backlog
		c.peakTime = now
	}
}

// keepLargest extends the [MaxSeries] charts with the largest backlogs, and empties the others.
func keepLargest(charts []*chart, at round) {
	if len(charts) > MaxSeries {
		slices.SortFunc(charts, func(a, b *chart) int {
			// Among equals, a chart that has runs stays. Otherwise none would ever grow.
			return cmp.Or(cmp.Compare(b.peak, a.peak), cmp.Compare(len(b.runs), len(a.runs)))
		})
	}
	for rank, c := range charts {
		c.dropped = rank >= MaxSeries
		if c.dropped {
			c.runs = nil
		} else if c.offered.Equal(at.now) {
			c.extend(uint32(at.from.Unix()), uint32(at.now.Unix()))
		}
	}
}

func (c *chart) extend(from, to uint32) {
	expired := 0
	for expired < len(c.runs) && to-c.runs[expired].to >= uint32(retention/time.Second) {
		expired++
	}
	c.runs = slices.Delete(c.runs, 0, expired)
	n := len(c.runs)
	if n > 0 && c.runs[n-1].to == from && c.runs[n-1].figures == c.next {
		c.runs[n-1].to = to
		return
	}
	if n == cap(c.runs) { // append would allocate up to twice what an hour needs
		c.runs = append(make([]run, 0, min(2*n+1, max(maxRuns, n+1))), c.runs...)
	}
	c.runs = append(c.runs, run{from, to, c.next})
}

// window returns the points of the span that ends at end, from the first known one on. c may be nil.
func (c *chart) window(end time.Time, span time.Duration, names columns) *control.History {
	out := &control.History{End: end.UTC(), StepSeconds: Step.Seconds(), Series: map[string][]*float32{}}
	if c == nil {
		return out
	}
	if c.dropped {
		out.OmittedBeyond = MaxSeries
	}
	runs := c.runs
	for t := end.Add(Step - span); !t.After(end); t = t.Add(Step) {
		second := uint32(t.Unix())
		for len(runs) > 0 && runs[0].to < second {
			runs = runs[1:]
		}
		known := len(runs) > 0 && runs[0].from < second
		if !known && len(out.Series) == 0 {
			continue
		}
		for name, i := range names {
			var value *float32
			if known && runs[0].figures[i] != unknown {
				value = new(runs[0].figures[i])
			}
			out.Series[name] = append(out.Series[name], value)
		}
	}
	return out
}
