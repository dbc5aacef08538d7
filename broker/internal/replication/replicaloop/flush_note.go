// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"time"

	"margay.dev/storage"
)

// A log that becomes idle takes one more turn, in which it notes its last flush. It then needs no timer.

// flushNotePause returns how long the log's flush note can go without a turn.
func (l *localLog) flushNotePause() time.Duration {
	if disk, ok := l.stored.(*storage.Disk); ok {
		if due := disk.FlushNoteDue(); !due.IsZero() {
			return due.Sub(l.store.Clock())
		}
	}
	return untilWoken
}

// keepFlushNote calls [storage.Disk.CatchUpFlushNote] if that is due. It calls mayBlock before it writes.
func (l *localLog) keepFlushNote(mayBlock func()) {
	if disk, ok := l.stored.(*storage.Disk); ok && l.flushNotePause() <= 0 {
		mayBlock()
		disk.CatchUpFlushNote()
	}
}
