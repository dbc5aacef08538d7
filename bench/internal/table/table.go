// SPDX-License-Identifier: Apache-2.0

// Package table defines benchmark targets and evaluates them from samples. Ratios are always taken
// within one round.
package table

import (
	"slices"
)

// Near is the ratio that counts as a tie, because machine noise exceeds the difference.
const Near = 0.95

// Cell is one measurement that is taken once in each round.
type Cell struct {
	ID     string `json:"id"`
	System string `json:"system"` // as the report names it
	Unit   string `json:"unit"`
}

// Sample is a cell in one round.
type Sample struct {
	Cell  string  `json:"cell"`
	Round int     `json:"round"`
	Value float64 `json:"value"`
	// Extra holds additional values, by name.
	Extra map[string]float64 `json:"extra,omitempty"`
	// Stormy is set if every try was disturbed by machine noise. The sample is the last try.
	Stormy bool `json:"stormy,omitempty"`
}

// Names of extra values that tables show.
const (
	ServerCPU = "server_cpu_us_per_message"
	ClientCPU = "client_cpu_us_per_message"
	P50       = "p50_us"
	P99       = "p99_us"
	P999      = "p999_us"
	ServerRSS = "server_rss_bytes"
)

// Operand selects a cell's main value, or a named extra one.
type Operand struct {
	Cell  string `json:"cell"`
	Extra string `json:"extra,omitempty"`
}

func (o Operand) of(s Sample) (float64, bool) {
	if o.Extra == "" {
		return s.Value, true
	}
	v, ok := s.Extra[o.Extra]
	return v, ok
}

// Claim compares one value with another, or with a number.
type Claim struct {
	What string `json:"what"`
	// Of is the subject of the claim. If there are several, the one with the best median counts.
	Of []Operand `json:"of"`
	// Against is the divisor, and Plus is added to it. If Against has no cell, Number is the
	// divisor.
	Against Operand `json:"against"`
	Plus    Operand `json:"plus,omitzero"`
	Margin  float64 `json:"margin,omitempty"` // also added to Against, in its unit
	Number  float64 `json:"number,omitempty"`
	Unit    string  `json:"unit,omitempty"` // unit of Number
	// AtLeast and AtMost bound the ratio. Exactly one is set.
	AtLeast float64 `json:"at_least,omitempty"`
	AtMost  float64 `json:"at_most,omitempty"`
	// Also marks a claim that is shown but does not affect its row's verdict.
	Also bool `json:"also,omitempty"`
}

// Shown is a value from this row or an earlier one that the row's table shows in addition to its
// own cells.
type Shown struct {
	System string  `json:"system"`
	Unit   string  `json:"unit"`
	Value  Operand `json:"value"`
}

// Row is a set of cells that are measured round-robin, and the claims about them.
type Row struct {
	ID    string  `json:"id"`
	What  string  `json:"what"`
	Cells []Cell  `json:"cells"`
	Shown []Shown `json:"shown,omitempty"`
	// Claims may name cells of earlier rows.
	Claims []Claim `json:"claims,omitempty"`
	// Rounds limits the rounds in which the row is measured; 0 means all.
	Rounds int    `json:"rounds,omitempty"`
	Note   string `json:"note,omitempty"`
	// Group is the row's heading in the report. Rows without one are measured only on request.
	Group       string       `json:"group,omitempty"`
	Comparisons []Comparison `json:"-"`
}

// Comparison is a line of the report: Margay's rate for clients of each transport against another system's.
type Comparison struct {
	What string `json:"what"`
	// QUIC, TLS and Against are cells of the row.
	QUIC    string `json:"quic"`
	TLS     string `json:"tls"`
	Against string `json:"against"`
	// AgainstTLS replaces Against for the TLS cell, if Margay is compared with itself on one shard.
	AgainstTLS string `json:"against_tls,omitempty"`
	// Brokers names the transport between Margay's brokers. It is empty for a single node.
	Brokers string `json:"brokers,omitempty"`
	// Headline puts the line in the project's README.
	Headline bool `json:"headline,omitempty"`
}

// Spread summarizes the values of several rounds.
type Spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
	N      int     `json:"n"`
}

// SpreadOf summarizes values. For an even count, the median is the mean of the middle two.
func SpreadOf(values []float64) Spread {
	if len(values) == 0 {
		return Spread{}
	}
	v := slices.Sorted(slices.Values(values))
	s := Spread{Min: v[0], Max: v[len(v)-1], N: len(v), Median: v[len(v)/2]}
	if len(v)%2 == 0 {
		s.Median = (v[len(v)/2-1] + v[len(v)/2]) / 2
	}
	return s
}

