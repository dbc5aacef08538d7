// SPDX-License-Identifier: Apache-2.0

package history

import (
	"fmt"
	"sync"
)

// Tag names a record of a Ledger: a producer's nth, counted from 1 in publish order. A tag must
// always go to the same shard, so derive its key from it.
type Tag struct {
	Producer uint32
	N        uint64
}

func (t Tag) String() string { return fmt.Sprintf("record %d of producer %d", t.N, t.Producer) }

// Ledger checks a history incrementally in bounded memory, for runs of hours in which a [Recorder]
// would hold more than the system under test. One reader, the auditor, reads everything.
// Acknowledgements and audited records are kept only until they are matched. Records that retention
// deleted before the auditor read them are counted, not checked. Its methods may be called from
// many goroutines.
type Ledger struct {
	mu     sync.Mutex
	begun  map[uint32]uint64 // by producer: the highest n
	shards map[Shard]*account
	early  map[Tag]place   // read before its response arrived
	denied map[Tag]Outcome // completed without an offset; must be few, or the run proves nothing
	counts Counts
	found  []Violation
}

// Counts holds a ledger's totals.
type Counts struct {
	Begun, Acked, Refused, Unknown uint64
	Audited, Read                  uint64 // records of the auditor, and of all other readers
	Unseen                         uint64 // acknowledged, but deleted by retention before the audit
	Lost                           uint64 // reported to readers as gaps
	Violations                     uint64
}

// account is one shard's unmatched state.
type account struct {
	next   uint64 // next offset that the auditor should read
	began  bool
	acked  map[uint64]Tag    // by offset: not audited yet
	last   map[uint32]uint64 // by producer: the highest n that was audited
	placed map[uint32]ackedPosition
	gaps   [][2]uint64 // the auditor's most recent gaps
	recent map[uint64]seen
	ring   []uint64 // the offsets of recent, in order of age
}

type ackedPosition struct{ n, offset, generation uint64 }

type seen struct {
	Tag

	sum uint32
}

const (
	keptViolations = 100     // further ones are only counted
	keptGaps       = 64      // for responses still in flight
	keptPlaces     = 1 << 14 // per shard, to compare other readers against
)

// NewLedger returns an empty Ledger.
func NewLedger() *Ledger {
	return &Ledger{begun: map[uint32]uint64{}, shards: map[Shard]*account{}, early: map[Tag]place{}, denied: map[Tag]Outcome{}}
}

func (l *Ledger) account(s Shard) *account {
	a := l.shards[s]
	if a == nil {
		a = &account{acked: map[uint64]Tag{}, last: map[uint32]uint64{}, placed: map[uint32]ackedPosition{}, recent: map[uint64]seen{}}
		l.shards[s] = a
	}
	return a
}

func (l *Ledger) report(k Kind, s Shard, offset uint64, format string, args ...any) {
	l.counts.Violations++
	if len(l.found) < keptViolations {
		l.found = append(l.found, Violation{Kind: k, Shard: s, Offset: offset, Detail: fmt.Sprintf(format, args...)})
	}
}

// Begin records that a producer is publishing its next record.
func (l *Ledger) Begin(t Tag) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.begun[t.Producer] = max(l.begun[t.Producer], t.N)
	l.counts.Begun++
}

// End records the outcome of a publish.
func (l *Ledger) End(t Tag, a Answer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	read, early := l.early[t]
	delete(l.early, t)
	switch a.Outcome {
	case Unknown:
		l.counts.Unknown++
		if !early {
			l.denied[t] = Unknown
		}
	case Refused, Fatal:
		l.counts.Refused++
		if early {
			l.report(Stored, read.shard, read.offset, "%s was read, and answered %s", t, a.Outcome)
		}
		l.denied[t] = a.Outcome
	case Acked:
		l.counts.Acked++
		l.acked(t, a, read, early)
	}
}

