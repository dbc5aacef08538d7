// SPDX-License-Identifier: Apache-2.0

package store

import "margay.dev/wire/control"

// hasWeakDurability reports whether a crash or a failover can remove records that a log's groups have
// delivered. A log in memory has no groups.
func hasWeakDurability(l *control.Log) bool {
	if l.Storage == control.StorageMemory {
		return false
	}
	return l.Fsync != control.FsyncAlways || l.Replicas > 1 && l.Ack != control.AckQuorum
}

// ForkLogs sets [control.Log.Forked] in every log, and reports whether that has changed any. The logs
// keep their versions: no setting has changed, and a client may hold one for a conditional update.
func (tx *Tx) ForkLogs() (changed bool) {
	for _, l := range tx.Logs {
		if l.Forked || l.Deleted {
			continue
		}
		l.Forked = true
		tx.PutLog(l)
		changed = true
	}
	return changed
}