// Verdict is the result of a claim.
type Verdict string

// The verdicts. A claim is open if one of its sides was not measured. A row is partly met if only
// some of its claims are.
const (
	Met    Verdict = "met"
	Partly Verdict = "met in part"
	NotMet Verdict = "not met"
	Open   Verdict = "not measured"
)

// Outcome is a claim with its measurements.
type Outcome struct {
	Claim   Claim   `json:"claim"`
	Of      Operand `json:"of"`    // the one that counted
	Ratio   Spread  `json:"ratio"` // spread of the ratios of the rounds
	Verdict Verdict `json:"verdict"`
}

// Samples holds the samples of a run.
type Samples []Sample

// Values returns an operand's values, in order of round.
func (s Samples) Values(o Operand) []float64 {
	var v []float64
	for _, x := range s {
		if x.Cell == o.Cell {
			if value, ok := o.of(x); ok {
				v = append(v, value)
			}
		}
	}
	return v
}

// Ratio summarizes the ratios of two cells, each taken within one round.
func (s Samples) Ratio(of, against string) Spread {
	return SpreadOf(s.ratios(Operand{Cell: of}, Operand{Cell: against}, Operand{}, 0))
}

// ratios divides within each round, so that a slow period of the machine affects both sides.
func (s Samples) ratios(of, against, plus Operand, margin float64) []float64 {
	below := s.byRound(against)
	if plus.Cell != "" {
		more := s.byRound(plus)
		for round := range below {
			if more[round] > 0 {
				below[round] += more[round]
			} else {
				delete(below, round) // the divisor is incomplete
			}
		}
	}
	var r []float64
	for _, x := range s {
		v, ok := of.of(x)
		if d := below[x.Round]; ok && x.Cell == of.Cell && d > 0 {
			r = append(r, v/(d+margin))
		}
	}
	return r
}

// byRound returns an operand's values by round.
func (s Samples) byRound(o Operand) map[int]float64 {
	v := map[int]float64{}
	for _, x := range s {
		if value, ok := o.of(x); ok && x.Cell == o.Cell {
			v[x.Round] = value
		}
	}
	return v
}

// Decide compares a claim with the samples.
func (c Claim) Decide(s Samples) Outcome {
	o := Outcome{Claim: c, Verdict: Open, Of: c.best(s)}
	if c.Against.Cell != "" {
		o.Ratio = SpreadOf(s.ratios(o.Of, c.Against, c.Plus, c.Margin))
	} else {
		var r []float64
		for _, v := range s.Values(o.Of) {
			r = append(r, v/c.Number)
		}
		o.Ratio = SpreadOf(r)
	}
	if o.Ratio.N == 0 {
		return o
	}
	switch {
	case c.AtMost > 0 && o.Ratio.Median <= c.AtMost, c.AtMost == 0 && o.Ratio.Median >= c.AtLeast:
		o.Verdict = Met
	default:
		o.Verdict = NotMet
	}
	return o
}

// best returns the measured operand with the best median.
func (c Claim) best(s Samples) Operand {
	best := c.Of[0]
	var found bool
	var value float64
	for _, o := range c.Of {
		m := SpreadOf(s.Values(o))
		if m.N == 0 {
			continue
		}
		if !found || (c.AtMost == 0 && m.Median > value) || (c.AtMost > 0 && m.Median < value) {
			best, value, found = o, m.Median, true
		}
	}
	return best
}

// RowVerdict combines the outcomes that count towards a row.
func RowVerdict(outcomes []Outcome) Verdict {
	n := map[Verdict]int{}
	for _, o := range outcomes {
		if !o.Claim.Also {
			n[o.Verdict]++
		}
	}
	switch {
	case n[NotMet] > 0:
		return NotMet
	case n[Met] == 0:
		return Open
	case n[Open] > 0:
		return Partly
	}
	return Met
}

// Order returns the order of n cells in a round. Each round starts one cell later, so that no cell
// is always first or always follows the same one.
func Order(n, round int) []int {
	order := make([]int, n)
	for i := range order {
		at := i
		if round/max(n, 1)%2 == 1 {
			at = n - 1 - i // after every cell has been first, reverse the order
		}
		order[i] = (at + round) % n
	}
	return order
}
