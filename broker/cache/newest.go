// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"context"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/indexes/newestindex"
	"margay.dev/broker/shard"
	"margay.dev/storage/keyindex"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// newestView presents a shard's newest records as a [Shard] in which nothing expires, so that a get
// or list returns tombstones and expired values too.
type newestView struct {
	shard  *host.Shard
	index  *keyindex.Index
	staged *newestindex.StagedTimes
	// view is fixed, because the index does not follow compaction during a read. A record that is
	// relocated meanwhile fails the read, instead of counting as absent.
	view shard.View
}

func (v *newestView) View() shard.View  { return v.view }
func (v *newestView) Now() int64        { return 0 }
func (v *newestView) KeepsNewest() bool { return v.shard.KeepsNewest() }

func (v *newestView) Keys(context.Context) (*keyindex.Index, *code.Error) { return v.index, nil }

func (v *newestView) Batch(buf []byte, seq uint64) (batch.Batch, error) {
	return v.shard.Batch(buf, seq)
}

func newestOf(ctx context.Context, s *host.Shard) (*newestView, error) {
	index, staged, view, err := s.NewestRecords(ctx)
	if err != nil {
		return nil, err
	}
	return &newestView{shard: s, index: index, staged: staged, view: view}, nil
}

// GetNewest returns the shard's newest record of as many of the keys, in order, as fit in one
// response. It does not wait for AtLeast; see [Await].
func GetNewest(ctx context.Context, s *host.Shard, f *wire.Get) (*wire.Newest, error) {
	v, err := newestOf(ctx, s)
	if err != nil {
		return nil, err
	}
	got, err := new(Getter).Get(ctx, v, f)
	if err != nil {
		return nil, err
	}
	return v.complete(&wire.Newest{Entries: got.Entries}, false)
}

// ListNewest is like [List], but returns the newest record of each key, even if that is no value.
func ListNewest(ctx context.Context, s *host.Shard, f *wire.List) (*wire.Newest, error) {
	v, err := newestOf(ctx, s)
	if err != nil {
		return nil, err
	}
	withValues := *f
	withValues.KeysOnly = false // only the record has its append time
	page, err := List(ctx, v, &withValues)
	if err != nil {
		return nil, err
	}
	return v.complete(&wire.Newest{More: page.More, Next: page.Next, Entries: page.Entries}, f.KeysOnly)
}

// complete sets the kinds of a response's entries, its Staged and its Forgotten.
func (v *newestView) complete(out *wire.Newest, keysOnly bool) (*wire.Newest, error) {
	now := v.shard.Now()
	for i := range out.Entries {
		switch e := &out.Entries[i]; {
		case e.Kind == wire.EntryNone:
		case e.Expires != 0 && e.Expires <= now:
			e.Kind, e.Value, e.Headers, e.Expires = wire.EntryDeleted, nil, nil, 0
		case keysOnly:
			e.Kind, e.Value, e.Headers = wire.EntryKey, nil, nil
		}
	}
	out.Staged = v.stagedTimes(out.Entries)
	forgotten, err := v.shard.Forgotten()
	if err != nil {
		return nil, err
	}
	out.Forgotten = forgotten
	return out, nil
}

// stagedTimes returns the value of [wire.Newest.Staged].
func (v *newestView) stagedTimes(entries []wire.Entry) (times []int64) {
	for i := range entries {
		if entries[i].Kind == wire.EntryNone {
			continue
		}
		at := v.staged.Of(entries[i].Offset)
		if at == 0 {
			continue
		}
		if times == nil {
			times = make([]int64, len(entries))
		}
		times[i] = at
	}
	return times
}
