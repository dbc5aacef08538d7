// SPDX-License-Identifier: Apache-2.0

// Package shardjobs does the reads that an open shard's core asks for, in the background.
//
//   - [StartExpiry] reads a cache's records, for the search for keys that a Kafka topic's retention has
//     expired. [shard.ExpiryScan] judges the records, and the core deletes the keys.
//   - A [GroupReader] reads for the consumer groups: the batches that a group is about to deliver, the positions
//     of the messages that compaction has relocated, and the sizes of the messages that wait.
//   - A [PlacementTracker] searches the log for scattered keys, which are stored outside the home shards that
//     their hashes select. It warns the operator, and asks the core to change the shard's [shard.Placement].
//   - A [Stage] serves Kafka transactions, whose batches are stored without offsets until they commit. The core
//     then releases them, which appends them again with offsets. The stage keeps disk space for that, and reads
//     the staged batches back.
package shardjobs

import (
	"bytes"
	"errors"
	"log/slog"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
)

// A publish waits while the core deletes the keys of one page, so a page is bounded.
const (
	expiryRecords  = 1024
	expiryKeyBytes = 256 << 10 // total size of the keys; the last key may exceed it
)

// readBytes is the size of one read of the log.
const readBytes = 256 << 10

// ExpiryShard is what a scan uses of its shard.
type ExpiryShard struct {
	Log    *shardlog.Log
	View   shard.View // the shard's state when the scan began
	Tasks  *shardloop.Tasks
	Logger *slog.Logger
	// Done is called on the shard's loop once the core has seen the scan's end. It receives the producers
	// for the next scan.
	Done func(scan *shard.ExpiryScan, err error, producers ExpiryProducers)
}

// StartExpiry performs a scan in the background. producers is the result of the previous scan, or empty.
// Only the shard's loop may call it.
func StartExpiry(s ExpiryShard, scan *shard.ExpiryScan, producers ExpiryProducers) {
	e := &expiryScan{ExpiryShard: s, job: s.Log.Job(historypool.Upkeep), scan: scan, producers: producers}
	s.Tasks.Start(e.run)
}

// expiryScan is the progress of a [shard.ExpiryScan]. Each page commits before the next is read.
type expiryScan struct {
	ExpiryShard
	job  *historypool.Job
	scan *shard.ExpiryScan

	stored []shard.StoredRecord          // records that are read and not yet judged, in offset order
	end    uint64                        // offset after the batches of stored
	moved  map[uint64]shard.StoredRecord // records of the last relocated batch that was read, by offset
	buf    []byte

	producers ExpiryProducers
}

// run judges pages until one has expired keys, which it submits, or until the scan ends.
func (e *expiryScan) run() {
	for more := true; more && e.scan.Next() < e.View.Ceiling; {
		page, end, err := e.nextPage()
		if err != nil {
			if !errors.Is(err, shardlog.ErrClosing) {
				e.Logger.Error("looking for expired records failed", "offset", e.scan.Next(), "error", err)
			}
			e.finish(err)
			return
		}
		var ev *shard.Expire
		ev, more = e.scan.Judge(page, end, e.live)
		if ev.Len() > 0 {
			e.submit(ev, more)
			return
		}
	}
	e.finish(nil)
}

func (e *expiryScan) live(r *shard.StoredRecord) bool {
	newest, ok := e.View.Keys.Get(r.Key)
	return ok && newest.Offset == r.Offset
}

func (e *expiryScan) submit(ev *shard.Expire, more bool) {
	e.job.End() // Post may wait
	to := shardloop.Func(func(a shard.Answer) {
		switch {
		case a.Err != nil:
			e.Tasks.Resume(func() { e.finish(a.Err) })
		case more:
			e.Tasks.Resume(e.run)
		default:
			e.Tasks.Resume(func() { e.finish(nil) })
		}
	})
	ev.To = to
	e.Tasks.Post(ev, to)
}

func (e *expiryScan) finish(err error) {
	e.job.End() // Post may wait
	to := shardloop.Func(func(shard.Answer) { e.Done(e.scan, err, e.producers) })
	e.Tasks.Post(shard.ExpiryScanned{Scan: e.scan, Err: err, To: to}, to)
}

// nextPage returns the next stored records, which are all those up to the offset end.
func (e *expiryScan) nextPage() (page []shard.StoredRecord, end uint64, err error) {
	e.job.Wait()
	if e.Tasks.Closing() || e.View.Keys == nil {
		return nil, 0, shardlog.ErrClosing
	}
	switch {
	case len(e.stored) > 0:
	case e.scan.Next() < e.View.Start.Offset:
		err = e.readRelocated()
	default:
		err = e.readLog()
	}
	if err != nil {
		return nil, 0, err
	}
	n := 0
	for size := 0; n < min(len(e.stored), expiryRecords) && size < expiryKeyBytes; n++ {
		size += len(e.stored[n].Key)
	}
	page, e.stored = e.stored[:n], e.stored[n:]
	if len(e.stored) > 0 {
		return page, e.stored[0].Offset, nil
	}
	return page, e.end, nil
}

