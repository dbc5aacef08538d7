// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"encoding/binary"
	"fmt"
)

// Fate is the leader's decision about one record of a batch whose records are independent. A record that
// is stored is a winner, and any other is a loser.
type Fate uint8

// The fates. Their numbers are stored.
const (
	FateStored      Fate = 0
	FateDuplicate   Fate = 1 // its dedup id and key were stored before
	FateConflict    Fate = 2 // its condition failed
	FateTooManyKeys Fate = 3 // its key did not fit in the cache
	FateUnmatched   Fate = 4 // no group of the queue selects it
	// FateForgotten is never stored. It reports a record that was probably a duplicate, but whose dedup id
	// has expired since.
	FateForgotten Fate = 5
)

// Fates holds the fate of each record that a producer has sent in one batch, in half a byte. It ends with
// the last loser, so the zero value means that all were stored.
type Fates string

// PackFates returns the packed form of at most [MaxIndependent] fates.
func PackFates(fates []Fate) Fates {
	var packed [MaxIndependent / 2]byte
	size := 0
	for i, fate := range fates {
		if fate != FateStored {
			packed[i/2] |= byte(fate) << (i % 2 * 4)
			size = i/2 + 1
		}
	}
	return Fates(packed[:size])
}

// At returns the fate of the record with an index in the batch as it was sent.
func (f Fates) At(index int) Fate {
	if index/2 >= len(f) {
		return FateStored
	}
	return Fate(f[index/2] >> (index % 2 * 4) & 0xf)
}

// Losers returns the number of records that were not stored.
func (f Fates) Losers() (n int) {
	for i := range 2 * len(f) {
		if f.At(i) != FateStored {
			n++
		}
	}
	return n
}

// Fit reports whether the fates have a loser, and can be those of a stored batch with that many winners.
func (f Fates) Fit(winners int) bool {
	sent := winners + f.Losers()
	if f == "" || f[len(f)-1] == 0 || winners < 1 || sent > MaxIndependent {
		return false
	}
	for i := range 2 * len(f) {
		if f.At(i) > FateUnmatched || (i >= sent && f.At(i) != FateStored) {
			return false
		}
	}
	return true
}

// HasLosers reports whether the leader has removed records from the batch. It needs only the header.
func (b Batch) HasLosers() bool { return b.Attributes()&AttrLosers != 0 }

// Fates returns what the leader decided about the records that the producer sent.
func (b Batch) Fates() Fates {
	if !b.HasLosers() {
		return ""
	}
	return Fates(fatesSection(&cursor{b: b.meta()}))
}

// fatesSection reads the fates at the start of the meta section.
func fatesSection(c *cursor) []byte { return c.bytes(c.length()) }

// checkFates validates the batch's fates, and returns the number of meta bytes after them.
func (b Batch) checkFates() (left int, err error) {
	c := cursor{b: b.meta()}
	fates := fatesSection(&c)
	if c.err != nil || len(fates) > MaxIndependent/2 || !Fates(fates).Fit(b.Count()) {
		return 0, ErrFates
	}
	return c.left(), nil
}

// MaxIndependentBytes is the largest size, without compression, of a batch of several independent records. Its
// winners then fit a batch that compaction can relocate. They can be larger than the whole batch, because
// the fates are added, and each timestamp becomes a delta from that of another first record.
const MaxIndependentBytes = MaxBatch - MaxOrigin - (2 + MaxIndependent/2) - MaxIndependent*binary.MaxVarintLen64

// MayBeIndependent reports whether the batch is within the limits for independent records, and settles nothing.
func (b Batch) MayBeIndependent() bool {
	size := max(b.Size(), HeaderSize+b.metaSize()+b.PlainSize())
	return !b.HasSettlement() && b.Count() <= MaxIndependent && (b.Count() == 1 || size <= MaxIndependentBytes)
}

// Winners returns an unassigned batch that has from's producer id and sequence, the records of from whose fate
// is [FateStored], and the fates. There must be a winner and a loser, and [Batch.MayBeIndependent] must hold.
// The builder's limits do not apply, because from was accepted. Winners resets the builder, and leaves it in use.
func (b *Builder) Winners(from Batch, fates Fates) (Batch, error) {
	if !from.MayBeIndependent() || !fates.Fit(from.Count()-fates.Losers()) {
		return nil, fmt.Errorf("remove %d of %d records from a batch of %d bytes: %w", fates.Losers(), from.Count(), from.Size(), ErrFates)
	}
	defer func(lim Limits) { b.lim = lim }(b.lim)
	b.Reset()
	b.lim, b.sharesIDs, b.fates = Limits{}.Widened(), true, fates
	var (
		records Reader
		rec     Record
	)
	records.Reset(from)
	for i := 0; ; i++ {
		more, err := records.Next(&rec)
		if err != nil {
			return nil, err
		}
		if !more {
			break
		}
		if fates.At(i) != FateStored {
			continue
		}
		if err := b.Add(rec); err != nil {
			return nil, err
		}
	}
	if b.dedup && !from.HasIDs() { // no check has read the compressed headers, so no leader has decided that id
		return nil, fmt.Errorf("remove records from a compressed batch: %w", ErrDedup)
	}
	return b.Build(from.ProducerID(), from.ProducerSequence(), Compression(from.Attributes()&compressionMask))
}
