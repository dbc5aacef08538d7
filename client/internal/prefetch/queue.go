// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"io"
	"slices"

	"margay.dev/wire/batch"
)

// Record is a decoded message. The next [Buffer.Pull] reuses the slice of its headers.
type Record struct {
	batch.Record
	Offset     uint64
	Generation uint64
	AppendTime int64 // Unix microseconds
	Attempt    int   // number of this attempt, from 1
	AfterFork  bool  // a lost message may have had the same offset
}

// queue holds deliveries in arrival order, and decodes their records.
type queue struct {
	deliveries  []*delivery
	bytes       int64 // sum of the deliveries' costs
	unrequested int   // deliveries whose start has not been requested

	// The decoding state of the frame that was read last.
	opened  frameID // zero if there is none
	decoded int     // records read from it
	records batch.Reader
	sliced  batch.SliceReader
}

// frameID identifies the frame that a delivery is a part of.
type frameID struct {
	lane  *Lane
	shard *Shard
	first uint64
}

func (d *delivery) frame() frameID { return frameID{d.lane, d.shard, d.first} }

func (q *queue) len() int { return len(q.deliveries) }

func (q *queue) put(d *delivery) { q.insert(q.len(), d) }

func (q *queue) insert(i int, d *delivery) {
	q.deliveries = slices.Insert(q.deliveries, i, d)
	q.bytes += d.cost()
	d.lane.bytes.buffered += d.bytes
	if d.start == startUnrequested {
		q.unrequested++
	}
}

// uncount subtracts a delivery that leaves the queue.
func (q *queue) uncount(d *delivery) {
	q.bytes -= d.cost()
	d.lane.bytes.buffered -= d.bytes
	if d.start == startUnrequested {
		q.unrequested--
	}
	if d.end == d.count() && q.opened == d.frame() { // the other parts precede it
		q.shut()
	}
}

// remove removes the delivery at index i.
func (q *queue) remove(i int) {
	q.uncount(q.deliveries[i])
	if i > 0 {
		q.deliveries = slices.Delete(q.deliveries, i, i+1)
		return
	}
	q.deliveries[0] = nil
	q.deliveries = q.deliveries[1:]
	if q.len() == 0 {
		q.deliveries = nil
	}
}

// shut lets go of the frame that was read last.
func (q *queue) shut() {
	q.opened = frameID{}
	q.records.Reset(nil)
	q.sliced.Reset(nil)
}

// decode reads the next record of d, with its offset, generation and append time.
func (q *queue) decode(d *delivery, rec *Record) (err error) {
	if q.opened != d.frame() || q.decoded > d.taken {
		q.opened, q.decoded = d.frame(), 0
		if d.slice != nil {
			q.sliced.Reset(d.slice)
		} else {
			q.records.Reset(d.batch)
		}
	}
	for ; q.decoded <= d.taken; q.decoded++ {
		var ok bool
		if d.slice != nil {
			ok, err = q.sliced.Next(&rec.Record)
		} else {
			ok, err = q.records.Next(&rec.Record)
		}
		if err != nil {
			return err
		}
		if !ok {
			return io.ErrUnexpectedEOF
		}
	}
	if d.slice != nil {
		rec.Offset, rec.Generation, rec.AppendTime = q.sliced.Offset(), d.slice.Generation(), d.slice.AppendTime()
	} else {
		rec.Offset, rec.Generation, rec.AppendTime = q.records.Offset(), q.records.Generation(), q.records.AppendTime()
	}
	return nil
}

// drop removes and returns the matching deliveries.
func (q *queue) drop(match func(d *delivery) bool) (dropped []*delivery) {
	q.deliveries = slices.DeleteFunc(q.deliveries, func(d *delivery) bool {
		if !match(d) {
			return false
		}
		q.uncount(d)
		dropped = append(dropped, d)
		return true
	})
	return dropped
}

// empty removes and returns all deliveries.
func (q *queue) empty() []*delivery {
	return q.drop(func(*delivery) bool { return true })
}
