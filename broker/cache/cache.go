// SPDX-License-Identifier: Apache-2.0

// Package cache serves gets, lists, counts and watches. It finds each key's latest record in the
// shard's key index and reads the value from the log. Expired keys count as absent, and only a get
// ignores [batch.Hides].
//
// This package is not an API: it changes freely between releases.
package cache

import (
	"context"
	"time"

	"margay.dev/broker/host"
	"margay.dev/storage/keyindex"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Limits on the size of one response and on the work of building it.
const (
	maxResponse = 4032 << 10 // entry bytes per frame, to stay below 4 MiB; one entry may be larger
	pageKeys    = 512        // keys examined per hold of the index's lock
	maxMoved    = 8          // attempts to read a record that compaction keeps moving

	// MaxWait bounds how long a Get waits for an offset.
	MaxWait = 30 * time.Second
)

// Shard is the part of a shard that this package reads. [*host.Shard] implements it.
type Shard interface {
	values
	Keys(ctx context.Context) (*keyindex.Index, *code.Error)
	KeepsNewest() bool
}

var _ Shard = (*host.Shard)(nil)

// absent decides whether an index entry counts as missing: it has expired, even if the sweep has
// not reached it yet, or retention has deleted its record.
type absent struct {
	now      int64
	sequence uint64
	offset   uint64
}

func absentOf(s values) absent {
	v := s.View()
	return absent{now: s.Now(), sequence: v.Start.Sequence, offset: v.Start.Offset}
}

func (a *absent) is(e *keyindex.Entry) bool {
	return (e.Until != 0 && e.Until <= a.now) || e.Sequence < a.sequence || (!e.Carried && e.Offset < a.offset)
}

// reading is a view of a shard's keys. Its results reflect offset asOf or a later one.
type reading struct {
	shard  Shard
	keys   *keyindex.Index
	absent absent
	asOf   uint64
	gen    uint64
}

// read starts a reading. It takes the position before any lookup, because the index keeps
// advancing.
func read(ctx context.Context, s Shard) (reading, error) {
	keys, refused := s.Keys(ctx)
	if refused != nil {
		return reading{}, refused
	}
	_, asOf := keys.AsOf()
	return reading{shard: s, keys: keys, absent: absentOf(s), asOf: asOf, gen: s.View().Generation}, nil
}

// lookup returns a key's index entry, and reports whether the key has a value.
func (r *reading) lookup(key []byte) (keyindex.Entry, bool) {
	e, ok := r.keys.Get(key)
	return e, ok && !r.absent.is(&e)
}

// Count counts the keys that match a filter.
func Count(ctx context.Context, s Shard, f *wire.Count) (*wire.Counted, error) {
	r, err := read(ctx, s)
	if err != nil {
		return nil, err
	}
	out := &wire.Counted{Shard: f.Shard, Generation: r.gen, AsOf: r.asOf}
	// If retention has deleted no key and none has expired, the size of the index is exact.
	if f.Filter.Kind == wire.FilterAll && (s.KeepsNewest() || r.absent.sequence == 0) {
		if due := r.keys.NextDue(); due == 0 || due > r.absent.now {
			out.Count = uint64(r.keys.LenWithout(batch.ProcessorPrefix))
			return out, nil
		}
	}
	w := walkOf(f.Filter)
	for more := true; more; {
		if err := ctx.Err(); err != nil {
			return nil, context.Cause(ctx)
		}
		more = w.page(&r, pageKeys, func(string, keyindex.Entry) { out.Count++ })
	}
	return out, nil
}
