// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"errors"

	"margay.dev/storage/keyindex"
	"margay.dev/wire/control"
)

// journalShare is the part of a cache's longest compaction lag for which the journal may keep the records of a
// deleted segment. A busy cache deletes segments all the time, and each erasure rewrites the journal.
const journalShare = 16

// erasedCopies is what [Replica.eraseCopies] has last acted on.
type erasedCopies struct {
	start    uint64 // sequence at which the files begin
	settings *control.Log
}

// eraseCopies removes the copies that other files have of a cache's deleted segments, if the cache has a longest
// compaction lag. A follower does not know why the start has moved, so every move counts.
func (r *Replica) eraseCopies() {
	next, _ := r.input()
	if next.settings.Keep != control.KeepNewest || r.log.memory {
		return
	}
	start := r.log.state().StartSequence
	if start == 0 || r.erased == (erasedCopies{start, next.settings}) {
		return
	}
	r.erased = erasedCopies{start, next.settings}
	lag := next.settings.MaxCompactionLag()
	if lag == 0 {
		return
	}
	r.store.EraseJournalWithin(lag / journalShare)
	r.wake.MayBlock()
	err := keyindex.DropStale(r.log.opts.FS, r.log.opts.Dir, start)
	if err != nil && !errors.Is(err, keyindex.ErrSaving) { // a save checks its own snapshot
		r.log.opts.Logger.Warn("cannot remove a stale snapshot of the keys", "shard", r.ref.Shard, "error", err)
	}
}
