// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"math"
	"time"

	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const (
	// compactionRatio is the ratio of log size to live bytes at which compaction starts. With the
	// relocated copies, the log stays below three times its live bytes.
	compactionRatio     = 2
	relocatedBatchBytes = 16 << 10         // payload bytes per relocated batch; one record may exceed it
	compactionPause     = 10 * time.Second // pause after compaction has freed almost nothing

	// CompressedBatchBytes is the payload of a compressed batch of relocated records. Each such batch stores
	// once more what its records have in common, but a key lookup decompresses all of it.
	CompressedBatchBytes = 64 << 10
)

// ReclaimHead asks the caller to compact the oldest segment, which ends at To. The caller reads its
// live records in order, submits them with [Carry], and finishes with [Carried].
type ReclaimHead struct {
	From, To LogStart
	Bytes    int64 // size of the segment
	// If Expired is set, the caller abandons the compaction unless at least half of the segment's bytes
	// are garbage. That includes the records that have expired by AsOf (us).
	Expired bool
	AsOf    int64
	// If MaxRelocated is not 0, the caller first measures the live records, and abandons the compaction if
	// they have more bytes. The core may know only a bound.
	MaxRelocated int64
	// A cache relocates the tombstones appended after this time (us), or none if it is 0.
	// [ReclaimHead.RetainsTombstoneOf] has the whole rule.
	TombstonesAfter int64

	// Requested is set for a survey, or a queue's compaction, that serves a [Compact].
	Requested bool
	// Unhurried is set if only an erasure needs the compaction, which then need not keep up with the writers. The
	// caller must abandon it before it uses a disk's reserve.
	Unhurried bool

	survey         bool   // it is an [Effects.Survey]
	lastAppend     int64  // append time of the segment's last batch (us); only if Requested
	tombstonesFrom uint64 // tombstones from this offset on are relocated too
	expiredUntil   int64  // Kafka's tombstones that were appended by then (us) are not
	settings       compactionSettings
	groupChanges   uint64 // [group.Groups.Changes] when a queue's compaction began
}

// compactionSettings are the settings that decide what a cache's compaction removes.
type compactionSettings struct {
	cleanup    Cleanup
	tombstones time.Duration
}

func (cfg *Config) compactionSettings() compactionSettings {
	return compactionSettings{cfg.Cleanup, cfg.TombstoneRetention}
}

// KeepsTombstone reports whether a deleted key's tombstone, appended at the given time (us), is
// younger than its retention.
func (h *ReclaimHead) KeepsTombstone(appended int64) bool {
	return h.TombstonesAfter != 0 && appended > h.TombstonesAfter
}

// Carry relocates live records to the end of the log so that their segment can be deleted.
type Carry struct {
	Records  []batch.Carried
	Sequence []uint64 // current batch of each record
	To       any      // gets the response at commit; Ack.Count is the number still live
	// Replies lists replies to calls, which a queue relocates like its messages.
	Replies  []CarriedReply
	Compress bool  // the records are stored compressed, and their copies are to be too
	Bytes    int64 // size of the records' copies; set by the core
}

// Carried ends a compaction. If Err is nil, all live records have been relocated and committed, and
// the segment can be deleted.
type Carried struct {
	Head    ReclaimHead
	Carried int64  // bytes relocated
	Removed uint64 // offset after the newest tombstone of a deleted key that was not relocated, or 0
	Err     error
	Again   time.Duration // with Err, the delay before the next compaction; at least a second
}

func (*Carry) shardEvent()  {}
func (Carried) shardEvent() {}

// compactor decides every move of the log's start: by compaction, retention, a trim or a full disk.
type compactor struct {
	env
	keys  *keys
	queue *groupDriver
	slots *slots

	compacting  bool  // a compaction, a survey or an expiry scan is running
	compactAt   int64 // earliest start of the next compaction (us)
	futileBytes int64 // bytes relocated by consecutive compactions that freed little

	// continuesIfFull is set if the caller limits the space of a queue's running compaction: by
	// [ReclaimHead.MaxRelocated], or by an erasure's reservation.
	continuesIfFull bool

	// These are a queue's earliest times (us) for its next compaction without groups, measurement, and
	// deletion of settled copies.
	compactExpiredAt, measureAt, deleteCopiesAt int64
	trimChecked                                 bool // repeatTrim has run since the last Tick

	erasure erasure

	expiry      expiry
	expireAt    int64 // earliest start of the next expiry scan (us)
	staleLimits bool  // Tick.StaleLimits of the last tick
}

