// SPDX-License-Identifier: Apache-2.0

package fakebroker

import (
	"slices"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// recordID identifies a record for deduplication.
type recordID struct{ id, key string }

func idOf(r batch.RecordID) recordID { return recordID{string(r.ID), string(r.Key)} }

// original is where the first record with a [recordID] is stored.
type original struct {
	batch batch.Batch
	index int
}

func (o original) offset() uint64 { return o.batch.BaseOffset() + uint64(o.index) }

func (s *Shard) rememberIDs(bt batch.Batch) {
	for r := range bt.DedupIDs() {
		s.ids[idOf(r)] = original{bt, r.Index}
	}
}

// fates decides the records of an independent batch. The broker evaluates no conditions, so the script
// supplies the losers other than duplicates.
func (s *Shard) fates(bt batch.Batch, scripted []wire.Loser) []batch.Fate {
	fates := make([]batch.Fate, bt.Count())
	for _, x := range scripted {
		fates[x.Record] = x.Fate
	}
	won := map[recordID]bool{}
	for r := range bt.DedupIDs() {
		_, known := s.ids[idOf(r)]
		switch {
		case known, won[idOf(r)]:
			fates[r.Index] = batch.FateDuplicate
		case fates[r.Index] == batch.FateStored:
			won[idOf(r)] = true
		}
	}
	return fates
}

// losers lists the records of a sent batch that have lost. The winners must be stored by now.
func (s *Shard) losers(sent batch.Batch, fates batch.Fates, scripted []wire.Loser) (losers []wire.Loser) {
	for r := range sent.DedupIDs() {
		if o := s.ids[idOf(r)]; fates.At(r.Index) == batch.FateDuplicate {
			losers = append(losers, wire.Loser{
				Record: uint8(r.Index), Fate: batch.FateDuplicate,
				Value: o.offset(), Generation: o.batch.Generation(), AppendTime: o.batch.AppendTime(),
			})
		}
	}
	for _, x := range scripted {
		if fates.At(int(x.Record)) == x.Fate {
			losers = append(losers, x)
		}
	}
	slices.SortFunc(losers, func(a, b wire.Loser) int { return int(a.Record) - int(b.Record) })
	return losers
}

// withoutWinner returns the response to an independent batch whose records have all lost.
func withoutWinner(losers []wire.Loser) *wire.Published {
	p := &wire.Published{Replicas: 1, Reached: wire.ReachedFlushed | wire.ReachedCommitted | wire.ReachedDuplicate, Losers: losers}
	if i := slices.IndexFunc(losers, func(x wire.Loser) bool { return x.Fate != batch.FateDuplicate }); i >= 0 {
		p.Refusal = wire.NewError(code.New(code.Conflict, "no record was stored").With(code.DetailIndex, uint64(i)))
	}
	return p
}

// refusalOf returns the response to a batch that is refused as a whole. It lists an independent batch's duplicates.
func (b *Broker) refusalOf(f *wire.Publish, bt batch.Batch, err *code.Error) wire.Frame {
	b.mu.Lock()
	defer b.mu.Unlock()
	l := b.byID[f.Log]
	if !f.Independent || l == nil {
		return wire.NewError(err)
	}
	s := l.Shards[f.Shard]
	fates := make([]batch.Fate, bt.Count())
	for r := range bt.DedupIDs() {
		if _, known := s.ids[idOf(r)]; known {
			fates[r.Index] = batch.FateDuplicate
		}
	}
	duplicates := s.losers(bt, batch.PackFates(fates), nil)
	if len(duplicates) == 0 {
		return wire.NewError(err)
	}
	p := withoutWinner(duplicates)
	p.Refusal = wire.NewError(err)
	return p
}
