// SPDX-License-Identifier: Apache-2.0

// Package report renders a comparison as a terminal table, a Markdown page, a plot and JSON.
package report

import (
	"cmp"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"margay.dev/bench/internal/rounds"
	"margay.dev/bench/internal/table"
)

// Report is a run's results and the conditions needed to judge them.
type Report struct {
	When    time.Time `json:"when"`
	Took    string    `json:"took"`
	Command string    `json:"command"` // the command that produced the report
	Rounds  int       `json:"rounds"`
	Cell    string    `json:"cell"`  // how long a cell is measured
	Procs   string    `json:"procs"` // GOMAXPROCS of every process
	Machine Machine   `json:"machine"`
	// Guide is the link to the page that explains the report. It is empty if that is in the same
	// directory.
	Guide string `json:"-"`
	// Systems lists the names and versions of the measured systems.
	Systems []System    `json:"systems"`
	Rows    []Section   `json:"rows"`
	Log     *rounds.Log `json:"log"`
	// Quick marks a smoke test, whose figures mean nothing.
	Quick bool `json:"quick,omitempty"`
	// Reruns are later runs that replaced some of the rows.
	Reruns []Rerun `json:"reruns,omitempty"`
}

// System describes a measured system and its configuration.
type System struct {
	Name    string `json:"name"`
	Version string `json:"version"`
	Tuning  string `json:"tuning"`
}

// Section is a row with its outcomes.
type Section struct {
	table.Row
	Outcomes []Outcome     `json:"outcomes,omitempty"`
	Verdict  table.Verdict `json:"verdict,omitempty"`
	Measured []CellSpread  `json:"measured"`
	Compared []Compared    `json:"compared,omitempty"`
	// Machine is set if the row was measured on another machine than the rest of the report.
	Machine *Machine `json:"machine,omitempty"`
}

// Compared is a comparison with its measured ratios.
type Compared struct {
	table.Comparison
	QUICRatio table.Spread `json:"quic_ratio"`
	TLSRatio  table.Spread `json:"tls_ratio"`
}

// Rival names what a comparison of the row divides by.
func (s Section) Rival(c Compared) string {
	if c.AgainstTLS != "" {
		return "Margay, one shard"
	}
	return s.Cell(c.Against).System
}

// Cell returns the measurements of one of the row's cells.
func (s Section) Cell(id string) CellSpread {
	for _, c := range s.Measured {
		if c.ID == id {
			return c
		}
	}
	return CellSpread{}
}

// CellSpread summarizes a cell over the rounds.
type CellSpread struct {
	table.Cell
	table.Spread
	ServerCPU float64 `json:"server_cpu_us,omitempty"`
	ClientCPU float64 `json:"client_cpu_us,omitempty"`
	P50       float64 `json:"p50_us,omitempty"`
	P99       float64 `json:"p99_us,omitempty"`
	P999      float64 `json:"p999_us,omitempty"`
	Stormy    int     `json:"stormy,omitempty"`
	Missing   string  `json:"missing,omitempty"`
}

// Sections evaluates the rows' claims.
func Sections(rows []table.Row, l *rounds.Log) []Section {
	samples := l.Samples()
	var all []Section
	for _, r := range rows {
		s := Section{Row: r}
		for _, c := range r.Cells {
			at := func(extra string) float64 {
				return table.SpreadOf(samples.Values(table.Operand{Cell: c.ID, Extra: extra})).Median
			}
			cs := CellSpread{
				Cell: c, Spread: table.SpreadOf(samples.Values(table.Operand{Cell: c.ID})), Missing: l.Missing[c.ID],
				ServerCPU: at(table.ServerCPU), ClientCPU: at(table.ClientCPU), P50: at(table.P50), P99: at(table.P99), P999: at(table.P999),
			}
			for _, x := range samples {
				if x.Cell == c.ID && x.Stormy {
					cs.Stormy++
				}
			}
			s.Measured = append(s.Measured, cs)
		}
		for _, x := range r.Shown {
			c := table.Cell{ID: x.Value.Cell + "#" + x.Value.Extra, System: x.System, Unit: x.Unit}
			s.Measured = append(s.Measured, CellSpread{Cell: c, Spread: table.SpreadOf(samples.Values(x.Value))})
		}
		for _, c := range r.Comparisons {
			s.Compared = append(s.Compared, Compared{c, samples.Ratio(c.QUIC, c.Against), samples.Ratio(c.TLS, cmp.Or(c.AgainstTLS, c.Against))})
		}
		var decided []table.Outcome
		for _, c := range r.Claims {
			o := c.Decide(samples)
			s.Outcomes, decided = append(s.Outcomes, Outcome{o}), append(decided, o)
		}
		if len(r.Claims) > 0 {
			s.Verdict = table.RowVerdict(decided)
		}
		all = append(all, s)
	}
	return all
}

