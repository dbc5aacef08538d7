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

// places indexes the messages that compaction has relocated, which cannot be found by offset. It is
// rebuilt from the log when the shard opens, if a message below the log's start may be needed.
type places struct {
	rows  placeMap // by offset
	bytes int64    // total size of the records
	ready bool
	build *BuildPlaces
	again int64 // earliest time to retry the build (us)
	// Keys are held only once a group has a filter. While keyed is set, every row has its key.
	wantsKeys, keyed bool
}

// place is the location of a relocated message.
type place struct {
	sequence uint64
	size     uint32 // approximate bytes
	message  group.Message
	key      unique.Handle[string] // zero if the message has no key, or keys are not held
}

// BuildPlaces asks the caller to pass the batches at sequences [From, Until) to [BuildPlaces.Add] and
// then respond with [PlacesBuilt].
type BuildPlaces struct {
	From, Until uint64
	found       map[uint64]place
	keyed       bool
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
			sequence: x.Sequence(), size: uint32(len(m.Key) + m.ValueSize + m.HeadersSize + 32),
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

// Below implements [group.Carried].
func (p *places) Below(offset uint64, f func(group.Message) bool) {
	rowsOf(p).Scan(func(o uint64, x place) bool { return o < offset && f(x.message) })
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
func (p *places) complete() bool { return p.ready && (p.keyed || !p.wantsKeys) }

func (p *places) set(x place) {
	if was, ok := rowsOf(p).Set(x.message.Offset, x); ok {
		p.bytes -= int64(was.size)
	}
	p.bytes += int64(x.size)
}

// learnPlaces starts building the index of relocated messages if it is missing.
func (q *groupDriver) learnPlaces(now int64, eff *Effects) {
	p := &q.places
	p.wantsKeys = p.wantsKeys || q.groups.Filtered()
	if !q.cfg.KeepUnsettled || p.complete() || p.build != nil || q.log.lost != nil || now < p.again {
		return
	}
	if rowsOf(p).Len() == 0 && (p.ready || q.log.start.Sequence >= q.log.mark || q.lowestNeeded() >= q.log.start.Offset) {
		p.ready, p.keyed = true, p.wantsKeys
		if p.keyed {
			q.groups.Known()
		}
		return
	}
	p.build = &BuildPlaces{From: q.log.start.Sequence, Until: q.log.mark, found: map[uint64]place{}, keyed: p.wantsKeys}
	eff.Places = p.build
}

// placesAt returns when learnPlaces next has work (us), or 0.
func (q *groupDriver) placesAt() int64 {
	if p := &q.places; !q.cfg.KeepUnsettled || p.complete() || p.build != nil {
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
		q.groups.Unreadable(ev.Err)
		return
	}
	needed := q.neededTest(q.log.ceiling)
	for o, x := range ev.Build.found {
		if known, ok := rowsOf(p).Get(o); ok {
			known.key = cmp.Or(known.key, x.key)
			p.set(known)
		} else if !p.ready && needed(o) { // a ready index has dropped the others on purpose
			p.set(x)
		}
	}
	p.ready, p.keyed = true, ev.Build.keyed
	q.groups.Known()
}

// indexRelocated indexes a committed batch of relocated messages.
func (q *groupDriver) indexRelocated(b batch.Batch) {
	if !q.cfg.KeepUnsettled {
		return
	}
	var found []place
	var end uint64
	_ = eachPlace(b, q.places.wantsKeys, func(x place) { // this core encoded it
		found = append(found, x)
		end = max(end, x.message.Offset+1)
	})
	needed := q.neededTest(end)
	for _, x := range found {
		if needed(x.message.Offset) {
			q.places.set(x)
		}
	}
}

// neededTest returns a function that reports whether a message below an offset must be kept. One that no
// group selects is kept for a later group, unless it was trimmed. The function is valid within this step.
func (q *groupDriver) neededTest(end uint64) func(offset uint64) bool {
	live := q.groups.LiveTest(end)
	return func(offset uint64) bool {
		unmatched := q.groups.Len() == 0 || q.groups.MayBeUnmatched(offset)
		return unmatched && offset >= q.log.horizon.offset || live(offset)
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

// forgetPlaces removes the messages that are no longer needed.
func (q *groupDriver) forgetPlaces() {
	needed := q.neededTest(q.places.end())
	q.forget(func(offset uint64, _ place) bool { return !needed(offset) })
}

// forgetDeleted removes the messages that were trimmed, or deleted with their segment.
func (q *groupDriver) forgetDeleted() {
	needed := q.neededTest(q.log.horizon.offset)
	q.forget(func(offset uint64, x place) bool {
		return x.sequence < q.log.start.Sequence || offset < q.log.horizon.offset && !needed(offset)
	})
}

func (q *groupDriver) forget(match func(offset uint64, x place) bool) {
	var gone []uint64
	rowsOf(&q.places).Scan(func(o uint64, x place) bool {
		if match(o, x) {
			gone = append(gone, o)
		}
		return true
	})
	for _, o := range gone {
		if was, ok := rowsOf(&q.places).Delete(o); ok {
			q.places.bytes -= int64(was.size)
		}
	}
}