// compactOldest starts compacting a cache's oldest segment if that is due. It never compacts the
// newest segment.
func (c *compactor) compactOldest(now int64, tick Tick, eff *Effects) {
	segments := tick.Segments
	if len(segments) < 2 || now < c.compactAt || !c.compactionDue(now, segments) {
		return
	}
	head, next := segments[0], segments[1]
	if !c.mayDeleteBelow(next.BaseSequence) || next.BaseSequence <= c.log.start.Sequence {
		return
	}
	onlyErases := !c.mostlyGarbage(segments) && !c.pastRetention(c.log.at(now), head, next)
	reserve := c.reserveBySize
	if onlyErases {
		reserve = c.reserveForErasure
	}
	if !reserve(tick) {
		return
	}
	c.compacting = true
	eff.Reclaim = &ReclaimHead{
		From: c.log.start, To: LogStart{next.BaseSequence, next.BaseOffset}, Bytes: head.Bytes, settings: c.cfg.compactionSettings(),
		Unhurried: onlyErases,
	}
	c.planTombstones(c.log.at(now), eff.Reclaim)
}

// relocate appends the records that are still live. It checks liveness in append order, because a
// replay would otherwise resurrect a record that was just overwritten or deleted. The response
// waits for all pending batches, since they may be why a record was omitted.
func (c *compactor) relocate(now int64, ev *Carry, eff *Effects) {
	if c.log.lost != nil || (!c.keys.ready() && !c.cfg.KeepUnsettled) {
		err := c.log.lost
		if err == nil {
			err = code.New(code.Opening, "the shard's key index is not ready").Retry(keysSoon)
		}
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: err})
		return
	}
	// The disk has filled since the compaction began. The rest could use up the reserve, which trims need too.
	if c.cfg.KeepUnsettled && c.log.full && !c.continuesIfFull {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: code.New(code.StorageFull, "relocate records: the disk is full")})
		return
	}
	var end uint64
	for i := range ev.Records {
		end = max(end, ev.Records[i].Offset+1)
	}
	needed, held := c.queue.neededTest(end), c.queue.groups.LiveTest(end)
	live := ev.Records[:0]
	for i := range ev.Records {
		r := &ev.Records[i]
		if c.isLive(now, r, ev.Sequence[i], needed, held) {
			live = append(live, *r)
		}
	}
	ev.Records = live
	batches, err := ev.Batches()
	if err != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: code.New(code.Internal, "relocate records: %w", err)})
		return
	}
	for _, b := range batches {
		c.log.rollFor(now, int64(b.Size()), eff)
		c.log.open(now, eff)
		c.log.append(now, entry{batch: b}, eff)
		c.keys.appended(now, b)
		ev.Bytes += int64(b.Size())
	}
	c.countIndexed(live)
	c.queue.relocateReplies(now, ev.Replies, eff)
	a := Answer{To: ev.To, Ack: Ack{Count: uint32(len(live)), Generation: c.cfg.Generation}}
	c.replies.respondAfterPending(a, eff)
}

// isLive reports whether the copy of r in the batch at sequence must be kept. needed decides for
// the messages of a queue, and held reports those that a group has yet to settle.
func (c *compactor) isLive(now int64, r *batch.Carried, sequence uint64, needed, held func(uint64) bool) bool {
	if c.cfg.KeepUnsettled {
		place := c.queue.places.Place(r.Offset)
		// A group may still make a dead letter of an expired message. A later group has no use for one.
		if r.TTL > 0 && r.AppendTime+r.TTL.Microseconds() <= c.log.at(now) && !held(r.Offset) {
			return false
		}
		return needed(r.Offset) && (place == sequence || (place == 0 && r.Offset >= c.log.start.Offset))
	}
	n, known := c.keys.newest(r.Key)
	if r.Value == nil { // any newer record of the key replaces its tombstone
		return !known
	}
	return known && !n.gone && n.Offset == r.Offset && n.Sequence == sequence
}

