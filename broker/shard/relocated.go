// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"github.com/tidwall/btree"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// placesAgain is the retry delay after a read error (us).
const placesAgain = 1_000_000

// places indexes the messages that compaction has relocated, which cannot be found by offset. It is
// rebuilt from the log when the shard opens, if a message below the log's start may be needed.
type places struct {
	rows  btree.Map[uint64, place] // by offset
	bytes int64                    // total size of the records
	ready bool
	build *BuildPlaces
	again int64 // earliest time to retry the build (us)
}

// place is the location of a relocated message.
type place struct {
	sequence uint64
	size     uint32 // approximate bytes
	message  group.Message
}

// BuildPlaces asks the caller to pass the batches at sequences [From, Until) to [BuildPlaces.Add] and
// then respond with [PlacesBuilt].
type BuildPlaces struct {
	From, Until uint64
	found       map[uint64]place
}

// Add indexes the next committed batch.
func (b *BuildPlaces) Add(x batch.Batch) error {
	return eachPlace(x, func(p place) { b.found[p.message.Offset] = p })
}

// PlacesBuilt completes a [BuildPlaces]. Err is set if the log could not be read.
type PlacesBuilt struct {
	Build *BuildPlaces
	Err   *code.Error
}

func (PlacesBuilt) shardEvent() {}

func eachPlace(x batch.Batch, f func(place)) error {
	if !x.IsCarried() {
		return nil
	}
	var m batch.Meta
	for metas := x.Metas(); ; {
		ok, err := metas.Next(&m)
		if err != nil || !ok {
			return err
		}
		f(place{
			sequence: x.Sequence(), size: uint32(len(m.Key) + m.ValueSize + m.HeadersSize + 32),
			message: group.MessageOf(&m, metas.Offset(), metas.AppendTime()),
		})
	}
}

// Place implements [group.Carried].
func (p *places) Place(offset uint64) uint64 {
	x, _ := p.rows.Get(offset)
	return x.sequence
}

// Below implements [group.Carried].
func (p *places) Below(offset uint64, f func(group.Message) bool) {
	p.rows.Scan(func(o uint64, x place) bool { return o < offset && f(x.message) })
}

// Ready implements [group.Carried].
func (p *places) Ready() bool { return p.ready }

func (p *places) set(x place) {
	if was, ok := p.rows.Set(x.message.Offset, x); ok {
		p.bytes -= int64(was.size)
	}
	p.bytes += int64(x.size)
}

// learnPlaces starts building the index of relocated messages if it is missing.
func (q *groupDriver) learnPlaces(now int64, eff *Effects) {
	p := &q.places
	if !q.cfg.KeepUnsettled || p.ready || p.build != nil || q.log.lost != nil || now < p.again {
		return
	}
	if q.log.start.Sequence >= q.log.mark || q.lowestNeeded() >= q.log.start.Offset {
		p.ready = true
		return
	}
	p.build = &BuildPlaces{From: q.log.start.Sequence, Until: q.log.mark, found: map[uint64]place{}}
	eff.Places = p.build
}

// placesAt returns when learnPlaces next has work (us), or 0.
func (q *groupDriver) placesAt() int64 {
	if p := &q.places; !q.cfg.KeepUnsettled || p.ready || p.build != nil {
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
	for o, x := range ev.Build.found {
		if p.Place(o) == 0 && q.needed(o) {
			p.set(x)
		}
	}
	p.ready = true
	q.groups.Known()
}

// indexRelocated indexes a committed batch of relocated messages.
func (q *groupDriver) indexRelocated(b batch.Batch) {
	if !q.cfg.KeepUnsettled {
		return
	}
	_ = eachPlace(b, func(x place) { // this core encoded it
		if q.needed(x.message.Offset) {
			q.places.set(x)
		}
	})
}

// needed reports whether a message must be kept. Without groups, all that were not trimmed are kept
// for the first one.
func (q *groupDriver) needed(offset uint64) bool {
	if q.groups.Len() == 0 {
		return offset >= q.log.horizon.offset
	}
	return q.groups.Live(offset)
}

// lowestNeeded returns an offset below which no message is needed.
func (q *groupDriver) lowestNeeded() uint64 {
	if q.groups.Len() == 0 {
		return q.log.horizon.offset
	}
	return q.groups.Lowest()
}

// forgetPlaces removes the messages that are no longer needed.
func (q *groupDriver) forgetPlaces() {
	q.forget(func(offset uint64, _ place) bool { return !q.needed(offset) })
}

// forgetDeleted removes the messages that were trimmed, or deleted with their segment.
func (q *groupDriver) forgetDeleted() {
	q.forget(func(offset uint64, x place) bool {
		return x.sequence < q.log.start.Sequence || offset < q.log.horizon.offset && !q.needed(offset)
	})
}

func (q *groupDriver) forget(match func(offset uint64, x place) bool) {
	var gone []uint64
	q.places.rows.Scan(func(o uint64, x place) bool {
		if match(o, x) {
			gone = append(gone, o)
		}
		return true
	})
	for _, o := range gone {
		if was, ok := q.places.rows.Delete(o); ok {
			q.places.bytes -= int64(was.size)
		}
	}
}
