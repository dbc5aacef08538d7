// SPDX-License-Identifier: Apache-2.0

// Package compaction reads the oldest segment of a cache or a queue in the background, and has the
// shard's core relocate the live records. The core decides when to compact, and deletes the segment.
// A survey reads the whole log instead, to find its last garbage.
package compaction

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

const (
	compactRead    = 1 << 20   // size of one read of the oldest segment
	relocateBytes  = 256 << 10 // most bytes relocated in one step; a publish waits for the whole step
	unhurriedBytes = 32 << 10  // the same for an erasure, which runs step after step through the whole log
	recordBytes    = 64        // what a record adds to a step, in addition to its payload
	deletionReads  = 4         // most reads past the oldest segment in search of newer tombstones

	lookTimeout   = time.Minute      // longest wait for the core's list of live messages
	notWorthAgain = 10 * time.Minute // delay before a segment with few expired records is checked again
	tooLargeAgain = 10 * time.Second // delay before a segment with too many live bytes is measured again
)

var (
	errNotWorth = errors.New("too little of the oldest segment has expired")
	errTooLarge = errors.New("the oldest segment has too many live bytes to relocate on a full disk")
)

// Shard is what a compaction uses of its shard.
type Shard struct {
	Config    *shard.Config
	Log       *shardlog.Log
	View      *atomic.Pointer[shard.View]
	Inbox     shardloop.Inbox
	Tasks     *shardloop.Tasks
	Logger    *slog.Logger
	Relocated interface{ Add(records float64) } // counts the relocated records

	Reservation *Reservation
}

// compaction is the progress through one segment.
// Each part commits before the next is read, so publishes interleave with it.
type compaction struct {
	Shard

	job       *historypool.Job
	oldest    shard.ReclaimHead
	batches   *logread.Iterator // position in the oldest segment
	skip      int               // records of the next batch that are already handled
	relocated int64             // bytes that the relocated records took in the oldest segment
	removed   uint64            // offset after the last tombstone that was not relocated

	nextExpiry int64 // earliest future expiry that mostlyGarbage saw (us), or 0

	needed    *shard.LiveMessages    // a queue's unsettled messages in the segment; nil for a cache
	deletions *shard.Deletions       // later tombstones; nil until a tombstone is to be relocated
	producers shard.KafkaProducerIDs // Kafka producers named in a cache's batches so far

	// These buffers are reused once a part has committed. Garbage would start collections, which
	// scan the whole key index and delay publishes.
	part  shard.Carry
	arena []byte // keys and values of part
	size  int64  // bytes of part without compression
	saved int64  // bytes that compression saves of part in the oldest segment
}

// Start starts compacting the oldest segment, and posts [shard.Carried] at the end. Only the shard's
// loop may call it.
func Start(s Shard, oldest shard.ReclaimHead) {
	c := &compaction{Shard: s, job: s.Log.Job(historypool.Upkeep), oldest: oldest}
	c.batches = c.segment()
	c.Tasks.Start(c.next)
}

// next posts the next live records, or the end of the compaction.
func (c *compaction) next() {
	ev, err := &shard.Carry{}, c.look()
	if err == nil {
		ev, err = c.collect()
	}
	switch {
	case errors.Is(err, shardlog.ErrClosing), errors.Is(err, errNotWorth), errors.Is(err, errTooLarge):
		c.end(err)
		return
	case err != nil:
		c.Logger.Error("compacting the oldest segment failed", "sequence", c.batches.Sequence(), "error", err)
		c.end(err)
		return
	case len(ev.Records)+len(ev.Replies) == 0:
		c.end(nil)
		return
	}
	if c.oldest.Unhurried && !c.Config.Memory {
		if err := c.Reservation.checkSpace(c.size); err != nil {
			c.end(err)
			return
		}
	}
	share := c.share(ev)
	to := shardloop.Func(func(a shard.Answer) {
		if a.Err != nil {
			c.Tasks.Resume(func() { c.end(a.Err) })
			return
		}
		if ev.Compress { // a queue knows only the uncompressed sizes
			share = min(share, ev.Bytes)
		}
		c.Reservation.wrote(ev.Bytes)
		c.relocated += share
		c.Relocated.Add(float64(a.Ack.Count))
		c.Tasks.Resume(c.next)
	})
	ev.To = to
	c.Tasks.Post(ev, to)
}

