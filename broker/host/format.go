// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// Format returns the format version that the host may write. It never falls, and is safe for concurrent use.
func (h *Host) Format() control.Format {
	return max(control.Format(h.format.Load()), control.FormatMinimum)
}

// noteFormat adopts the catalog's format version, and records it or the next one in the data directory. If that
// fails, the next change of the catalog tries again.
func (h *Host) noteFormat(change *brokerapi.Change) {
	h.format.Store(int64(max(h.Format(), change.Format)))
	h.recordFormat(max(h.Format(), change.NextFormat))
}

// recordFormat records a version in the data directory, and logs the first of a series of failures.
func (h *Host) recordFormat(version control.Format) {
	err := h.cfg.Dir.RaiseFormat(int(version))
	if err != nil && !h.formatFailed {
		h.log.Error("cannot record the format version in the data directory; no shard opens without it", "format", version, "error", err)
	}
	h.formatFailed = err != nil
}

// formatUnrecorded reports whether the data directory lacks [Host.Format]. No shard may open until it has
// it: a release without that version would open the directory, and take the new batches for damage.
func (h *Host) formatUnrecorded() bool { return h.cfg.Dir.Format() < int(h.Format()) }
