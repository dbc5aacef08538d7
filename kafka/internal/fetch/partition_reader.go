// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/epoch"
	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/records"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// errReopen means that a reader cannot continue. Opening another at its position either works or
// yields the error for the client.
var errReopen = errors.New("the subscription has ended")

// partitionReader turns the subscription to one shard into Kafka batches.
type partitionReader struct {
	shard     control.ShardRef
	sub       *link.Subscription
	converter *Converter
	skipped   prometheus.Counter
	epochs    epoch.History
	// compacted is set for a cache, where a retention gap only means that a tombstone may be gone.
	compacted bool
	// appendTimestamps is the topic's setting as of the last fetch.
	appendTimestamps bool
	codecs           codec.Choice // as of the last fetch
	hurried          bool         // the fetcher's outpaced, as of the last fetch
	used             time.Time    // when a fetch last used it
	checked          time.Time    // when the broker last confirmed its lease
	fetch            uint64       // the number of the last fetch that used it

	// sent is the offset after the last record that was sent, and next is the offset to read next. The
	// offsets between them have no records, so the consumer may continue at any of them.
	sent, next uint64
	earliest   uint64 // the log's start, when the broker last confirmed its lease
	mark       uint64 // the highest high-water mark that the subscription has reported
	// lostUntil is the end of the lost offsets that follow the converted records, or zero. The reader
	// stops before them until passLoss.
	lostUntil uint64

	lastLimit int       // the last fetch's limit for the partition, in bytes
	prepared  *prepared // nil if nothing is converted in advance

	current link.Frame // the subscription's frame that is being converted
	rest    []byte     // the batches or slices of that frame that are not converted yet
	batches batch.Reader
	slices  batch.SliceReader
	merged  merged // open only during a read
}

// prepared is the result of a read that no fetch has asked for yet. The reader's position stays
// before it until one does.
type prepared struct {
	records    batches
	sent, next uint64 // the reader's position once a fetch takes the records
	err        error
}

func (fr *Fetcher) openReader(ctx context.Context, t catalog.Topic, shard uint32, offset uint64) (*partitionReader, error) {
	bounds, err := fr.user.Link.Offsets(ctx, t.ID, shard)
	if err != nil {
		return nil, err
	}
	epochs, err := fr.Catalog.History(ctx, t, shard)
	if err != nil {
		return nil, err
	}
	if err := checkSkipped(t, offset, bounds.Latest); err != nil {
		return nil, err
	}
	request := &wire.Subscribe{Log: t.ID, Shards: []wire.Start{{Shard: shard, Kind: wire.StartOffset, At: offset}}}
	sub, err := fr.user.Link.Subscribe(ctx, request, fr.FetchBytes, fr.wake)
	if err != nil {
		return nil, err
	}
	if !epochs.EndsWith(sub.Started.Generation) {
		// The history lacks the subscription's generation, so its batches would get a wrong epoch.
		sub.Close()
		return nil, code.New(code.NotLeader, "the shard began another generation")
	}
	return &partitionReader{
		shard: control.ShardRef{Log: t.ID, Shard: shard}, converter: fr.Converter,
		sub: sub, epochs: epochs, skipped: fr.Skipped, compacted: t.Compacted(),
		checked: time.Now(), sent: offset, next: offset, earliest: bounds.Earliest, mark: sub.Started.Latest,
	}, nil
}

func (r *partitionReader) close() {
	r.sub.Close()
	r.current.Release()
	if p := r.prepared; p != nil {
		r.sub.Memory.Add(-p.records.Size())
		p.records.Release()
		r.prepared = nil
	}
}

// continues reports whether the reader can serve a fetch of at most limit bytes at an offset.
func (r *partitionReader) continues(offset uint64, limit int, codecs codec.Choice) bool {
	if offset < r.sent || offset > r.next {
		return false
	}
	// Prepared records are sent whole, so they may exceed a limit that has been lowered, or have a codec
	// that is no longer wanted.
	return r.prepared == nil || (limit >= r.lastLimit && codecs == r.codecs)
}

// moveTo sets the reader's position.
func (r *partitionReader) moveTo(sent, next uint64) {
	r.sent = sent
	r.next = next
}