func (c *compaction) end(err error) {
	done := shard.Carried{Head: c.oldest, Carried: c.relocated, Removed: c.removed, Err: err}
	if errors.Is(err, errNotWorth) {
		done.Again = notWorthAgain
		if c.nextExpiry != 0 {
			done.Again = min(done.Again, time.Duration(c.nextExpiry-c.oldest.AsOf)*time.Microsecond)
		}
	}
	if errors.Is(err, errTooLarge) {
		done.Again = tooLargeAgain
	}
	c.Tasks.Post(done, shardloop.Discard{})
}

func (c *compaction) stepBytes() int64 {
	switch {
	case !c.oldest.Unhurried:
		return relocateBytes
	case c.part.Compress:
		return shard.CompressedBatchBytes
	default:
		return unhurriedBytes
	}
}

// collect gathers one step's live records. It returns none at the end of the segment.
func (c *compaction) collect() (*shard.Carry, error) {
	defer c.job.End()
	ev := &c.part
	ev.Records, ev.Sequence, c.arena = ev.Records[:0], ev.Sequence[:0], c.arena[:0]
	ev.Replies, ev.Compress, ev.Bytes = nil, false, 0
	c.size, c.saved = 0, 0
	for c.size < c.stepBytes() && c.batches.Fill() {
		for b := range c.batches.Chunk() {
			if c.size >= c.stepBytes() {
				break
			}
			done, err := c.pick(b, ev)
			if err != nil || !done { // the next call continues with this batch
				return ev, err
			}
			c.skip = 0
		}
	}
	return ev, c.batches.Err()
}

// look asks the core which of a queue's messages are live. The core checks again when it relocates
// them.
func (c *compaction) look() error {
	if !c.Config.KeepUnsettled || c.needed != nil {
		return nil
	}
	if err := c.askNeeded(); err != nil {
		return err
	}
	if c.oldest.Expired {
		if worth, err := c.mostlyGarbage(); err != nil || !worth {
			return errors.Join(err, errNotWorth)
		}
	}
	if c.oldest.MaxRelocated == 0 {
		return nil
	}
	return c.checkSize()
}

func (c *compaction) askNeeded() error {
	ctx, cancel := context.WithTimeout(context.Background(), lookTimeout)
	defer cancel()
	return c.Inbox.Ask(ctx, func(core *shard.Core) { c.needed = core.LiveMessages(c.oldest) })
}

// checkSize reads the live records without relocating them, and returns errTooLarge if they exceed the limit.
// Stopping halfway through the relocation would use space and free none.
func (c *compaction) checkSize() error {
	for size := int64(0); size <= c.oldest.MaxRelocated; {
		ev, err := c.collect()
		if err != nil {
			return err
		}
		if len(ev.Records)+len(ev.Replies) == 0 {
			c.batches = c.segment()
			return nil
		}
		size += c.share(ev)
	}
	return errTooLarge
}

// mostlyGarbage reports whether at least half of the segment's bytes are expired or no longer needed, and
// whether the copies of the rest would be smaller than the segment, which may be compressed.
func (c *compaction) mostlyGarbage() (worth bool, err error) {
	defer c.job.End()
	var kept, gone int64
	it := c.segment()
	for b := range it.All() {
		weigh := c.weighRecords
		if b.IsControl() {
			weigh = c.weighControl
		}
		needed, all, err := weigh(b)
		if err != nil {
			return false, err
		}
		kept += needed
		gone += all - needed
	}
	return gone >= kept && kept < c.oldest.Bytes, it.Err()
}

// weighControl returns the bytes of a control batch's needed replies, and those of the whole batch.
func (c *compaction) weighControl(b batch.Batch) (needed, all int64, _ error) {
	if b.IsCheckpoint() { // each segment has one
		return 0, 0, nil
	}
	replies, err := c.needed.Replies(b)
	for _, r := range replies {
		needed += shard.RelocatedSize(&batch.Meta{ValueSize: len(r.Value)})
	}
	return needed, int64(b.Size()), err
}