// readRelocated reads the next records below the log's start.
func (e *expiryScan) readRelocated() error {
	var places []keyindex.Relocated
	e.end = e.View.Start.Offset
	e.View.Keys.AscendRelocated(e.scan.Next(), func(at keyindex.Relocated) bool {
		if at.Offset >= e.end || len(places) == expiryRecords {
			e.end = min(e.end, at.Offset)
			return false
		}
		places = append(places, at)
		return true
	})
	for _, at := range places {
		if _, ok := e.moved[at.Offset]; !ok {
			if err := e.readCarried(at.Sequence); err != nil {
				return err
			}
		}
		if r, ok := e.moved[at.Offset]; ok {
			r.Sequence = at.Sequence // of its newest copy
			e.stored = append(e.stored, r)
		}
	}
	return nil
}

func (e *expiryScan) readCarried(sequence uint64) error {
	e.job.Wait()
	e.moved = map[uint64]shard.StoredRecord{}
	b, err := e.Log.Load().Read(sequence, sequence+1, shardlog.ReadOne)
	if _, repaired := errors.AsType[*storage.GapError](err); repaired {
		return nil
	}
	if err != nil || len(b) == 0 {
		return e.Log.Check(err)
	}
	return eachStored(b, func(r shard.StoredRecord) {
		r.Key = bytes.Clone(r.Key) // or the page would hold on to the values too
		e.moved[r.Offset] = r
	})
}

// readLog reads the next records from the log's start on.
func (e *expiryScan) readLog() error {
	next := e.scan.Next()
	sequence, err := e.Log.Find(next)
	if err != nil {
		return err
	}
	if e.buf == nil {
		e.buf = make([]byte, readBytes)
	}
	chunk, err := e.Log.Load().ReadTo(e.buf, sequence, e.View.Mark, len(e.buf))
	if err != nil {
		return e.Log.Check(err)
	}
	e.end = e.View.Ceiling // if a repair has removed the remaining records
	for b := range logread.Batches(chunk) {
		e.end = b.NextOffset()
		if !b.HasOffsets() {
			continue
		}
		if e.scan.Rules().DeletePolicy && !b.StatesOrigin() && b.ProducerID() != 0 {
			if err := e.loadProducers(b.Sequence()); err != nil {
				return e.Log.Check(err)
			}
		}
		err := eachStored(b, func(r shard.StoredRecord) {
			if r.Offset >= next {
				r.Origin = e.producers.Refine(r.Origin, b, e.scan.Rules())
				e.stored = append(e.stored, r)
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// eachStored calls f for each record of a batch. The keys alias the batch.
func eachStored(b batch.Batch, f func(shard.StoredRecord)) error {
	r := shard.StoredRecord{Sequence: b.Sequence()}
	for metas := b.Metas(); ; {
		ok, err := metas.Next(&r.Meta)
		if err != nil || !ok {
			return err
		}
		r.Offset, r.AppendTime, r.Origin = metas.Offset(), metas.AppendTime(), metas.Origin(&r.Meta)
		f(r)
	}
}

// ExpiryProducers holds the Kafka producers of the segment that the expiry scans have reached. A scan
// may begin within a segment, after the entries that name them. The zero value is empty.
type ExpiryProducers struct {
	shard.KafkaProducerIDs
	from, until uint64 // the batches with sequences in [from, until) have been read
}

// loadProducers makes e.producers cover the batch at a sequence. It reads each segment once.
func (e *expiryScan) loadProducers(sequence uint64) error {
	p := &e.producers
	if p.from <= sequence && sequence < p.until {
		return nil
	}
	from, until := e.View.Start.Sequence, e.View.Mark
	for _, s := range e.Log.Load().Segments() {
		if s.BaseSequence > sequence {
			until = min(until, s.BaseSequence)
			break
		}
		from = max(from, s.BaseSequence)
	}
	if p.from != from || p.until < from {
		*p = ExpiryProducers{from: from, until: from}
	}
	buf := make([]byte, readBytes)
	read := func(seq, until uint64) ([]byte, error) {
		if e.Tasks.Closing() {
			return nil, shardlog.ErrClosing
		}
		return e.Log.Load().ReadTo(buf, seq, until, len(buf))
	}
	it := logread.New(logread.Source{Read: read, Job: e.job}, p.until, until)
	for b := range it.All() {
		if err := p.Add(b); err != nil {
			return err
		}
	}
	p.until = it.Sequence()
	return it.Err()
}