// Batches packs the records into small batches, because a key lookup reads a whole batch.
func (ev *Carry) Batches() (out []batch.Batch, err error) {
	limit, compression := relocatedBatchBytes, batch.None
	if ev.Compress {
		limit, compression = CompressedBatchBytes, batch.Zstd
	}
	for records := ev.Records; len(records) > 0; {
		n := countWithin(records, limit, relocatedSize)
		b, err := batch.BuildCarried(records[:n], compression)
		if err != nil {
			return nil, err
		}
		out, records = append(out, b), records[n:]
	}
	return out, nil
}

func relocatedSize(r *batch.Carried) int { return r.PayloadSize() }

// countWithin returns how many leading items fit in limit bytes, and at least one.
func countWithin[T any](items []T, limit int, size func(*T) int) int {
	for i := range items {
		limit -= size(&items[i])
		if limit < 0 {
			return max(i, 1)
		}
	}
	return len(items)
}

// finishCompaction moves the log's start past a compacted segment.
func (c *compactor) finishCompaction(now int64, ev Carried, eff *Effects) {
	c.compacting, c.continuesIfFull = false, false
	switch {
	case ev.Err != nil && ev.Head.Expired: // the long wait for expiries must not outlast the first group
		c.compactExpiredAt = now + max(ev.Again, time.Second).Microseconds()
		return
	case ev.Err != nil:
		c.compactionFailed(ev.Err)
		c.compactAt = now + max(ev.Again, time.Second).Microseconds()
		return
	case c.log.lost != nil || ev.Head.From != c.log.pendingStart(): // the start moved meanwhile
		return
	case ev.Head.settings != c.cfg.compactionSettings(): // they may now keep more
		return
	case c.queue.awaitsPlaces(): // a cache has got its first group meanwhile
		return
	case c.cfg.KeepUnsettled && c.leftNeeded(&ev.Head): // the next compaction relocates those too
		return
	}
	// A fully live segment may precede garbage, so continue, but pause after two futile passes.
	c.futileBytes += ev.Carried
	switch {
	case ev.Head.From.Sequence < c.erasureEnd(c.staleLimits): // an erasure ends by itself
		c.futileBytes = 0
	case ev.Carried <= ev.Head.Bytes/8*7:
		c.futileBytes = 0
	case c.futileBytes > 2*c.liveBytes():
		c.futileBytes, c.compactAt = 0, now+compactionPause.Microseconds()
	}
	if ev.Head.Requested && ev.Carried > 0 {
		c.log.keepAge(&ev.Head)
	}
	h := c.log.pendingHorizon()
	if ev.Removed > 0 {
		h = h.raise(ev.Removed, ev.Head.To)
	}
	c.moveStartAndHorizon(now, ev.Head.To, ByLiveness, h, eff)
}

// liveBytes estimates the size of the live records.
func (c *compactor) liveBytes() int64 {
	switch {
	case c.cfg.KeepUnsettled:
		return c.queue.places.bytes + c.queue.groups.ReplyBytes()
	case c.keys.ready() && c.cfg.TombstoneRetention > 0:
		return c.keys.index.LiveBytes() + c.keys.index.TombstoneBytes()
	case c.keys.ready():
		return c.keys.index.LiveBytes()
	}
	return math.MaxInt64 / 4
}

// Deletes reports whether this copy of a tombstone is what tells a replay that its key is deleted:
// the committed index does not have the key, and the tombstone has no later copy.
func Deletes(x *keyindex.Index, key []byte, offset, sequence uint64) bool {
	_, replaced := x.Get(key)
	x.AscendRelocated(offset, func(at keyindex.Relocated) bool {
		replaced = replaced || (at.Offset == offset && at.Sequence > sequence)
		return false
	})
	return !replaced
}

// Live reports whether the committed index points at this copy of a key's record. An expired record
// stays live until its tombstone is written, so that watchers learn of the expiry.
func Live(x *keyindex.Index, key []byte, offset, sequence uint64) bool {
	e, ok := x.Get(key)
	return ok && e.Offset == offset && e.Sequence == sequence
}
