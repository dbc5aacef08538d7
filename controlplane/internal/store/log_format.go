// SPDX-License-Identifier: Apache-2.0

package store

import (
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// CheckSettings refuses a log with a setting that a process of the cluster might ignore or drop.
func (st *State) CheckSettings(l *control.Log) error {
	if l.MaxDedupIDs != 0 && st.Format < control.FormatFields {
		return code.New(code.Unsupported, "max_dedup_ids needs the cluster's format version %d: finish the upgrade first", control.FormatFields)
	}
	if l.Tiered && st.Format < control.FormatTiering {
		return code.New(code.Unsupported, "tiered needs the cluster's format version %d: finish the upgrade first", control.FormatTiering)
	}
	if l.Unmatched != "" && st.Format < control.FormatUnmatched {
		return code.New(code.Unsupported, "unmatched needs the cluster's format version %d: finish the upgrade first", control.FormatUnmatched)
	}
	if l.Importing() && st.Format < control.FormatImport {
		return code.New(code.Unsupported, "import_source needs the cluster's format version %d: finish the upgrade first", control.FormatImport)
	}
	if l.SkipTo > 0 && st.Format < control.FormatSkips {
		return code.New(code.Unsupported, "the log skips offsets, which needs format version %d: run `margay format raise %[1]d`", control.FormatSkips)
	}
	return nil
}
