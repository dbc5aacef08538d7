// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"slices"

	"margay.dev/broker/internal/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// NextUpload returns the segment to upload next, if there is one; see [shard.View.NextUpload]. Any
// goroutine may call it.
func (s *Shard) NextUpload() (next storage.SegmentInfo, ok bool) {
	v, l := s.View(), s.log.Load()
	if l == nil || !v.Tiered() {
		return next, false
	}
	files := l.ForCore()
	i, ok := v.NextUpload(files)
	if !ok {
		return next, false
	}
	infos := l.Segments() // retention may have deleted it meanwhile
	at := slices.IndexFunc(infos, func(info storage.SegmentInfo) bool { return info.BaseSequence == files[i].BaseSequence })
	if at < 0 {
		return next, false
	}
	return infos[at], true
}

// CommitUpload adds a row to the manifest, and waits until [Shard.View] shows it, or a log start that has
// passed it. The row's object must be durable, and its generation the shard's. After an error the row may
// still commit, so the object must stay.
func (s *Shard) CommitUpload(ctx context.Context, row batch.TierRow) error {
	upload := func(to any) shard.Event { return &shard.Upload{Row: row, To: to} }
	_, err := shardloop.DoUntil(ctx, &s.inbox, upload, s.tasks.Quit(), s.Ref.Shard)
	return err
}
