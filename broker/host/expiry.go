// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"errors"
	"log/slog"

	"margay.dev/broker/internal/logread"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
)

// Bounds of one page of an expiry scan, and so of the delay that expiry adds to a publish.
const (
	expiryRecords  = 1024
	expiryKeyBytes = 256 << 10 // one key may exceed it
)

// expiryScan performs a [shard.ExpiryScan] in the background. Each page commits before the next is
// read.
type expiryScan struct {
	log       *shardLog
	tasks     *tasks
	logger    *slog.Logger
	retention *retention // only a Waiter may use it, because those run on the loop

	scan *shard.ExpiryScan
	view shard.View // when the scan began

	stored []shard.StoredRecord          // read from the log and not judged, in offset order
	end    uint64                        // offset after the batches of stored
	moved  map[uint64]shard.StoredRecord // the last carried batch that was read, by offset
	buf    []byte

	producers segmentProducers // taken from retention, and returned at the end
}

// run judges pages until one has expired keys, which it submits, or until the scan ends.
func (e *expiryScan) run() {
	for more := true; more && e.scan.Next() < e.view.Ceiling; {
		page, end, err := e.nextPage()
		if err != nil {
			if !errors.Is(err, errClosing) {
				e.logger.Error("looking for expired records failed", "offset", e.scan.Next(), "error", err)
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
	newest, ok := e.view.Keys.Get(r.Key)
	return ok && newest.Offset == r.Offset
}

func (e *expiryScan) submit(ev *shard.Expire, more bool) {
	to := Func(func(a shard.Answer) {
		switch {
		case a.Err != nil:
			e.tasks.resume(func() { e.finish(a.Err) })
		case more:
			e.tasks.resume(e.run)
		default:
			e.tasks.resume(func() { e.finish(nil) })
		}
	})
	ev.To = to
	e.tasks.post(ev, to)
}

func (e *expiryScan) finish(err error) {
	to := Func(func(shard.Answer) { e.retention.expiryScanned(e.scan, err, e.producers) })
	e.tasks.post(shard.ExpiryScanned{Scan: e.scan, Err: err, To: to}, to)
}

// nextPage returns the next stored records, which are all those up to the offset end.
func (e *expiryScan) nextPage() (page []shard.StoredRecord, end uint64, err error) {
	if e.tasks.closing() || e.view.Keys == nil {
		return nil, 0, errClosing
	}
	switch {
	case len(e.stored) > 0:
	case e.scan.Next() < e.view.Start.Offset:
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
	e.end = e.view.Start.Offset
	e.view.Keys.AscendRelocated(e.scan.Next(), func(at keyindex.Relocated) bool {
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
	e.moved = map[uint64]shard.StoredRecord{}
	b, err := e.log.Load().Read(sequence, sequence+1, readOne)
	if _, repaired := errors.AsType[*storage.GapError](err); repaired {
		return nil
	}
	if err != nil || len(b) == 0 {
		return e.log.check(err)
	}
	return eachStored(b, func(r shard.StoredRecord) {
		r.Key = bytes.Clone(r.Key) // or the page would hold on to the values too
		e.moved[r.Offset] = r
	})
}

// readLog reads the next records from the log's start on.
func (e *expiryScan) readLog() error {
	next := e.scan.Next()
	sequence, err := e.log.find(next)
	if err != nil {
		return err
	}
	if e.buf == nil {
		e.buf = make([]byte, relocateBytes)
	}
	chunk, err := e.log.Load().ReadTo(e.buf, sequence, e.view.Mark, len(e.buf))
	if err != nil {
		return e.log.check(err)
	}
	e.end = e.view.Ceiling // if a repair has removed the remaining records
	for b := range logread.Batches(chunk) {
		e.end = b.NextOffset()
		if !b.HasOffsets() {
			continue
		}
		if e.scan.Rules().DeletePolicy && !b.StatesOrigin() && b.ProducerID() != 0 {
			if err := e.loadProducers(b.Sequence()); err != nil {
				return e.log.check(err)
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
