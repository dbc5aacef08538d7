// SPDX-License-Identifier: Apache-2.0

package report

import (
	"margay.dev/bench/internal/table"
)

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
