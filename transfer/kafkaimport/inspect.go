// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"cmp"
	"context"
	"errors"

	"margay.dev/transfer/kafkaimport/records"
	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkaimport/rules"
)

const (
	// tailRecords is how many of a copy's last records are compared with the source before it is continued.
	tailRecords = 4
	tailFetch   = 64 << 10
)

// partitionPair is a partition in both clusters at one time.
type partitionPair struct {
	source, copy             remote.Route
	sourceBounds, copyBounds rules.Bounds
}

// lag counts offsets, also those of markers and of open transactions.
func (s partitionPair) lag() int64 {
	return max(s.sourceBounds.End-max(s.copyBounds.End, s.sourceBounds.Start), 0)
}

// locate reads the copy's offsets first. Its end can then be after the source's only if that has lost records.
func (im *Importer) locate(ctx context.Context, p pair, index int) (s partitionPair, err error) {
	if s.copy, err = im.target.Locate(ctx, p.partition(index)); err != nil {
		return s, err
	}
	if s.copyBounds, err = im.target.Bounds(ctx, s.copy); err != nil {
		return s, err
	}
	if s.source, err = im.source.Locate(ctx, p.partition(index)); err != nil {
		return s, err
	}
	if s.source.TopicID != p.source.ID && p.source.ID != [16]byte{} {
		return s, diverged("the source has deleted the topic and created it again")
	}
	s.sourceBounds, err = im.source.Bounds(ctx, s.source)
	return s, err
}

// locateAll locates the partitions that both sides have.
func (im *Importer) locateAll(ctx context.Context, p pair) ([]partitionPair, error) {
	all := make([]partitionPair, min(p.source.Partitions(), p.copy.Partitions()))
	return all, each(len(all), partitionsAtOnce, func(i int) (err error) {
		all[i], err = im.locate(ctx, p, i)
		return err
	})
}

// inspect returns where the source continues a partition's copy. If it does so only after a loss, from is
// valid together with the error.
func (im *Importer) inspect(ctx context.Context, p pair, s partitionPair) (from int64, _ error) {
	end := s.copyBounds.End
	from, continuity := rules.Resume(end, s.sourceBounds, p.harmlessGaps)
	switch continuity {
	case rules.Truncated:
		return 0, truncated(s)
	case rules.Deleted:
		return from, lost(p.name, "the source deleted offsets %d to %d of %s before they were copied", end, from-1, s.source)
	case rules.Continues:
	}
	return from, im.compareTails(ctx, p, s)
}

func truncated(s partitionPair) error {
	return diverged("the source has truncated %s: it ends at offset %d, and the copy at %d", s.source, s.sourceBounds.Stable, s.copyBounds.End)
}

// compareTails reveals a source that was truncated or replaced, and has since grown past the copy's end.
func (im *Importer) compareTails(ctx context.Context, p pair, s partitionPair) (finding error) {
	from, err := im.findTail(ctx, s)
	if err != nil {
		return err
	}
	source, copied := im.readers(s, from, s.copyBounds.End)
	source.maxBytes, copied.maxBytes = tailFetch, tailFetch
	err = merge(ctx, source, copied, func(offset int64, a, b *records.Record) bool {
		switch d := scopeOf(source, copied, p).Compare(a, b); d {
		case rules.Same:
		case rules.Missing: // a later difference would show that this is more than a loss
			finding = lost(p.name, "offset %d of %s %s, after a truncation or an accepted loss", offset, s.source, d)
		case rules.Changed, rules.Extra:
			finding = diverged("the source has truncated or replaced %s: offset %d %s", s.source, offset, d)
			return false
		}
		return true
	})
	if err != nil {
		return err
	}
	return finding
}

// findTail returns the offset of one of a copy's last records. Skips of any length may follow them.
func (im *Importer) findTail(ctx context.Context, s partitionPair) (int64, error) {
	floor := max(s.copyBounds.Start, s.sourceBounds.Start)
	for until, span := s.copyBounds.End, int64(tailRecords); until > floor; until, span = until-span, span*4 {
		_, copied := im.readers(s, max(until-span, floor), until)
		copied.maxBytes = tailFetch
		var last []int64
		for {
			r, err := copied.peek(ctx)
			if err != nil {
				return 0, err
			}
			if r == nil {
				break
			}
			last = append(last[max(len(last)+1-tailRecords, 0):], r.Offset)
			copied.pop()
		}
		if len(last) > 0 {
			return last[0], nil
		}
	}
	return floor, nil
}

func (im *Importer) readers(s partitionPair, from, until int64) (source, copied *reader) {
	open := func(c *remote.Cluster, route remote.Route, b rules.Bounds) *reader {
		return &reader{cluster: c, route: route, start: b.Start, next: max(min(from, b.Stable), b.Start), until: until}
	}
	return open(im.source, s.source, s.sourceBounds), open(im.target.Cluster, s.copy, s.copyBounds)
}

func scopeOf(source, copied *reader, p pair) rules.Scope {
	return rules.Scope{SourceStart: source.start, CopyStart: copied.start, Compacted: p.compacted, CopyCompacted: p.copyCompacted}
}

// inspectAll returns why a copy cannot follow its source, except for an accepted loss.
func (im *Importer) inspectAll(ctx context.Context, p pair) (all []partitionPair, err error) {
	if err := p.check(); err != nil {
		return nil, err
	}
	losses := make([]error, p.source.Partitions())
	err = im.retry(ctx, func() error {
		if all, err = im.locateAll(ctx, p); err != nil {
			return err
		}
		return each(len(all), partitionsAtOnce, func(i int) error {
			_, err := im.inspect(ctx, p, all[i])
			if isLoss(err) { // it must not hide another partition's divergence
				losses[i], err = err, nil
			}
			return err
		})
	})
	if err == nil && !im.acceptsLoss(p.name) {
		err = cmp.Or(losses...)
	}
	return all, err
}

func isLoss(err error) bool { return lossIn(err) != nil }

// lossIn returns nil unless an error is a loss.
func lossIn(err error) *StopError {
	if stop, ok := errors.AsType[*StopError](err); ok && stop.Loss {
		return stop
	}
	return nil
}

func (im *Importer) acceptsLoss(topic string) bool { return matchesAny(im.cfg.AcceptLoss, topic) }

// trim deletes what the source has deleted from the start of a partition.
func (im *Importer) trim(ctx context.Context, p pair, all []partitionPair) error {
	return each(len(all), topicsAtOnce, func(i int) error {
		if offset, trim := rules.TrimTo(all[i].sourceBounds, all[i].copyBounds, p.compacted); trim {
			return im.target.Trim(ctx, all[i].copy, offset)
		}
		return nil
	})
}
