// SPDX-License-Identifier: Apache-2.0

package store

import (
	"margay.dev/controlplane/offsets"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// SkipOffsets makes the logs continue at [offsets.Floor], and reports whether that has changed any. The logs
// keep their versions: no setting has changed, and a client may hold one for a conditional update.
func (tx *Tx) SkipOffsets() (changed bool) {
	for _, l := range tx.Logs {
		if !l.Deleted && tx.RaiseSkip(&l.Log) {
			tx.PutLog(l)
			changed = true
		}
	}
	return changed
}

// RaiseSkip makes a log continue at [offsets.Floor], and reports whether that has changed it. The caller stores
// the log.
func (tx *Tx) RaiseSkip(l *control.Log) (changed bool) {
	floor := offsets.Floor(tx.Now())
	if !offsets.MaySkip(l) || l.SkipTo >= floor {
		return false
	}
	l.SkipTo = floor
	return true
}

// SkipOffsetsAfter makes a log continue after an offset that it has used, and after any that it may have used since.
func (tx *Tx) SkipOffsetsAfter(id batch.LogID, end uint64) {
	l := tx.Logs[id]
	if !offsets.MaySkip(&l.Log) {
		return
	}
	l.SkipTo = max(l.SkipTo, offsets.After(max(end, l.SkipTo), tx.Now()))
	l.Version = tx.next.Version
	tx.PutLog(l)
}

// FirstGeneration returns the generation from which a new log's shards count.
//
// A lock's fence begins with the generation. A cache of the same name may have existed, even in a history that a
// restore has lost, so a cache starts at the time in microseconds. Other logs count from zero, because an election
// does not raise the Kafka epoch of a generation that is a time.
func (tx *Tx) FirstGeneration(l *control.Log) uint64 {
	if l.Keep != control.KeepNewest || l.System() {
		return 0
	}
	return uint64(max(tx.Now().UnixMicro(), 0))
}

// endsRestoredImport reports whether a change ends an import in a cluster that may have lost logs. The lost
// history may have ended the same import, and written more records.
func (tx *Tx) endsRestoredImport(have, next *control.Log) bool {
	return tx.LostLogs && have.Importing() && !next.Importing()
}
