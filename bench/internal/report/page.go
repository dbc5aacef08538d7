// SPDX-License-Identifier: Apache-2.0

package report

import (
	"cmp"
	_ "embed"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/template"

	"margay.dev/bench/internal/table"
)

//go:embed page.md.tmpl
var pageText string

// Page writes the Markdown page. It shows measurements only; targets are in [Report.Text].
func (r *Report) Page(w io.Writer) error { return r.render(w, "page") }

func (r *Report) render(w io.Writer, name string) error {
	t, err := template.New("page").Funcs(template.FuncMap{
		"micros": Micros, "plural": table.Plural, "median": median, "spread": spread,
		"groups": r.groups, "fewerRounds": r.fewerRounds, "row": r.row, "otherMachines": r.otherMachines, "mark": r.mark,
		"headlineMachines": r.headlineMachines, "headlineMark": r.headlineMark,
	}).Parse(pageText)
	if err != nil {
		return err
	}
	return t.ExecuteTemplate(w, name, r)
}

// group is the rows under one heading, by the table that shows them.
type group struct {
	Name                       string
	Ratios, Latencies, Figures []Section
	Notes                      []string
}

func (r *Report) groups() []group {
	var all []group
	for _, s := range r.Rows {
		name := cmp.Or(s.Group, "Other rows")
		i := slices.IndexFunc(all, func(g group) bool { return g.Name == name })
		if i < 0 {
			i, all = len(all), append(all, group{Name: name})
		}
		g := &all[i]
		switch {
		case len(s.Compared) > 0:
			g.Ratios = append(g.Ratios, s)
		case slices.ContainsFunc(s.Measured, func(c CellSpread) bool { return c.P50 > 0 }):
			g.Latencies = append(g.Latencies, s)
		default:
			g.Figures = append(g.Figures, s)
		}
		if s.Note != "" && !slices.Contains(g.Notes, s.Note) {
			g.Notes = append(g.Notes, s.Note)
		}
	}
	return all
}

func (r *Report) row(id string) *Section {
	if i := slices.IndexFunc(r.Rows, func(s Section) bool { return s.ID == id }); i >= 0 {
		return &r.Rows[i]
	}
	return nil
}

// otherMachine is a machine that measured some of the rows, and the footnote mark of those rows.
type otherMachine struct {
	Machine
	Mark string
}

func (r *Report) otherMachines() (all []otherMachine) {
	for _, s := range r.Rows {
		if s.Machine != nil && !slices.ContainsFunc(all, func(m otherMachine) bool { return m.Machine == *s.Machine }) {
			all = append(all, otherMachine{*s.Machine, strings.Repeat("†", len(all)+1)})
		}
	}
	return all
}

// machineOf returns the machine that measured a row.
func (r *Report) machineOf(s Section) Machine { return *cmp.Or(s.Machine, &r.Machine) }

// headlineMachines returns the machines that measured the README's rows. The first has no mark.
func (r *Report) headlineMachines() (all []otherMachine) {
	for _, s := range r.Rows {
		headline := s.ID == "replicated-failover"
		for _, c := range s.Compared {
			headline = headline || c.Headline
		}
		machine := r.machineOf(s)
		if headline && !slices.ContainsFunc(all, func(m otherMachine) bool { return m.Machine == machine }) {
			all = append(all, otherMachine{machine, strings.Repeat("†", len(all))})
		}
	}
	return all
}

// headlineMark returns the footnote mark of a row in the README.
func (r *Report) headlineMark(s Section) string {
	for _, m := range r.headlineMachines() {
		if m.Mark != "" && m.Machine == r.machineOf(s) {
			return " " + m.Mark
		}
	}
	return ""
}

// mark returns the footnote mark of a row from another machine.
func (r *Report) mark(s Section) string {
	for _, m := range r.otherMachines() {
		if s.Machine != nil && m.Machine == *s.Machine {
			return " " + m.Mark
		}
	}
	return ""
}

// fewerRounds returns a remark for a row that was measured less often than the report states.
func (r *Report) fewerRounds(s Section) string {
	n := 0
	for _, c := range s.Measured {
		n = max(n, c.N)
	}
	if n == 0 || n >= r.Rounds {
		return ""
	}
	return " (" + table.Plural(n, "round", "rounds") + ")"
}

// twoDigits formats a ratio with no more precision than a few rounds support.
func twoDigits(v float64) string {
	switch {
	case v >= 9.95:
		return fmt.Sprintf("%.0f", v)
	case v >= 0.995:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

func median(s table.Spread) string {
	if s.N == 0 {
		return "not measured"
	}
	return twoDigits(s.Median) + "x"
}

func spread(s table.Spread) string {
	if s.N < 2 {
		return ""
	}
	return " (" + twoDigits(s.Min) + "–" + twoDigits(s.Max) + ")"
}
