// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"unique"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// placesAgain is the retry delay after a read error (us).
const placesAgain = 1_000_000

// scannedPlaces is the most relocated messages that are examined for each report of the live bytes.
const scannedPlaces = 1 << 16

// placesKept is how long a cache without groups keeps the index after a request has needed it (us).
const placesKept = 60_000_000

// placeBytes is the estimated memory of a row, in a tree whose nodes are not full.
const placeBytes = 128

// places indexes the messages that compaction has relocated, which cannot be found by offset. A queue
// rebuilds it from the log when the shard opens, unless the horizon has reached the log's start. A cache has it
// only while its groups need it; see [groupDriver.needsPlaces]. Its key index lacks the times and priorities.
//
// The log alone decides what it holds: see [places.stored]. So a settled message stays until a committed
// entry deletes it. If it were dropped earlier, the next leader would bring it back.
type places struct {
	log   *sequencer
	rows  placeMap // by offset
	bytes int64    // total size of the records that are not marked as settled
	keys  int64    // total size of the rows' keys
	ready bool
	build *BuildPlaces
	again int64 // earliest time to retry the build (us)
	// allBytes is the total size of the records. A seek can make settled ones count again before their marks change.
	allBytes int64
	// Keys are held only once a group has a filter. While keyed is set, every row has its key.
	wantsKeys, keyed bool
	// unread is set if the shard has opened without a build. The index then lacks the copies that an earlier
	// leader's unfinished compaction has left; see [places.knowsAllCopies].
	unread, wantsAll bool
	held             bool // a cache has had a group or a request for the index since it last freed it
}

// place is the location of a relocated message.
type place struct {
	sequence uint64
	size     uint32 // approximate bytes
	settled  bool   // it was not needed when that was last checked
	message  group.Message
	key      unique.Handle[string] // zero if the message has no key, or keys are not held
}

// BuildPlaces asks the caller to pass the batches at sequences [From, Until) to [BuildPlaces.Add] and
// then respond with [PlacesBuilt].
type BuildPlaces struct {
	From, Until uint64
	// Awaited is set if compaction waits for the result, so the caller should follow it with a [Tick].
	Awaited bool
	found   map[uint64]place
	keyed   bool
}

// Add indexes the next committed batch.
func (b *BuildPlaces) Add(x batch.Batch) error {
	return eachPlace(x, b.keyed, func(p place) { b.found[p.message.Offset] = p })
}

// PlacesBuilt completes a [BuildPlaces]. Err is set if the log could not be read.
type PlacesBuilt struct {
	Build *BuildPlaces
	Err   *code.Error
}

func (PlacesBuilt) shardEvent() {}

func eachPlace(x batch.Batch, keyed bool, f func(place)) error {
	if !x.IsCarried() {
		return nil
	}
	var m batch.Meta
	for metas := x.Metas(); ; {
		ok, err := metas.Next(&m)
		if err != nil || !ok {
			return err
		}
		p := place{
			sequence: x.Sequence(), size: uint32(StoredSize(x, &m)),
			message: group.MessageOf(&m, metas.Offset(), metas.AppendTime()),
		}
		if keyed && m.Key != nil {
			p.key = unique.Make(string(m.Key))
		}
		f(p)
	}
}

// Place implements [group.Carried].
func (p *places) Place(offset uint64) uint64 {
	x, _ := rowsOf(p).Get(offset)
	return x.sequence
}

// Below implements [group.Carried]. It omits the messages that a pending batch deletes, because a group that
// began with one would wait for it forever.
func (p *places) Below(offset uint64, f func(group.Message) bool) {
	start := p.log.pendingStart()
	rowsOf(p).Ascend(p.floor(p.log.pendingHorizon()), func(o uint64, x place) bool {
		return o < offset && (x.sequence < start.Sequence || f(x.message))
	})
}

// stored reports whether a relocated copy is not deleted. The groups have no say: an offset that is yet to be
// compared with a filter counts as outstanding, even if it was trimmed.
func (p *places) stored(x place) bool {
	return x.message.Offset >= p.floor(p.log.horizon) && x.sequence >= p.log.start.Sequence
}

// floor returns the offset below which a horizon hides the copies. In a cache, its offset only bounds the
// tombstones that were removed.
func (p *places) floor(h horizon) uint64 {
	if p.log.cfg.KeepNewest {
		return h.trimmed
	}
	return h.offset
}

// Ready implements [group.Carried].
func (p *places) Ready() bool { return p.ready }