// Text writes the table for a terminal.
func (r *Report) Text(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, s := range r.Rows {
		_, _ = fmt.Fprintf(t, "\n%s\n", s.What)
		for _, c := range s.Measured {
			_, _ = fmt.Fprintf(t, "  %s\t%s\t%s\t%s\t%s\n", c.System, c.Value(), c.Range(), latency(c), serverCPU(c))
		}
		for _, o := range s.Outcomes {
			_, _ = fmt.Fprintf(t, "  %s\t%s\t%s\twant %s\t%s\n", o.Claim.What, o.Measured(), o.Range(), o.Want(), o.Says())
		}
	}
	_, _ = fmt.Fprintf(t, "\n%s\n", r.Summary())
	if err := t.Flush(); err != nil { // the writer keeps the first error
		return fmt.Errorf("write table: %w", err)
	}
	return nil
}

func latency(c CellSpread) string {
	if c.P50 == 0 {
		return ""
	}
	return fmt.Sprintf("p50 %s p99 %s", Micros(c.P50), Micros(c.P99))
}

func serverCPU(c CellSpread) string {
	if c.ServerCPU == 0 {
		return ""
	}
	return "server " + Micros(c.ServerCPU) + " CPU each"
}

// Micros formats microseconds.
func Micros(us float64) string {
	switch {
	case us >= 1e6:
		return fmt.Sprintf("%.2f s", us/1e6)
	case us >= 1e3:
		return fmt.Sprintf("%.2f ms", us/1e3)
	case us >= 10:
		return fmt.Sprintf("%.0f µs", us)
	}
	return fmt.Sprintf("%.2f µs", us)
}

// Value returns the median, or the reason why there is none.
func (c CellSpread) Value() string {
	if c.N == 0 {
		if c.Missing != "" {
			return "left out"
		}
		return "not measured"
	}
	return table.Format(c.Median, c.Unit)
}

// Range formats the minimum and the maximum.
func (c CellSpread) Range() string {
	if c.N < 2 {
		return ""
	}
	s := table.Format(c.Min, c.Unit) + " – " + table.Format(c.Max, c.Unit)
	if c.Stormy > 0 {
		s += fmt.Sprintf(" (%d noisy)", c.Stormy)
	}
	return s
}

// Tally counts the rows by verdict.
func (r *Report) Tally() map[table.Verdict]int {
	n := map[table.Verdict]int{}
	for _, s := range r.Rows {
		if len(s.Claims) > 0 {
			n[s.Verdict]++
		}
	}
	return n
}

// Summary returns a one-line summary.
func (r *Report) Summary() string {
	n := r.Tally()
	return fmt.Sprintf("%s met, %d in part (the rest of them not measured), %d not met, %d not measured; %s, %s kept (%d of them noisy), "+
		"%d discarded and repeated.",
		table.Plural(n[table.Met], "row", "rows"), n[table.Partly], n[table.NotMet], n[table.Open], table.Plural(r.Rounds, "round", "rounds"),
		table.Plural(len(r.Log.Records), "measurement", "measurements"), r.Log.Stormy, r.Log.Discarded)
}

// Outcome is an evaluated claim, with methods that format it.
type Outcome struct{ table.Outcome }

// Measured formats the outcome's ratio, or its value if the target is a number.
func (o Outcome) Measured() string {
	if o.Ratio.N == 0 {
		return "not measured"
	}
	return o.show(o.Ratio.Median)
}

// Range formats the lowest and the highest ratio of the rounds.
func (o Outcome) Range() string {
	if o.Ratio.N < 2 {
		return ""
	}
	return o.show(o.Ratio.Min) + " – " + o.show(o.Ratio.Max)
}

// Want formats the target.
func (o Outcome) Want() string {
	if o.Claim.AtMost > 0 {
		return "at most " + o.show(o.Claim.AtMost)
	}
	return o.show(o.Claim.AtLeast)
}

// Says formats the verdict.
func (o Outcome) Says() string {
	s := string(o.Verdict)
	if o.Claim.Also {
		s += " (informational)"
	}
	return s
}

func (o Outcome) show(v float64) string {
	if o.Claim.Against.Cell != "" {
		return table.Ratio(v)
	}
	return table.Format(v*o.Claim.Number, o.Claim.Unit)
}