// weighRecords returns the bytes that the copies of a batch's needed records would take, and those of all.
func (c *compaction) weighRecords(b batch.Batch) (needed, all int64, _ error) {
	var m batch.Meta
	for metas := b.Metas(); ; {
		if ok, err := metas.Next(&m); err != nil || !ok {
			return needed, all, err
		}
		all += shard.RelocatedSize(&m)
		expires := metas.AppendTime() + m.TTL.Microseconds()
		if c.expired(metas.AppendTime(), m.TTL) || !c.needed.Has(metas.Offset(), b.Sequence(), b.IsCarried()) {
			continue
		}
		needed += shard.RelocatedSize(&m)
		if m.TTL > 0 && (c.nextExpiry == 0 || expires < c.nextExpiry) {
			c.nextExpiry = expires
		}
	}
}

// expired reports whether a record of a queue without groups has expired. appended is its append time (us).
func (c *compaction) expired(appended int64, ttl time.Duration) bool {
	return c.oldest.Expired && ttl > 0 && appended+ttl.Microseconds() <= c.oldest.AsOf
}

// share returns the records' size in the old segment. Small records are larger once relocated.
func (c *compaction) share(ev *shard.Carry) (n int64) {
	if c.needed != nil {
		for i := range ev.Records {
			// The core drops an expired record. Counting it would make the compaction look futile, and pause the next.
			if r := &ev.Records[i]; !c.expired(r.AppendTime, r.TTL) {
				n += int64(r.PayloadSize() + recordBytes)
			}
		}
		for _, r := range ev.Replies {
			n += int64(len(r.Value))
		}
		return n
	}
	keys := c.View.Load().Keys
	if keys == nil {
		return 0
	}
	for i := range ev.Records {
		if e, ok := keys.Get(ev.Records[i].Key); ok && e.Sequence == ev.Sequence[i] {
			n += int64(e.Size)
		}
	}
	return n
}

// segment returns an iterator over the oldest segment, with a read buffer of its own.
func (c *compaction) segment() *logread.Iterator {
	var buf []byte
	read := func(seq, until uint64) ([]byte, error) {
		if c.Tasks.Closing() {
			return nil, shardlog.ErrClosing
		}
		if buf == nil && !c.Config.Memory { // a memory log returns its own bytes
			buf = make([]byte, min(compactRead, c.oldest.Bytes))
		}
		return c.Log.Load().ReadTo(buf, seq, until, compactRead)
	}
	return logread.New(logread.Source{Read: read, Job: c.job}, c.oldest.From.Sequence, c.oldest.To.Sequence)
}

// pick collects the live records of a batch and reports whether it reached the batch's end.
func (c *compaction) pick(b batch.Batch, ev *shard.Carry) (done bool, err error) {
	switch {
	case b.IsControl() && c.needed == nil:
		return true, c.producers.Add(b)
	case b.IsControl():
		return true, c.pickReplies(b, ev)
	}
	live, err := c.liveTest(b)
	if err != nil {
		return false, err
	}
	var m batch.Meta
	found := false // the metadata comes first, so that a batch without live records is not decompressed
	for metas := b.Metas(); !found; {
		ok, err := metas.Next(&m)
		if err != nil {
			return false, err
		}
		if !ok {
			return true, nil
		}
		found = live(&m, c.refine(metas.Origin(&m), b), metas.Offset(), metas.AppendTime(), metas.IsExpiry(&m))
	}
	records := b.Records()
	for i := 0; ; i++ {
		var r batch.Record
		ok, err := records.Next(&r)
		if err != nil || !ok {
			return err == nil, err
		}
		m = r.Meta()
		origin := c.refine(records.Origin(&m), b)
		if i < c.skip || !live(&m, origin, records.Offset(), records.AppendTime(), records.IsExpiry(&m)) {
			continue
		}
		n := int64(r.PayloadSize() + recordBytes)
		if c.size > 0 && c.size+n > c.stepBytes() {
			c.skip = i
			return false, nil
		}
		c.size += n
		c.saved += shard.RelocatedSize(&m) - shard.StoredSize(b, &m)
		// A smaller gain is not worth slower gets, least of all for the records that came uncompressed.
		ev.Compress = c.saved >= c.size/8
		ev.Records = append(ev.Records, batch.Carried{
			Record: c.keep(r), Offset: records.Offset(), Generation: records.Generation(), AppendTime: records.AppendTime(),
			Origin: origin, Expired: records.IsExpiry(&m), // or Kafka consumers would get a silent expiry
		})
		ev.Sequence = append(ev.Sequence, b.Sequence())
	}
}

