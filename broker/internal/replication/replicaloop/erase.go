// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"errors"
	"time"

	"margay.dev/storage/keyindex"
	"margay.dev/wire/control"
)

// A busy log deletes segments all the time, and each erasure rewrites the journal. So many deletions share one.
const (
	// journalKeepsDeleted is how long the journal may keep the records of a deleted segment.
	journalKeepsDeleted = 10 * time.Minute
	// journalShare is the part of a cache's longest compaction lag that also limits this time.
	journalShare = 16
)

// erasedCopies is what [Replica.eraseCopies] has last acted on.
type erasedCopies struct {
	start    uint64 // sequence at which the files begin
	settings *control.Log
}

// eraseCopies has the journal's copies of deleted segments erased. If the log is a cache with a longest compaction
// lag, it also removes a stale snapshot of the keys. A follower does not know why the start has moved, so every
// move counts.
func (r *Replica) eraseCopies() {
	if r.log.memory {
		return
	}
	next, _ := r.input()
	start := r.log.state().StartSequence
	if start == 0 || r.erased == (erasedCopies{start, next.settings}) {
		return
	}
	r.erased = erasedCopies{start, next.settings}
	r.store.EraseJournalWithin(journalKeepsDeleted)
	lag := next.settings.MaxCompactionLag()
	if next.settings.Keep != control.KeepNewest || lag == 0 {
		return
	}
	r.store.EraseJournalWithin(lag / journalShare)
	r.wake.MayBlock()
	err := keyindex.DropStale(r.log.opts.FS, r.log.opts.Dir, start)
	if err != nil && !errors.Is(err, keyindex.ErrSaving) { // a save checks its own snapshot
		r.log.opts.Logger.Warn("cannot remove a stale snapshot of the keys", "shard", r.ref.Shard, "error", err)
	}
}
