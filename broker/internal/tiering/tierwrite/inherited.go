// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// This file repeats an upload that the previous leader has left without a row. The object keeps its name and
// its bytes, so the store gets no second copy, and no replica's row can become wrong. It must be stored
// again, because an upload that has failed may be visible without being durable.

// maxRepeatFailures is the number of failures, in a store that responds, from which a leader falls back to
// an object of its own. Otherwise one unreadable object would stop the shard's uploads.
const maxRepeatFailures = 5

// errOtherBytes means that the leader's files do not yield an earlier leader's object.
var errOtherBytes = errors.New("the object of an earlier leader has other bytes")

// inherited is what earlier leaders have left in the store. Only the task in flight uses it.
type inherited struct {
	listed   bool
	objects  []tier.Name // those that had no row at the listing
	failures int         // consecutive failures to list or repeat them
}

// uploadOrRepeat stores a segment that has no row in v, if possible under an earlier leader's name.
func (s *Shard) uploadOrRepeat(v *shard.View, name tier.Name) (batch.TierRow, error) {
	if name.To >= openingOf(v) { // no earlier leader has sealed it
		return s.Writer.upload(s.ctx, s.sourceOf(name), s.needsMarker())
	}
	// An outage must not count as a failure, or the first attempt after it could fall back.
	if err := s.Writer.checkOwner(s.ctx); err != nil {
		return batch.TierRow{}, err
	}
	row, err := s.repeatUpload(v, name)
	switch {
	case errors.Is(err, storage.ErrDropped):
		return row, err
	case errors.Is(err, tier.ErrNotFound), errors.Is(err, errOtherBytes): // there is nothing to repeat
	case err == nil:
		s.inherited.failures = 0
		return row, nil
	default:
		s.inherited.failures++
		if s.inherited.failures < maxRepeatFailures {
			return row, err
		}
		// Even a failed upload may store the leader's own object, and [planRepeat] must then see it.
		s.inherited.listed, s.inherited.objects = false, nil
	}
	return s.Writer.upload(s.ctx, s.sourceOf(name), s.needsMarker())
}

// repeatUpload stores an earlier leader's object of a segment again. If there is none, the error matches
// [tier.ErrNotFound].
func (s *Shard) repeatUpload(v *shard.View, name tier.Name) (batch.TierRow, error) {
	if err := s.listInherited(name.From); err != nil {
		return batch.TierRow{}, err
	}
	earlier, ok := planRepeat(v.Lineage(), name, s.inherited.objects)
	if !ok {
		return batch.TierRow{}, tier.ErrNotFound
	}
	from := s.sourceOf(earlier)
	from.earlier = &earlierObject{store: s.Writer.store}
	return s.Writer.upload(s.ctx, from, s.needsMarker())
}

// listInherited finds the objects from a sequence on, unless they are known. It cannot use the first sweep's
// listing, because uploads do not wait for a sweep that fails.
func (s *Shard) listInherited(from uint64) error {
	if s.inherited.listed {
		return nil
	}
	w := s.Writer
	return w.sweeps.run(s.ctx, func() error {
		objects, err := w.list(s.ctx, tier.ShardPrefix(s.ID, s.Log.Shard))
		if err != nil {
			return err
		}
		for _, o := range objects {
			if name, ok := tier.ParseName(o.Name); ok && name.From >= from {
				s.inherited.objects = append(s.inherited.objects, name)
			}
		}
		s.inherited.listed = true
		return nil
	})
}

// planRepeat returns the object that the previous generation of this history has stored for a segment. The
// objects are those of one shard, sorted by name.
//
// An older object gets no row, because this leader cannot know what the leaders in between have done with it.
// Uploading the segment again is always safe.
//
// If the leader has stored an object of its own, that must get the row, because no sweep would report it.
func planRepeat(history shard.Lineage, wanted tier.Name, objects []tier.Name) (tier.Name, bool) {
	for _, o := range slices.Backward(objects) {
		switch {
		case o.From != wanted.From || o.To != wanted.To:
		case o.Generation == wanted.Generation: // it sorts after the earlier ones
			return tier.Name{}, false
		case o.Generation+1 == wanted.Generation && history.Covers(o.Generation, o.To):
			return o, true
		}
	}
	return tier.Name{}, false
}

// earlierObject reads the only field in which replicas' batches differ from an earlier leader's object. All
// other bytes come from the files, so the hash in the object's name proves that both have the same records.
type earlierObject struct {
	store tier.Store
	at    int64  // position of the next batch
	ahead []byte // the downloaded bytes from that position on
}

// restamp gives a run of the source's batches the flushed lengths that they have in the object. The runs
// must be in order, and may begin again at the segment's start.
func (e *earlierObject) restamp(ctx context.Context, name tier.Name, run []byte) error {
	for b := range logread.Batches(run) {
		if b.Sequence() == name.From {
			e.at, e.ahead = segment.HeaderSize, nil
		}
		if len(e.ahead) < batch.HeaderSize {
			if err := e.download(ctx, name); err != nil {
				return err
			}
		}
		flushed := batch.Batch(e.ahead).Flushed()
		if flushed > b.Sequence() { // the indexer would report that as damage to the files
			return errOtherBytes
		}
		b.Assign(batch.Assigned{
			Sequence: b.Sequence(), BaseOffset: b.BaseOffset(), Generation: b.Generation(), AppendTime: b.AppendTime(),
			Flushed: flushed, Origin: b.Origin(),
		})
		e.at += int64(len(b))
		e.ahead = e.ahead[min(len(b), len(e.ahead)):]
	}
	return nil
}

func (e *earlierObject) download(ctx context.Context, name tier.Name) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	data, err := e.store.Get(ctx, name.String(), e.at, checkRange)
	if err != nil {
		return fmt.Errorf("read the object of an earlier leader: %w", err)
	}
	if len(data) < batch.HeaderSize {
		return errOtherBytes
	}
	e.ahead = data
	return nil
}
