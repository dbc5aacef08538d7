// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"path"
	"slices"
	"sync/atomic"

	"margay.dev/storage"
	"margay.dev/storage/segment"
)

// SegmentOf returns the damaged file if it is a segment, and otherwise "". damage may be nil.
func SegmentOf(damage *storage.CorruptError) string {
	if damage == nil {
		return ""
	}
	if _, suffix, ok := segment.ParseName(path.Base(damage.File)); !ok || suffix != segment.Suffix {
		return ""
	}
	return damage.File
}

// ForgetDeleted clears recorded damage if its segment has been deleted from log.
func ForgetDeleted(damage *atomic.Pointer[storage.CorruptError], log storage.Log) {
	d := damage.Load()
	if d == nil {
		return
	}
	isDamaged := func(s storage.SegmentInfo) bool { return segment.Name(s.BaseSequence) == path.Base(d.File) }
	if !slices.ContainsFunc(log.Segments(), isDamaged) {
		damage.Store(nil)
	}
}