// liveFunc reports whether a record must be relocated. appended is its append time (us).
type liveFunc func(m *batch.Meta, origin batch.Origin, offset uint64, appended int64, expiry bool) bool

// liveTest returns the test for the records of a batch.
func (c *compaction) liveTest(b batch.Batch) (liveFunc, error) {
	keys := c.View.Load().Keys
	if keys == nil && c.needed == nil { // without either, every record would look dead
		return nil, shardlog.ErrClosing
	}
	return func(m *batch.Meta, origin batch.Origin, offset uint64, appended int64, expiry bool) bool {
		if c.needed != nil {
			return c.needed.Has(offset, b.Sequence(), b.IsCarried())
		}
		if m.Key != nil && m.Null && shard.Deletes(keys, m.Key, offset, b.Sequence()) {
			eligible := !expiry || c.oldest.RetainsExpiries()
			if eligible && c.oldest.RetainsTombstoneOf(origin, offset, appended) {
				return !c.laterDeletions().Replaced(m.Key, offset)
			}
			c.removed = max(c.removed, offset+1)
		}
		return m.Key != nil && !m.Null && shard.Live(keys, m.Key, offset, b.Sequence())
	}, nil
}

// pickReplies collects the replies of a queue's control batch.
func (c *compaction) pickReplies(b batch.Batch, ev *shard.Carry) error {
	replies, err := c.needed.Replies(b)
	for _, r := range replies {
		r.Value = bytes.Clone(r.Value)
		c.size += int64(len(r.Value) + recordBytes)
		ev.Replies = append(ev.Replies, r)
	}
	return err
}

// refine adds what the segment's control batches prove to the origin of a record of b. Relocation loses
// the producer, so the record has to state it from then on.
func (c *compaction) refine(origin batch.Origin, b batch.Batch) batch.Origin {
	return c.producers.Refine(origin, b, c.oldest.Rules())
}

// laterDeletions returns the tombstones from the current batch to shortly after the segment's end. If a
// read fails, it returns those found so far, which only makes the compaction keep more.
func (c *compaction) laterDeletions() *shard.Deletions {
	if c.deletions != nil {
		return c.deletions
	}
	c.deletions = &shard.Deletions{}
	committed := c.View.Load().Mark // a rollback could remove a later tombstone
	buf := make([]byte, compactRead)
	it := logread.New(logread.Source{
		Read:  func(seq, until uint64) ([]byte, error) { return c.Log.Load().ReadTo(buf, seq, until, compactRead) },
		OnGap: func(*storage.GapError) bool { return false },
		Job:   c.job,
	}, c.batches.Sequence(), committed)
	for extra := 0; extra < deletionReads && !c.Tasks.Closing() && it.Fill(); {
		if it.Sequence() >= c.oldest.To.Sequence {
			extra++
		}
		for b := range it.Chunk() {
			if c.deletions.Add(b) != nil {
				return c.deletions
			}
		}
	}
	return c.deletions
}

// keep copies a record out of the read buffer. Nil and empty keys and values stay distinct.
func (c *compaction) keep(r batch.Record) batch.Record {
	if len(r.Headers) > 0 || len(r.Key) == 0 || len(r.Value) == 0 {
		return r.Clone()
	}
	key, value := len(c.arena), len(c.arena)+len(r.Key)
	c.arena = append(append(c.arena, r.Key...), r.Value...)
	r.Key, r.Value = c.arena[key:value], c.arena[value:]
	return r
}
