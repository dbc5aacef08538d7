// SPDX-License-Identifier: Apache-2.0

package report

import (
	"margay.dev/bench/internal/table"
)

// Outcome is a claim that was decided, with words for it.
type Outcome struct{ table.Outcome }

// Measured is the outcome's ratio, or the value itself where it is compared with a number.
func (o Outcome) Measured() string {
	if o.Ratio.N == 0 {
		return "not measured"
	}
	return o.show(o.Ratio.Median)
}

// Range is from the least ratio of a round to the most.
func (o Outcome) Range() string {
	if o.Ratio.N < 2 {
		return ""
	}
	return o.show(o.Ratio.Min) + " – " + o.show(o.Ratio.Max)
}

// Want is the target.
func (o Outcome) Want() string {
	if o.Claim.AtMost > 0 {
		return "at most " + o.show(o.Claim.AtMost)
	}
	return o.show(o.Claim.AtLeast)
}

// Says is the verdict in words.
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
