// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"margay.dev/bench/internal/table"
)

// choose returns the rows and cells to measure. only lists row ids, their prefixes and cell ids; if
// it is empty, the report's rows are chosen. all adds the rows and cells that the report omits.
func choose(plan []row, only string, all bool) ([]row, error) {
	wanted := map[string]bool{} // rows and cells
	for name := range strings.SplitSeq(only, ",") {
		name = strings.TrimSpace(name)
		found := name == ""
		for _, r := range plan {
			switch {
			case only == "" && (all || r.Group != ""), r.ID == name, strings.HasPrefix(r.ID, name+"-"):
				found, wanted[r.ID] = true, true
				for _, id := range r.needed(all) {
					wanted[id] = true
				}
			case slices.ContainsFunc(r.cells, func(c cell) bool { return c.ID == name }):
				found, wanted[name] = true, true
			}
		}
		if !found {
			return nil, fmt.Errorf("-only %q: no such row or cell; -list shows them", name)
		}
	}
	var rows []row
	for _, r := range plan {
		if r = r.restricted(wanted); wanted[r.ID] || len(r.cells) > 0 {
			rows = append(rows, r)
		}
	}
	return rows, nil
}

// needed returns the cells that a row uses, including those that it shares with earlier rows.
func (r row) needed(all bool) (ids []string) {
	for _, c := range r.Comparisons {
		ids = append(ids, c.QUIC, c.TLS, c.Against, cmp.Or(c.AgainstTLS, c.Against))
	}
	if len(ids) > 0 && !all {
		return ids
	}
	for _, c := range r.cells {
		ids = append(ids, c.ID)
	}
	for _, s := range r.Shown {
		ids = append(ids, s.Value.Cell)
	}
	for _, c := range r.Claims {
		ids = append(ids, operands(c)...)
	}
	return ids
}

func operands(c table.Claim) (ids []string) {
	for _, o := range append([]table.Operand{c.Against, c.Plus}, c.Of...) {
		if o.Cell != "" {
			ids = append(ids, o.Cell)
		}
	}
	return ids
}

// restricted returns the row with only the wanted cells, and the claims that they decide.
func (r row) restricted(wanted map[string]bool) row {
	unwanted := func(id string) bool { return !wanted[id] }
	r.partial = slices.ContainsFunc(r.needed(false), unwanted)
	r.cells = slices.DeleteFunc(slices.Clone(r.cells), func(c cell) bool { return unwanted(c.ID) })
	r.Cells = slices.DeleteFunc(slices.Clone(r.Cells), func(c table.Cell) bool { return unwanted(c.ID) })
	r.Claims = slices.DeleteFunc(slices.Clone(r.Claims), func(c table.Claim) bool { return slices.ContainsFunc(operands(c), unwanted) })
	if r.partial {
		r.Comparisons = nil
	}
	return r
}
