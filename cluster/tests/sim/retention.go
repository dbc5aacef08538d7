// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file checks why a log's start moves. The histories of caches and queues check compaction.

// retention holds what a stream's limits have allowed so far.
type retention struct {
	maxAge   time.Duration            // the lowest that was ever set
	maxBytes int64                    // likewise
	sent     map[uint64]time.Duration // when each acknowledged record was created, by offset
	aged     []agedRange
}

// agedRange is a range of offsets that only the age limit may have deleted.
type agedRange struct {
	from, to uint64
	at       time.Duration
}

// noteDecision records a committed entry that moves the log's start or local start. A checkpoint only repeats what
// its leader believes, so it decides nothing.
func (l *ledger) noteDecision(b batch.Batch) {
	if !b.IsControl() || b.IsCheckpoint() {
		return
	}
	entries, _ := b.Entries() // the log has verified the batch
	for _, e := range entries {
		switch e := e.(type) {
		case batch.LogStart:
			l.decided = max(l.decided, e.Sequence)
		case batch.LocalStart:
			l.archive.local = max(l.archive.local, e.Sequence)
		}
	}
}

// decidedLocally returns the sequence below which committed entries have allowed files to be deleted.
func (l *ledger) decidedLocally() uint64 { return max(l.decided, l.archive.local) }

// checkDecided checks that a copy's log or its files start no later than a committed entry says.
func (l *ledger) checkDecided(n *node, start, decided uint64) {
	if start > decided {
		l.w.violate("S11 %s: starts at sequence %d on %s, but the committed start is %d", l.plan.Name, start, n.name, decided)
	}
}

// startMoved records a move of a stream's start that no trim, size limit or full disk explains.
func (l *ledger) startMoved(s *host.Shard, from, to uint64) {
	p, r := l.plan, &l.retention
	if p.Keep != control.KeepAll || !p.durable() || (p.OnFull == control.OnFullDropOldest && l.w.plan.writesFail()) {
		return
	}
	if log, ok := s.LogState(); !ok || (r.maxBytes > 0 && log.Bytes+remoteBytes(s, log.StartSequence) >= r.maxBytes) {
		return
	}
	if from = slices.Max(append([]uint64{from}, l.trims...)); from < to {
		r.aged = append(r.aged, agedRange{from, to, l.w.now})
	}
}

// checkAges checks that the age limit deleted no record early, by true time.
func (l *ledger) checkAges() {
	w, r := l.w, &l.retention
	for _, x := range r.aged {
		if r.maxAge == 0 {
			w.violate("S11 %s: no limit allowed deleting offsets %d to %d at %s", l.plan.Name, x.from, x.to, x.at)
			return
		}
		for offset := x.from; offset < x.to; offset++ {
			sent, ok := r.sent[offset]
			life := span{sent, x.at}
			if age := time.Duration(w.wallAtMost(life)-w.wallAtLeast(life)) * time.Microsecond; ok && age+w.plan.clockTolerance() < r.maxAge {
				w.violate("S11 %s: offset %d was deleted at %s, at most %s old, but the limit is %s", l.plan.Name, offset, x.at, age, r.maxAge)
				return
			}
		}
	}
}
