// SPDX-License-Identifier: Apache-2.0

package history

// LedgerReader is a reader of a Ledger's shards other than the auditor. It may skip reported gaps.
// Its records must match the auditor's, as far as the Ledger remembers them. It is not safe for
// concurrent use.
type LedgerReader struct {
	ledger   *Ledger
	name     string
	filtered bool
	at       map[Shard]uint64
	last     map[reading]uint64
}

type reading struct {
	shard    Shard
	producer uint32
}

// Reader returns a new reader. A filtered one may skip records without a gap.
func (l *Ledger) Reader(name string, filtered bool) *LedgerReader {
	return &LedgerReader{ledger: l, name: name, filtered: filtered, at: map[Shard]uint64{}, last: map[reading]uint64{}}
}

// Read records that the reader received a record.
func (r *LedgerReader) Read(s Shard, offset uint64, t Tag, sum uint32) {
	l := r.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts.Read++
	next, began := r.at[s]
	switch {
	case !began || offset == next:
	case offset < next:
		l.report(Repeated, s, offset, "reader %s was at %d already", r.name, next)
	case !r.filtered:
		l.report(Skipped, s, next, "reader %s skipped to %d without a gap", r.name, offset)
	}
	r.at[s] = offset + 1
	if was := r.last[reading{s, t.Producer}]; t.N <= was {
		l.report(ProducerOrder, s, offset, "reader %s got %s after record %d", r.name, t, was)
	}
	r.last[reading{s, t.Producer}] = t.N
	if t.N > l.begun[t.Producer] || t.N == 0 {
		l.report(Phantom, s, offset, "reader %s got %s, which was never published", r.name, t)
	}
	if other, ok := l.account(s).recent[offset]; ok && other != (seen{t, sum}) {
		l.report(Disagree, s, offset, "reader %s got %s (%08x), the auditor %s (%08x)", r.name, t, sum, other.Tag, other.sum)
	}
}

// Gap records a gap that was reported to the reader.
func (r *LedgerReader) Gap(s Shard, from, to uint64) {
	l := r.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	if next, began := r.at[s]; began && !r.filtered && from > next {
		l.report(Skipped, s, next, "reader %s skipped to a gap that begins at %d", r.name, from)
	}
	r.at[s] = max(r.at[s], to)
	l.counts.Lost += to - from
}

// Resume records that the reader restarts at offset, which must be between floor and its previous
// position. Records that it read but did not commit are redelivered.
func (r *LedgerReader) Resume(s Shard, offset, floor uint64) {
	l := r.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	next, began := r.at[s]
	switch {
	case !began:
	case offset > next && !r.filtered:
		l.report(Skipped, s, next, "reader %s resumes at %d", r.name, offset)
	case offset < floor:
		l.report(Repeated, s, offset, "reader %s resumes there, but had committed %d", r.name, floor)
	}
	r.at[s] = offset
	for k := range r.last {
		if k.shard == s {
			delete(r.last, k)
		}
	}
}