// prepare converts records for the next fetch: as many as the last fetch allowed, and at most budget
// bytes. It returns their size before compression.
func (r *partitionReader) prepare(budget int) int {
	if r.prepared != nil {
		return r.prepared.records.plainSize()
	}
	var p prepared
	sent, next := r.sent, r.next
	_, p.err = r.read(&p.records, func(size int) bool {
		have := p.records.plainSize()
		return have+size <= budget && (have == 0 || have+size <= r.lastLimit)
	})
	if p.records.Size() == 0 && p.err == nil {
		p.records.Release()
		return 0
	}
	p.sent, p.next = r.sent, r.next
	// The consumer does not have these records yet. If the position stayed after them, a fetch from
	// there would be served as if it had.
	r.moveTo(sent, next)
	r.prepared = &p
	r.sub.Memory.Add(p.records.Size())
	return p.records.plainSize()
}

// read appends the records that have arrived to out. It asks fits before each batch, with at least
// that batch's uncompressed size, and reports whether fits stopped it.
func (r *partitionReader) read(out *batches, fits func(size int) bool) (full bool, err error) {
	if p := r.prepared; p != nil {
		if !fits(p.records.plainSize()) {
			return true, nil
		}
		r.sub.Memory.Add(-p.records.Size())
		out.take(&p.records)
		r.moveTo(p.sent, p.next)
		r.prepared = nil
		if p.err != nil {
			return false, p.err
		}
	}
	defer r.endMerge(out)
	for r.lostUntil == 0 { // the consumer must hear of a loss before it gets later records
		if len(r.rest) > 0 {
			fit, err := r.readBatch(out, fits)
			if err != nil || !fit {
				return !fit, err
			}
			continue
		}
		// Nothing may refer to the frame once its buffer is back in the pool.
		r.batches.Reset(nil)
		r.slices.Reset(nil)
		r.rest = nil
		r.current.Release()
		next, ok, ended := r.sub.Take()
		if ended {
			return false, errReopen
		}
		if !ok {
			return false, nil
		}
		r.current = next
		if err := r.begin(); err != nil {
			return false, err
		}
	}
	return false, nil
}

// begin applies the current frame, and leaves its records in rest.
func (r *partitionReader) begin() (err error) {
	h, body := r.current.Header, r.current.Body
	switch h.Type {
	case wire.TypeDeliver:
		var f wire.Deliver
		err = wire.ParseFrame(h, &f, body)
		r.rest = f.Batch
		r.mark = max(r.mark, f.Mark)
	case wire.TypeDeliverSlice:
		var f wire.DeliverSlice
		err = wire.ParseFrame(h, &f, body)
		r.rest = f.Slices
		r.mark = max(r.mark, f.Mark)
	case wire.TypeProgress:
		var f wire.Progress
		err = wire.ParseFrame(h, &f, body)
		r.next = max(r.next, f.Next)
		r.mark = max(r.mark, f.Mark)
	case wire.TypeGap:
		var f wire.Gap
		err = wire.ParseFrame(h, &f, body)
		if err == nil {
			err = r.meetGap(&f)
		}
	default:
		err = fmt.Errorf("read subscription: unexpected frame %s", h.Type)
	}
	return err
}

func (r *partitionReader) meetGap(gap *wire.Gap) error {
	switch {
	case gap.To <= r.next: // the reader is past it
	case gap.Reason == wire.GapDropped: // the log still has them
		return errReopen
	case gap.Reason != wire.GapRetention: // records that should exist are gone; see lossNotice
		r.lostUntil = gap.To
	case r.compacted: // nothing that the consumer needs is missing, so it is not counted as skipped
		r.next = gap.To
	default:
		// Reopening would not report this for a queue, which accepts any offset after its oldest message.
		return code.New(code.OutOfRange, "the offsets %d up to %d have been deleted", r.next, gap.To)
	}
	return nil
}

// atLoss reports whether the consumer has every record before the lost offsets.
func (r *partitionReader) atLoss() bool { return r.lostUntil != 0 && r.prepared == nil }

// passLoss continues after the lost offsets.
func (r *partitionReader) passLoss() {
	r.skipped.Add(float64(r.lostUntil - r.next))
	r.next = r.lostUntil
	r.lostUntil = 0
}

