// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"time"

	"margay.dev/broker/host"
	historyqueue "margay.dev/cluster/internal/history/queue"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// ledger holds the simulator's observations of one log, which later states must agree with.
type ledger struct {
	w         *world
	plan      *logPlan
	floor     uint64 // records below this offset must survive the next opening
	tip       uint64 // records below this offset have been visible
	start     uint64
	gen       uint64
	mark      uint64                    // the highest high-water mark of any leader
	committed map[uint64]committedBatch // batches of a replicated log, by sequence
	tail      brokerapi.Position        // the end of those batches
	decided   uint64                    // the highest start sequence that one of them sets
	retention retention
	rewrites  rewrites
	archive   archive
	home      *node // the last leader of a deleted log
	// flushed is the offset below which records survive a power cut, in a log that is not flushed
	// at each append. lossy is set if later records may have been lost.
	flushed     uint64
	lossy       bool
	trims       []uint64 // the offsets of trims that were not refused
	cache       cacheLog
	queue       historyqueue.Recorder
	awaiter     *awaiter // nil unless the queue has calls
	ticks       tickLog
	memberships []*membership   // consumer sessions at the shard
	noTTL       map[uint64]bool // offsets of messages known to have no TTL
	checked     *host.Shard     // the last shard whose key index was checked
}

func newLedger(w *world, l *logPlan) *ledger {
	x := &ledger{w: w, plan: l, noTTL: map[uint64]bool{}, committed: map[uint64]committedBatch{}}
	x.retention = retention{maxAge: l.MaxAge, maxBytes: l.MaxBytes, sent: map[uint64]time.Duration{}}
	x.cache.Skew, x.queue.Skew = w.plan.clockTolerance(), w.plan.clockTolerance()
	x.ticks.pushes = map[uint64]historyqueue.PushID{}
	if l.calls {
		x.awaiter = &awaiter{w: w, plan: l, ledger: x}
	}
	x.declare()
	return x
}

func (w *world) ledgerOf(ref host.Ref) *ledger {
	for _, l := range w.ledgers {
		if l.plan.ID == ref.Log {
			return l
		}
	}
	if w.deleted == nil || w.deleted.plan.ID != ref.Log {
		panic("no such log")
	}
	return w.deleted
}

// opened checks a shard that has started to serve.
func (l *ledger) opened(s *host.Shard) {
	v := s.View()
	l.w.logf("%s opens at generation %d: %d to %d", l.plan.Name, v.Generation, v.Start.Offset, v.NextOffset)
	if v.Generation <= l.gen {
		l.w.violate("S1 %s: opened at generation %d after %d", l.plan.Name, v.Generation, l.gen)
	}
	l.gen = v.Generation
	if l.w.plan.replicated() {
		l.queue.LeaderEnds(0) // the previous leader may not know yet
		// An earlier fault may surface at any later election, so lossy is never cleared.
		if l.lossy || l.plan.Ack == control.AckLeader {
			l.w.history.Cut(l.plan.shard, v.NextOffset, v.Generation)
			l.tip, l.mark = v.NextOffset, v.Mark
		}
		return
	}
	if v.NextOffset < l.floor {
		l.w.violate("S2 %s: %d records were there to stay, and %d came back", l.plan.Name, l.floor, v.NextOffset)
	}
	if l.lossy || (v.NextOffset < l.tip && l.plan.Storage == control.StorageMemory) {
		l.w.logf("%s lost what lay from %d on", l.plan.Name, v.NextOffset)
		l.w.history.Cut(l.plan.shard, v.NextOffset, v.Generation)
		l.start = min(l.start, v.NextOffset)
	}
	l.tip, l.floor, l.flushed, l.lossy = v.NextOffset, v.NextOffset, v.NextOffset, false
	l.checkStart(s)
	l.checkRewrites(s)
}

// afterTurn checks a shard after a turn.
func (l *ledger) afterTurn(s *host.Shard) {
	l.tip, l.mark = max(l.tip, s.View().Ceiling), max(l.mark, s.View().Mark)
	l.readTicks(s)
	l.checkManifest(s)
	l.checkStart(s)
}

func (l *ledger) checkStart(s *host.Shard) {
	v := s.View()
	if v.Start.Offset < l.start {
		l.w.violate("R19 %s: begins at %d, and began at %d before", l.plan.Name, v.Start.Offset, l.start)
	}
	if v.Start.Offset > v.Ceiling {
		l.w.violate("R19 %s: begins at %d, beyond its end at %d", l.plan.Name, v.Start.Offset, v.Ceiling)
	}
	if v.Start.Offset > l.start {
		l.startMoved(s, l.start, v.Start.Offset)
	}
	l.start = v.Start.Offset
	if most := slices.Max(append([]uint64{0}, l.trims...)); l.plan.untouched() && l.start > most {
		l.w.violate("S11 %s: begins at %d, and nobody asked for more than %d", l.plan.Name, l.start, most)
	}
}

// addTrim records a requested trim. If it is refused, removeTrim removes it.
func (l *ledger) addTrim(offset uint64) (id int) {
	l.trims = append(l.trims, offset)
	return len(l.trims) - 1
}

func (l *ledger) removeTrim(id int) { l.trims[id] = 0 }

// closed records that a shard has stopped serving.
func (l *ledger) closed(s *host.Shard) {
	l.w.logf("%s closes at generation %d", l.plan.Name, s.View().Generation)
	l.endMemberships(s)
	if s.View().Generation < l.gen && !l.plan.durable() {
		return // its successor may have lost records that it served
	}
	l.tip, l.floor = max(l.tip, s.View().Ceiling), s.View().Ceiling
	l.flushed = l.floor
	if v := s.View(); l.plan.durable() && l.w.plan.replicated() && v.Mark > l.tail.Length { // it died before the turn was observed
		l.tail = brokerapi.Position{Generation: v.Generation, Length: v.Mark}
	}
	if st, ok := s.LogState(); ok {
		l.flushed = min(l.floor, st.FlushedOffset)
		if st.Poisoned {
			l.mayLoseUnflushed()
		}
	}
}

// mayLoseUnflushed records a power cut or a failed flush.
func (l *ledger) mayLoseUnflushed() {
	if l.plan.Storage == control.StorageDisk && !l.plan.durable() {
		l.lossy, l.floor = true, min(l.floor, l.flushed)
	}
}

// processEnded records the end of a process, which empties a memory log.
func (l *ledger) processEnded() {
	if l.plan.Storage == control.StorageMemory {
		l.floor = 0
	}
}
