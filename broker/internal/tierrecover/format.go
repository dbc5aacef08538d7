// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"fmt"
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file finds the format version that a recovered history needs. The objects may come from a cluster with
// a higher version than this one's, and a log's settings do not show what its groups have used.

// formatOf returns the version that a batch needs, or 0 if a cluster reaches that by itself. A checkpoint
// lists the skips, groups and calls of earlier segments, so a history's last object is enough.
func formatOf(b batch.Batch) (needed control.Format, _ error) {
	if b.IsSkip() {
		return control.FormatSkips, nil
	}
	entries, err := b.Entries()
	for _, e := range entries {
		needed = max(needed, formatOfEntry(e))
	}
	return needed, err
}

// formatOfEntry leaves out verdicts, because a seed stores those in the form of the lowest version.
func formatOfEntry(e batch.Entry) control.Format {
	switch e := e.(type) {
	case batch.Skipped:
		return control.FormatSkips
	case batch.Dropped:
		return control.FormatUnmatched
	case batch.Group:
		if e.Settings.Throttle != nil {
			return control.FormatThrottles
		}
		if e.Settings.DeleteAfter != nil {
			return control.FormatTemporaryGroups
		}
		if e.Settings.Filter != nil {
			return control.FormatGroupFilters
		}
	case batch.Calls:
		return control.FormatCalls
	case batch.Reply:
		if e.ErrorType != "" {
			return control.FormatErrorReplies
		}
		return control.FormatCalls
	case batch.Outcomes:
		if slices.ContainsFunc(e.Rows, func(o batch.Outcome) bool { return o.State == batch.CallErrored }) {
			return control.FormatErrorReplies
		}
		return control.FormatCalls
	}
	return 0
}

// checkFormat refuses a history that release 0.10 cannot read, if the control plane is of that release. It
// would commit the recovery without raising the version.
func (p *preparation) checkFormat(h *history) error {
	if h.format <= control.FormatCalls || p.order.RaisesFormat {
		return nil
	}
	return fmt.Errorf("it needs format version %d, but the control plane runs an earlier release: upgrade it", h.format)
}