// appendHole appends a batch without records that moves the consumer to the reader's position.
func (r *partitionReader) appendHole(out *batches, asMarker bool) {
	start := out.Size()
	buf := out.Grow(0)
	if asMarker {
		*buf = records.AppendMarker(*buf, r.next)
	} else {
		*buf = records.AppendHole(*buf, r.next)
	}
	records.SetLeaderEpoch((*buf)[start:], r.epochs.At(r.next-1))
}

// readBatch appends the first batch or slice of rest, if it fits.
func (r *partitionReader) readBatch(out *batches, fits func(int) bool) (fit bool, err error) {
	const perRecord = 16 // more than Kafka's encoding adds to a record without headers
	job := conversion{codec: r.codecs.Plain, level: r.codecs.Level, appendTime: r.appendTimestamps, from: r.next}
	var stored int
	var generation, end uint64
	var silent bool        // the subscription omits the silent records that would need a slice
	var merges bool        // the records join those before them
	var shared batch.Batch // set if other consumers may reuse the conversion
	if r.current.Header.Type == wire.TypeDeliver {
		b, err := batch.CheckStored(r.rest)
		if err != nil {
			return true, err
		}
		r.batches.Reset(b)
		job.source, stored, job.size = &r.batches, len(b), len(b)+perRecord*b.Count()
		generation, end, job.appended = b.Generation(), b.NextOffset(), b.AppendTime()
		silent = b.IsSilentExpiry()
		if b.Compressed() {
			job.size += b.PlainSize()
			job.codec = r.codecOfCompressed()
		}
		costly := b.Compressed() || job.codec != codec.None // otherwise it is little more than a copy
		whole := b.HasOffsets() && r.next <= b.BaseOffset()
		if costly && whole {
			shared = b
		}
		merges = r.merges(b, job.size)
	} else {
		s, err := batch.CheckSlice(r.rest)
		if err != nil {
			return true, err
		}
		r.slices.Reset(s)
		job.source, stored, job.size = &r.slices, len(s), len(s)+perRecord*s.Count()
		generation, end, job.appended = s.Generation(), s.NextOffset(), s.AppendTime()
		if s.Count() == 1 { // each relocated record is a slice, and an encoder for each would slow a replay
			job.codec = codec.None
		}
	}
	if silent { // Kafka's retention writes no tombstones, so their offsets are a hole
		r.rest = r.rest[stored:]
		r.next = max(r.next, end)
		return true, nil
	}
	if !fits(job.size) {
		return false, nil
	}
	r.rest = r.rest[stored:]
	var sent uint64
	if merges {
		sent, err = r.merge(out, job, generation)
	} else {
		sent, err = r.convert(out, job, generation, shared)
	}
	if err != nil { // a native producer compressed it wrongly, so no retry can read it
		return true, r.meetGap(&wire.Gap{To: end, Reason: wire.GapUnreadable})
	}
	if sent > r.next { // otherwise the batch had no record at or after the position
		r.sent = sent
	}
	r.next = max(r.next, end)
	return true, nil
}

// codecOfCompressed returns the codec in which to send a batch that is stored compressed.
func (r *partitionReader) codecOfCompressed() codec.Codec {
	if r.hurried {
		return r.codecs.Hurried
	}
	return r.codecs.Compressed
}

// convert appends the result of a job to out. shared is its stored batch if others may reuse the result.
func (r *partitionReader) convert(out *batches, job conversion, generation uint64, shared batch.Batch) (sent uint64, err error) {
	r.endMerge(out)
	start := out.Size()
	if shared != nil {
		sent, err = r.convertWhole(out, job, shared)
	} else {
		sent, err = r.converter.convert(out, job)
	}
	if err != nil {
		return sent, err
	}
	// A relocated record keeps its generation, so epochs rise with the offsets.
	records.SetLeaderEpoch(out.Slice()[start:], r.epochs.Of(generation))
	return sent, nil
}

// convertWhole appends all records of b to out, as their producer has compressed them if it can.
func (r *partitionReader) convertWhole(out *batches, job conversion, b batch.Batch) (sent uint64, err error) {
	if !job.appendTime { // whether a batch gets that mark depends on its records
		if appended := r.converter.appendOriginal(out, r.shard, b, r.codecs.Originals); appended {
			return b.NextOffset(), nil
		}
	}
	return r.converter.convertShared(out, job, r.shard, b)
}