// KeysBelow implements [group.KeyedCarried].
func (p *places) KeysBelow(offset uint64, f func(group.Message, []byte)) {
	buffer := []byte{} // an empty key is not nil
	rowsOf(p).Scan(func(o uint64, x place) bool {
		if o >= offset {
			return false
		}
		var key []byte
		if x.key != (unique.Handle[string]{}) {
			buffer = append(buffer[:0], x.key.Value()...)
			key = buffer
		}
		f(x.message, key)
		return true
	})
}

// KeysReady implements [group.KeyedCarried].
func (p *places) KeysReady() bool { return p.ready && p.keyed }

// complete reports whether the index has all that the groups need.
func (p *places) complete() bool { return p.ready && (p.keyed || !p.wantsKeys) && !p.wantsAll }

// knowsAllCopies reports whether the index has every copy in the log, and otherwise asks for a build. That must
// precede a move of the start that the horizon does not follow. An unknown copy would outlive its original, and
// the next leader would bring the message back.
func (p *places) knowsAllCopies() bool {
	p.wantsAll = p.unread
	return !p.unread
}

func (p *places) set(x place) {
	was, _ := rowsOf(p).Set(x.message.Offset, x)
	p.bytes += x.liveBytes() - was.liveBytes()
	p.allBytes += int64(x.size) - int64(was.size)
	p.keys += x.keyBytes() - was.keyBytes()
}

func (x place) keyBytes() int64 {
	if x.key == (unique.Handle[string]{}) {
		return 0
	}
	return int64(len(x.key.Value()))
}

// memory estimates the size of the index. It counts a key once for each of its rows.
func (p *places) memory() int64 { return int64(rowsOf(p).Len())*placeBytes + p.keys }

// StoredSize is like [RelocatedSize], except that a record of a compressed batch counts with its share of that.
func StoredSize(b batch.Batch, m *batch.Meta) int64 {
	if !b.Compressed() {
		return RelocatedSize(m)
	}
	// Each record weighs a byte more, so that one without a value counts too.
	return max(share(int64(b.Size()), uint64(m.HeadersSize+m.ValueSize+1), uint64(b.PlainSize()+b.Count())), 1)
}

func (x place) liveBytes() int64 {
	if x.settled {
		return 0
	}
	return int64(x.size)
}

// deleteSettledCopies raises the horizon to the log's start, after a replay, if no message below it is needed.
// That spares the shard a read of its whole log. The next append records it in a checkpoint.
func (q *groupDriver) deleteSettledCopies() {
	start := q.log.start
	if q.cfg.KeepUnsettled && q.log.horizon.offset < start.Offset && q.lowestNeeded() >= start.Offset {
		q.log.horizon = q.log.horizon.raise(start.Offset, start)
		q.log.needsCheckpoint = true
	}
}

// needsPlaces reports whether the shard keeps the index of relocated messages.
func (q *groupDriver) needsPlaces() bool {
	return q.cfg.KeepUnsettled || (q.cfg.KeepNewest && (q.groups.Len() > 0 || q.places.held))
}

// awaitsPlaces reports whether the log's start must stay. The groups would take each relocated message that the
// index lacks for a deleted one.
func (q *groupDriver) awaitsPlaces() bool { return q.needsPlaces() && !q.places.ready }

// reviewPlaces decides whether a cache needs the index, and otherwise frees it.
func (q *groupDriver) reviewPlaces(now int64) {
	p, sought := &q.places, q.groups.Sought()
	switch {
	case !q.cfg.KeepNewest:
	case q.groups.Len() > 0, sought != 0 && q.log.at(now) < sought+placesKept:
		p.held = true
	case p.held && q.log.mark == q.log.length: // no rollback can bring a group back
		*p = places{log: p.log}
	}
}

// lacksPlaces reports whether a build of the index is to be started.
func (q *groupDriver) lacksPlaces() bool {
	p := &q.places
	if !p.ready && len(q.log.moves) > 0 { // the move deletes a segment that the build would read
		return false
	}
	return q.needsPlaces() && !p.complete() && p.build == nil
}

// learnPlaces starts building the index of relocated messages if it is missing.
func (q *groupDriver) learnPlaces(now int64, eff *Effects) {
	q.reviewPlaces(now)
	p := &q.places
	p.wantsKeys = p.wantsKeys || q.groups.Filtered()
	if !q.lacksPlaces() || q.log.lost != nil || now < p.again {
		return
	}
	empty := q.log.start.Sequence >= q.log.mark
	// A cache's next compaction relies on the copies of an unfinished one, so the index must have those too.
	settled := q.cfg.KeepUnsettled && q.log.horizon.offset >= q.log.start.Offset
	if !p.wantsAll && rowsOf(p).Len() == 0 && (p.ready || empty || settled) {
		p.unread = p.unread || (!p.ready && q.log.ceiling > q.log.start.Offset)
		p.ready, p.keyed = true, p.wantsKeys
		if p.keyed {
			q.groups.Known()
		}
		return
	}
	p.build = &BuildPlaces{
		From: q.log.start.Sequence, Until: q.log.mark, Awaited: p.wantsAll || q.cfg.KeepNewest,
		found: map[uint64]place{}, keyed: p.wantsKeys,
	}
	eff.Places = p.build
}

