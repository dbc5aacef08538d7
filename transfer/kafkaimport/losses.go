// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"context"
	"sync/atomic"

	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkaimport/rules"
)

// This file finds the differences that do not keep a copy from following its source. Each is a loss, which
// [Config.AcceptLoss] passes.

// excuse reports a loss that the operator has accepted, and returns any other error as it is.
func (im *Importer) excuse(topic string, err error) error {
	stop := lossIn(err)
	if stop == nil || !im.acceptsLoss(topic) {
		return err
	}
	im.warn(topic, "accepted loss: %s", stop.Cause)
	return nil
}

// findTrimmed fails if a copy has deleted a record that the source has.
func (im *Importer) findTrimmed(ctx context.Context, p pair) error {
	return im.retry(ctx, func() error {
		all, err := im.locateAll(ctx, p)
		if err != nil {
			return err
		}
		return each(len(all), partitionsAtOnce, func(i int) error { return im.findTrimmedFrom(ctx, p, all[i], 0) })
	})
}

// findTrimmedFrom is [Importer.findTrimmed] for the records of one partition from an offset on.
func (im *Importer) findTrimmedFrom(ctx context.Context, p pair, s partitionPair, offset int64) error {
	from, until := rules.Trimmed(s.sourceBounds, s.copyBounds, p.copyCompacted)
	source, _ := im.readers(s, max(from, offset), until)
	source.maxBytes = tailFetch
	first, err := source.peek(ctx)
	if err != nil || first == nil {
		return err
	}
	stop := lost(p.name, "Margay has deleted offsets %d to %d of %s, which the source has", first.Offset, until-1, s.copy)
	stop.Remedy = "to get them back, delete the topic in Margay, and import it again; " + stop.Remedy
	return stop
}

// compareKeys fails unless each key of a compacted topic has the same value on both sides. The source may have
// removed a tombstone before it was copied. Only a comparison of all records shows that.
func (im *Importer) compareKeys(ctx context.Context, p pair) error {
	if !p.compacted {
		return nil
	}
	im.note(p.name, "comparing the keys of both sides")
	return each(p.copy.Partitions(), verifiedAtOnce, func(i int) error {
		v := &verifier{im: im, pair: p, index: i, progress: new(atomic.Int64), end: -1}
		if err := v.verify(ctx); err != nil || v.found.Problem == "" {
			return err
		}
		stop := lost(p.name, "%s in the keys: %s", count(int(v.found.Differences), "difference"), v.found.Problem)
		stop.Remedy = "delete the topic in Margay, and import it again; " + stop.Remedy
		return im.excuse(p.name, stop) // here, so that it hides no failure of another partition
	})
}

// findLate fails if the source of a topic with the record of a cut-over has offsets that Margay lacks. It returns
// their number, which includes transaction markers.
func (im *Importer) findLate(ctx context.Context, p pair) (late int64, _ error) {
	if p.source == nil {
		return 0, nil
	}
	var ends, copied []int64
	err := im.retry(ctx, func() (err error) {
		if ends, err = endsOf(ctx, im.source, p.source); err != nil {
			return err
		}
		copied, err = endsOf(ctx, im.target.Cluster, p.copy)
		return err
	})
	if err != nil {
		return 0, err
	}
	late = rules.LateOffsets(p.finishedAt, sum(ends), rules.OriginOf(p.finishedFrom, p.identity))
	// The record is a config, so a manifest or a promotion can bring it without the records.
	if missing := p.finishedAt - sum(copied); missing > 0 {
		stop := lost(p.name, "Margay lacks %s of the recorded cut-over, which may be that of another cluster", count(int(missing), "offset"))
		stop.Remedy = "delete the topic in Margay, and import it again; " + stop.Remedy
		return late + missing, stop
	}
	if late == 0 {
		return 0, nil
	}
	stop := lost(p.name, "the source has %s that %s not copied before the cut-over", count(int(late), "offset"), wasOrWere(late))
	stop.Remedy = "stop any producer that still writes to the source, and write those records to Margay yourself"
	return late, stop
}

func wasOrWere(n int64) string {
	if n == 1 {
		return "was"
	}
	return "were"
}

// endsOf returns the end offset of each partition of a topic.
func endsOf(ctx context.Context, c *remote.Cluster, t *remote.Topic) ([]int64, error) {
	ends := make([]int64, t.Partitions())
	return ends, each(len(ends), partitionsAtOnce, func(i int) error {
		bounds, err := boundsOf(ctx, c, remote.Partition{Topic: t.Name, Index: int32(i)})
		ends[i] = bounds.End
		return err
	})
}

func sum(ends []int64) (total int64) {
	for _, end := range ends {
		total += end
	}
	return total
}