func (l *Ledger) acked(t Tag, a Answer, read place, early bool) {
	s := l.account(a.Shard)
	if p := s.placed[t.Producer]; !a.Duplicate {
		if (p.n > t.N && p.offset < a.Offset) || (p.n < t.N && p.n > 0 && p.offset >= a.Offset) {
			l.report(ProducerOrder, a.Shard, a.Offset, "%s is acknowledged there, its record %d at %d", t, p.n, p.offset)
		}
		if p.n < t.N {
			if a.Generation < p.generation {
				l.report(GenerationOrder, a.Shard, a.Offset, "%s is acknowledged at generation %d, an earlier one at %d", t, a.Generation, p.generation)
			}
			s.placed[t.Producer] = ackedPosition{t.N, a.Offset, a.Generation}
		}
	}
	at := place{a.Shard, a.Offset}
	switch {
	case early && read == at:
	case early:
		l.report(Altered, a.Shard, a.Offset, "%s is acknowledged there, but was read at %d", t, read.offset)
	case !s.began || a.Offset >= s.next:
		if other, ok := s.acked[a.Offset]; ok {
			l.report(Clash, a.Shard, a.Offset, "%s and %s are acknowledged there", other, t)
		}
		s.acked[a.Offset] = t
	case within(s.gaps, a.Offset):
		l.counts.Unseen++
	default:
		l.report(Lost, a.Shard, a.Offset, "%s is acknowledged there, but the auditor got something else", t)
	}
}

func within(gaps [][2]uint64, offset uint64) bool {
	for _, g := range gaps {
		if g[0] <= offset && offset < g[1] {
			return true
		}
	}
	return false
}

// Audit records that the auditor read a record. sum is a checksum of its bytes.
func (l *Ledger) Audit(s Shard, offset uint64, t Tag, sum uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts.Audited++
	a := l.account(s)
	if a.began && offset != a.next {
		kind := Skipped
		if offset < a.next {
			kind = Repeated
		}
		l.report(kind, s, offset, "the auditor was at %d", a.next)
	}
	a.next, a.began = offset+1, true
	if t.N > l.begun[t.Producer] || t.N == 0 {
		l.report(Phantom, s, offset, "%s was never published", t)
		return
	}
	switch was := a.last[t.Producer]; {
	case t.N == was:
		l.report(Twice, s, offset, "%s is stored again", t)
	case t.N < was:
		l.report(ProducerOrder, s, offset, "%s is stored after its record %d", t, was)
	}
	a.last[t.Producer] = max(a.last[t.Producer], t.N)
	a.keep(offset, seen{t, sum})
	outcome, denied := l.denied[t]
	if denied && outcome != Unknown {
		l.report(Stored, s, offset, "%s was read, and answered %s", t, outcome)
	}
	acked, ok := a.acked[offset]
	delete(a.acked, offset)
	switch {
	case !ok && !denied:
		l.early[t] = place{s, offset}
	case !ok:
		delete(l.denied, t)
	case acked != t:
		l.report(Altered, s, offset, "%s is acknowledged there, but %s was read", acked, t)
	}
}

func (a *account) keep(offset uint64, r seen) {
	if len(a.ring) == keptPlaces {
		delete(a.recent, a.ring[0])
		a.ring = a.ring[1:]
	}
	a.ring = append(a.ring, offset)
	a.recent[offset] = r
}

// AuditGap records a gap that was reported to the auditor.
func (l *Ledger) AuditGap(s Shard, from, to uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.account(s)
	if a.began && from > a.next {
		l.report(Skipped, s, a.next, "the auditor skipped to a gap that begins at %d", from)
	}
	a.next, a.began = max(a.next, to), true
	for offset := range a.acked {
		if offset >= from && offset < to {
			delete(a.acked, offset)
			l.counts.Unseen++
		}
	}
	if a.gaps = append(a.gaps, [2]uint64{from, to}); len(a.gaps) > keptGaps {
		a.gaps = a.gaps[1:]
	}
}

// Audited returns the auditor's position in a shard.
func (l *Ledger) Audited(s Shard) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.account(s).next
}

// Close records that all attempts have completed, and that a shard ends at end, exclusive.
func (l *Ledger) Close(s Shard, end uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.account(s)
	if a.next != end {
		l.report(Vanished, s, end, "the auditor is at %d, but the shard ends at this offset", a.next)
	}
	for offset, t := range a.acked {
		l.report(Lost, s, offset, "%s is acknowledged there, but the auditor did not get it", t)
	}
}

// Counts returns the totals so far.
func (l *Ledger) Counts() Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts
}

// Open returns the number of entries that are not yet matched.
func (l *Ledger) Open() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := len(l.early)
	for _, a := range l.shards {
		n += len(a.acked)
	}
	return n
}

// Violations returns the first hundred violations. [Ledger.Counts] has the total.
func (l *Ledger) Violations() []Violation {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]Violation(nil), l.found...)
}
