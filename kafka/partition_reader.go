// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/kafka/internal/records"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// errReopen means that a reader cannot continue. Opening another at its position either works or
// yields the error for the client.
var errReopen = errors.New("the subscription has ended")

// partitionReader turns the subscription to one shard into Kafka batches.
type partitionReader struct {
	sub     *subscription
	skipped prometheus.Counter
	// keepsAll is set if the log loses records only to retention, which consumers must be told of.
	keepsAll bool
	used     time.Time
	checked  time.Time // when the broker last confirmed its lease
	fetch    uint64    // the number of the last fetch that used it

	// The offsets from sent up to next have no records, so the consumer may continue at any of them.
	sent, next     uint64
	earliest, mark uint64

	current frame
	rest    []byte // the batches or slices of current that are not sent yet
	batches batch.Reader
	slices  batch.SliceReader
}

func (c *conn) openReader(ctx context.Context, t topic, shard uint32, offset uint64) (*partitionReader, error) {
	bounds, err := c.offsets(ctx, t, shard)
	if err != nil {
		return nil, err
	}
	request := &wire.Subscribe{Log: t.ID, Shards: []wire.Start{{Shard: shard, Kind: wire.StartOffset, At: offset}}}
	sub, err := c.native.subscribe(ctx, request, c.fetcher.wake)
	if err != nil {
		return nil, err
	}
	return &partitionReader{
		sub: sub, skipped: c.srv.metrics.skipped, keepsAll: t.Keep == control.KeepAll,
		checked: time.Now(), sent: offset, next: offset, earliest: bounds.Earliest, mark: sub.started.Latest,
	}, nil
}

func (r *partitionReader) close() {
	r.sub.close()
	r.current.release()
}

// read appends the records that have arrived to the buffer that out returns. It asks fits before
// each batch, with at least that batch's size, and reports whether fits stopped it.
func (r *partitionReader) read(out func() *[]byte, fits func(size int) bool) (full bool, err error) {
	for {
		for len(r.rest) > 0 {
			if fit, err := r.readBatch(out, fits); err != nil || !fit {
				return !fit, err
			}
		}
		r.batches.Reset(nil)
		r.slices.Reset(nil)
		r.rest = nil
		r.current.release()
		var ok, ended bool
		if r.current, ok, ended = r.sub.take(); ended {
			return false, errReopen
		} else if !ok {
			return false, nil
		}
		if err := r.begin(); err != nil {
			return false, err
		}
	}
}

// begin applies the current frame, and leaves its records in rest.
func (r *partitionReader) begin() (err error) {
	h, body := r.current.header, r.current.body
	switch h.Type {
	case wire.TypeDeliver:
		var f wire.Deliver
		err = wire.ParseFrame(h, &f, body)
		r.rest, r.mark = f.Batch, max(r.mark, f.Mark)
	case wire.TypeDeliverSlice:
		var f wire.DeliverSlice
		err = wire.ParseFrame(h, &f, body)
		r.rest, r.mark = f.Slices, max(r.mark, f.Mark)
	case wire.TypeProgress:
		var f wire.Progress
		err = wire.ParseFrame(h, &f, body)
		r.next, r.mark = max(r.next, f.Next), max(r.mark, f.Mark)
	case wire.TypeGap:
		var f wire.Gap
		if err = wire.ParseFrame(h, &f, body); f.Reason == wire.GapRetention && r.keepsAll {
			return errReopen // which reports that the offset is out of range
		}
		r.skip(f.From, f.To)
	default:
		err = fmt.Errorf("read subscription: unexpected frame %s", h.Type)
	}
	return err
}

// skip passes offsets that are lost. Kafka's protocol cannot report them.
func (r *partitionReader) skip(from, to uint64) {
	if from = max(from, r.next); to > from {
		r.skipped.Add(float64(to - from))
		r.next = to
	}
}

// readBatch appends the first batch or slice of rest, if it fits.
func (r *partitionReader) readBatch(out func() *[]byte, fits func(int) bool) (fit bool, err error) {
	const perRecord = 16 // more than Kafka's encoding adds to a record without headers
	var source records.Source
	var stored, size int
	var base, end uint64
	if r.current.header.Type == wire.TypeDeliver {
		b, err := batch.CheckStored(r.rest)
		if err != nil {
			return true, err
		}
		r.batches.Reset(b)
		source, stored, size, base, end = &r.batches, len(b), len(b)+perRecord*b.Count(), b.BaseOffset(), b.NextOffset()
		if b.Compressed() {
			size += b.PlainSize()
		}
	} else {
		s, err := batch.CheckSlice(r.rest)
		if err != nil {
			return true, err
		}
		r.slices.Reset(s)
		source, stored, size, base, end = &r.slices, len(s), len(s)+perRecord*s.Count(), s.BaseOffset(), s.NextOffset()
	}
	if !fits(size) {
		return false, nil
	}
	buf := out()
	var sent uint64
	if *buf, sent, err = records.Append(*buf, source, r.next); err != nil {
		r.skip(base, end) // a native producer compressed it wrongly, so no retry can read it
	} else if sent > r.next {
		r.sent = sent
	}
	r.rest, r.next = r.rest[stored:], max(r.next, end)
	return true, nil
}
