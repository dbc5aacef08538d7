// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"strconv"

	"margay.dev/bench/internal/table"
)

// replaysAndLive returns the row for the latency of live traffic while the node reads history.
func (p planner) replaysAndLive() row {
	const id = "history-live"
	records := 2_000_000
	if p.quick {
		records = 50_000
	}
	number := func(name string) table.Operand { return table.Operand{Cell: id + "/" + mq, Extra: name} }
	median, all, alone := number(""), number("replay_rate"), number("alone_replay_rate")
	job := p.Driver("-measure", "replays", "-n", strconv.Itoa(records), "-duration", p.duration)
	r := named(table.Row{
		ID: id, What: "Publish to delivery, concurrently with 16 filtered replays of " + table.Count(records) + " records",
		Note: "A filtered replay selects one key of 10,000. Its rate counts the records that the broker examines.",
		Shown: []table.Shown{
			{System: "p99", Unit: "s", Value: number("p99_seconds")},
			{System: "median without replays", Unit: "s", Value: number("quiet_median_seconds")},
			{System: "the 16 replays", Unit: "/s", Value: all},
			{System: "one replay alone", Unit: "/s", Value: alone},
		},
		Claims: []table.Claim{{What: "median", Of: []table.Operand{median}, Number: 0.010, Unit: "s", AtMost: 1}},
	}, numberCell(mq, "median", "median_seconds", "s", job, ""))
	r.overBaseline = []table.Claim{
		{What: "the 16 replays over the baseline", Of: []table.Operand{all}, AtLeast: 0.6},
		{What: "one replay alone over the baseline", Of: []table.Operand{alone}, AtLeast: table.Near},
	}
	return r
}

// withBaseline adds to a row of one cell the same cell for another margay binary, and the claims about it.
func (p planner) withBaseline(r row, binary string) row {
	ours := r.cells[0]
	old := ours
	old.ID, old.System, old.job = ours.ID+"-baseline", "baseline "+ours.System, p.WithMargay(ours.job, binary)
	r.cells, r.Cells = []cell{ours, old}, []table.Cell{ours.Cell, old.Cell}
	r.Shown = slices.Clone(r.Shown)
	for _, s := range r.Shown {
		s.System, s.Value.Cell = "baseline "+s.System, old.ID
		r.Shown = append(r.Shown, s)
	}
	r.Claims = slices.Clone(r.Claims)
	for _, c := range r.overBaseline {
		c.Against = table.Operand{Cell: old.ID, Extra: c.Of[0].Extra}
		r.Claims = append(r.Claims, c)
	}
	return r
}
