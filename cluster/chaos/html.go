// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"math"
	"strings"
)

//go:embed report.html.tmpl
var pageTemplate string

// The size of a chart's plot area, in pixels. Long runs get wider charts.
const (
	chartHeight    = 180.0
	minChartWidth  = 1040.0
	minSecondWidth = 3.0
)

// page lays out a report. Its charts share the time axis.
type page struct {
	*Report
	Command string
	Width   float64
}

type chart struct {
	Title string
	Top   int
	Ticks []tick
	Paths []string // one for each workload
}

type tick struct {
	At    float64
	Label string
}

// WriteHTML writes the report as a self-contained page. It shows command as the way to repeat the run.
func (r *Report) WriteHTML(w io.Writer, command string) error {
	t, err := template.New("report").Funcs(template.FuncMap{
		"clock":  clock,
		"add":    func(a, b float64) float64 { return a + b },
		"length": func(f Fault) float64 { return f.End - f.Start },
	}).Parse(pageTemplate)
	if err != nil {
		return err
	}
	return t.Execute(w, page{r, command, math.Round(max(minChartWidth, minSecondWidth*r.Seconds))})
}

// X converts seconds to pixels.
func (p page) X(seconds float64) float64 {
	return math.Round(10*p.Width*seconds/max(p.Seconds, 1)) / 10
}

func (p page) TimeTicks() (ticks []tick) {
	step := 30.0
	if p.Seconds < 100 {
		step = 5
	}
	for s := 0.0; s <= p.Seconds; s += step {
		ticks = append(ticks, tick{p.X(s), clock(s)})
	}
	return ticks
}

// FaultLabels places each fault's name at its start, or just after the previous name.
func (p page) FaultLabels() (labels []tick) {
	const lineHeight = 11
	at := 0.0
	for _, f := range p.Faults {
		at = max(at, p.X(f.Start)) + lineHeight
		labels = append(labels, tick{at - 2, f.Kind})
	}
	return labels
}

func (p page) Charts() []chart {
	rate := chart{Title: "Successful operations per second"}
	latency := chart{Title: "Slowest operation", Top: chartHeight + 50}
	highest := 1.0
	for _, s := range p.Workloads {
		for _, n := range s.throughput {
			highest = max(highest, n)
		}
	}
	unit := math.Pow10(max(0, int(math.Log10(highest/5))))
	step := unit * math.Ceil(highest/5/unit)
	for i, label := range []string{"1 ms", "10 ms", "100 ms", "1 s", "10 s", "100 s"} {
		y := chartHeight * float64(5-i) / 5
		rate.Ticks = append(rate.Ticks, tick{y, fmt.Sprintf("%.0f", step*float64(i))})
		latency.Ticks = append(latency.Ticks, tick{y, label})
	}
	for _, s := range p.Workloads {
		rate.Paths = append(rate.Paths, p.path(s.throughput, func(n float64) float64 { return n / step / 5 }))
		latency.Paths = append(latency.Paths, p.path(s.slowest, func(ms float64) float64 { return math.Log10(ms) / 5 }))
	}
	return []chart{rate, latency}
}

// path draws one value per second. scale maps a value to a fraction of the chart's height. If that
// is infinite, as for the latency of a second without operations, the line has a gap.
func (p page) path(values []float64, scale func(float64) float64) string {
	var b strings.Builder
	pen := 'M'
	for second, v := range values {
		if math.IsInf(scale(v), 0) {
			pen = 'M'
			continue
		}
		fmt.Fprintf(&b, "%c%v %.1fh0", pen, p.X(float64(second)+0.5), chartHeight*(1-min(max(scale(v), 0), 1)))
		pen = 'L'
	}
	return b.String()
}