// placesAt returns when learnPlaces next has work (us), or 0.
func (q *groupDriver) placesAt() int64 {
	if !q.lacksPlaces() {
		return 0
	}
	return max(q.places.again, 1)
}

// placesBuilt merges a finished build. Messages relocated since it began keep their newer location.
func (q *groupDriver) placesBuilt(now int64, ev PlacesBuilt) {
	p := &q.places
	if p.build == nil || p.build != ev.Build {
		return
	}
	p.build = nil
	if ev.Err != nil {
		p.again = now + placesAgain
		if !p.ready || (p.wantsKeys && !p.keyed) {
			q.groups.Unreadable(ev.Err)
		} else if ev.Err.Code == code.Quarantined { // damage elsewhere must not stop compaction
			p.unread, p.wantsAll = false, false
		}
		return
	}
	for o, x := range ev.Build.found {
		if known, ok := rowsOf(p).Get(o); ok {
			known.key = cmp.Or(known.key, x.key)
			p.set(known)
		} else if p.stored(x) {
			p.set(x)
		}
	}
	p.ready, p.keyed = true, ev.Build.keyed
	p.unread, p.wantsAll = false, false
	q.groups.Known()
}

// indexRelocated indexes a committed batch of relocated messages.
func (q *groupDriver) indexRelocated(b batch.Batch) {
	if !q.needsPlaces() {
		return
	}
	p := &q.places
	_ = eachPlace(b, p.wantsKeys, func(x place) { // this core encoded it
		if p.stored(x) {
			p.set(x)
		}
	})
}

// neededTest returns a function that reports whether a stored message below an offset must be kept. One that
// no group selects is kept for a later group. The function is valid within this step.
func (q *groupDriver) neededTest(end uint64) func(offset uint64) bool {
	live := q.groups.LiveTest(end)
	return func(offset uint64) bool {
		if q.groups.IsDropped(offset) { // the groups forget that at the log's start, so a copy would come back
			return false
		}
		return q.groups.Len() == 0 || q.groups.MayBeUnmatched(offset) || live(offset)
	}
}

// end returns the offset after the last relocated message.
func (p *places) end() uint64 {
	last, _, ok := rowsOf(p).Max()
	if !ok {
		return 0
	}
	return last + 1
}

// lowestNeeded returns an offset below which no message is needed.
func (q *groupDriver) lowestNeeded() uint64 {
	if q.groups.Len() == 0 {
		return q.log.horizon.offset
	}
	if q.groups.KeepsUnmatched() {
		return min(q.log.horizon.offset, q.groups.Lowest())
	}
	return q.groups.Lowest()
}

// eachNeeded calls f for the relocated messages that must be kept, in order, and notes which are settled.
func (q *groupDriver) eachNeeded(f func(place)) {
	p := &q.places
	if rowsOf(p).Len() == 0 {
		return
	}
	needed := q.neededTest(p.end())
	var changed []place
	rowsOf(p).Scan(func(o uint64, x place) bool {
		if settled := !needed(o); settled != x.settled {
			x.settled = settled
			changed = append(changed, x)
		}
		if !x.settled {
			f(x)
		}
		return true
	})
	for _, x := range changed {
		p.set(x)
	}
}

// relocatedBytes returns the size of the relocated messages that must be kept. If they are many, it lags until
// the next [Tick].
func (q *groupDriver) relocatedBytes() int64 {
	if rowsOf(&q.places).Len() <= scannedPlaces {
		q.eachNeeded(func(place) {})
	}
	return q.places.bytes
}

// forgetDeleted removes the messages that are below the horizon, or were deleted with their segment.
func (p *places) forgetDeleted() {
	var gone []uint64
	rowsOf(p).Scan(func(o uint64, x place) bool {
		if !p.stored(x) {
			gone = append(gone, o)
		}
		return true
	})
	for _, o := range gone {
		was, _ := rowsOf(p).Delete(o)
		p.bytes -= was.liveBytes()
		p.allBytes -= int64(was.size)
		p.keys -= was.keyBytes()
	}
}
