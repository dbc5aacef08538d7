// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"bytes"
	"context"
	"errors"

	"margay.dev/broker/shard"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// This file recognizes the stray objects that hold no lost record. A restored shard uploads its skip even if it gets
// no new records. If a recovery then replaces the shard's history, that object becomes a stray.

// Strays beyond these bounds are not read, and so may hold records.
const (
	maxReadStrays     = 16
	maxReadStrayBytes = 16 << 20
)

var errLostRecord = errors.New("the log lacks a record of the object")

// holdNoLostRecord reports whether a shard has strays, and the log has every record of all of them. They are
// judged together, because a recovery of one's records also needs the objects before it. Any failure to read
// them counts as a lost record. Any goroutine may call it.
func (s *Shard) holdNoLostRecord(ctx context.Context, strays []tier.Object) bool {
	if len(strays) == 0 || len(strays) > maxReadStrays || tallyOf(strays).bytes > maxReadStrayBytes {
		return false
	}
	v := s.View.Load()
	for _, o := range strays {
		if !s.hasRecordsOf(ctx, v, o) {
			return false
		}
	}
	return true
}

// hasRecordsOf reports whether an object or a part is intact, and the log has all of its records.
func (s *Shard) hasRecordsOf(ctx context.Context, v *shard.View, o tier.Object) bool {
	name, ok := tier.ParseName(o.Name)
	if part, isPart := tier.ParsePart(o.Name); isPart {
		name, ok = part.Name, true
	}
	if !ok || !v.Tiered() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	data, err := tier.GetExact(ctx, s.Writer.store, o.Name, 0, o.Size)
	if err != nil {
		return false
	}
	history := v.Lineage()
	originals := map[batch.TierRow]bool{}
	visit := func(b batch.Batch, _ int64) error {
		if b.IsControl() {
			return nil
		}
		end := shard.LogStart{Sequence: b.Sequence() + 1, Offset: b.NextOffset()}
		_, inHole := v.Manifest.Hole(b.Sequence())
		if inHole || b.Sequence() < v.Start.Sequence || !history.Holds(b.Generation(), end) {
			return errLostRecord
		}
		if row, uploaded := v.Manifest.Row(b.Sequence()); uploaded {
			originals[row] = true
		}
		return nil
	}
	// The scan ends at the indexes that follow the last batch.
	scan, err := segment.Read(bytes.NewReader(data), o.Size, segment.Options{Base: name.From, Visit: visit})
	if err != nil || scan.Cursor.Sequence != name.To {
		return false
	}
	for row := range originals { // if the log's own object is missing or damaged, this may be the only copy
		if s.Writer.checkObject(ctx, s.nameOf(row), row.Size()) != nil {
			return false
		}
	}
	return true
}
