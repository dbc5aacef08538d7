// SPDX-License-Identifier: Apache-2.0

package report

import (
	"maps"
	"slices"
	"time"

	"margay.dev/bench/internal/rounds"
)

// Rerun describes a run that was merged into a report.
type Rerun struct {
	When    time.Time `json:"when"`
	Command string    `json:"command"`
	Systems []System  `json:"systems"`
}

// Merged returns a copy of r with the rows that next has attempted. It replaces whole rows, so a
// ratio never mixes two runs. Rows from another machine name it.
func (r *Report) Merged(next *Report) *Report {
	merged, log := *r, *r.Log
	merged.Guide, merged.Log, merged.Rows = next.Guide, &log, slices.Clone(r.Rows)
	merged.Reruns = append(slices.Clone(r.Reruns), Rerun{next.When, next.Command, next.Systems})
	replaced := map[string]bool{}
	for _, s := range next.Rows {
		if !slices.ContainsFunc(s.Measured, next.attempted) {
			continue
		}
		if next.Machine != r.Machine {
			s.Machine = &next.Machine
		}
		i := slices.IndexFunc(merged.Rows, func(old Section) bool { return old.ID == s.ID })
		if i < 0 {
			merged.Rows = append(merged.Rows, s)
			continue
		}
		for _, c := range merged.Rows[i].Cells {
			replaced[c.ID] = true
		}
		merged.Rows[i] = s
	}
	log.Records = slices.DeleteFunc(slices.Clone(log.Records), func(x rounds.Record) bool { return replaced[x.Cell] })
	log.Faults = slices.DeleteFunc(slices.Clone(log.Faults), func(x rounds.Fault) bool { return replaced[x.Cell] })
	log.Records, log.Faults = append(log.Records, next.Log.Records...), append(log.Faults, next.Log.Faults...)
	log.About, log.Missing = mergeCells(log.About, next.Log.About, replaced), mergeCells(log.Missing, next.Log.Missing, replaced)
	log.Discarded, log.Waited, log.Stormy = log.Discarded+next.Log.Discarded, log.Waited+next.Log.Waited, 0
	for _, x := range log.Records {
		if x.Stormy {
			log.Stormy++
		}
	}
	return &merged
}

func (r *Report) attempted(c CellSpread) bool {
	return c.N > 0 || c.Missing != "" || slices.ContainsFunc(r.Log.Faults, func(f rounds.Fault) bool { return f.Cell == c.ID })
}

func mergeCells[V any](old, next map[string]V, replaced map[string]bool) map[string]V {
	merged := map[string]V{}
	for cell, v := range old {
		if !replaced[cell] {
			merged[cell] = v
		}
	}
	maps.Copy(merged, next)
	return merged
}
