// SPDX-License-Identifier: Apache-2.0

package host

import "margay.dev/wire/control"

// Format returns the format version that the host may write. It never falls, and is zero if the control
// plane has announced none. It is safe for concurrent use.
func (h *Host) Format() control.Format { return control.Format(h.format.Load()) }

// noteFormat adopts the catalog's format version, and records it in the data directory. It must precede
// the opening of any shard of the change: an earlier release would take the new batches for damage, so it
// has to refuse the directory. The next change of the catalog repeats a failed attempt.
func (h *Host) noteFormat(change *control.Change) {
	record := max(change.Format, change.NextFormat)
	if change.Transactions { // a control plane without format versions announces only this
		record = max(record, control.FormatTransactions)
	}
	if err := h.cfg.Dir.RaiseFormat(int(record)); err != nil {
		h.log.Error("cannot record the format version in the data directory; do not start an earlier release on it",
			"format", record, "error", err)
	}
	h.format.Store(int64(max(h.Format(), change.Format)))
}
