// SPDX-License-Identifier: Apache-2.0

package shardlog

import (
	"bytes"
	"errors"

	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

var errNoRecord = errors.New("record not found")

// ReadRecord implements [shard.Config.Read].
func (l *Log) ReadRecord(sequence, offset uint64) (batch.Record, error) {
	b, err := l.Batch(nil, sequence)
	if err != nil {
		return batch.Record{}, err
	}
	return shard.FindRecord(b, offset)
}

// SumsAt returns the results of the increments in the committed batch at offset.
func (l *Log) SumsAt(offset uint64, retry *shard.Publish) ([]int64, error) {
	seq, err := l.Find(offset)
	if err != nil {
		return nil, err
	}
	// The batch may have committed in this round. A read bounded by the hub sees it only after the fan-out.
	stored, err := l.Batch(nil, seq)
	if err != nil {
		return nil, err
	}
	if stored.BaseOffset() != offset {
		return nil, errNoRecord
	}
	var all []batch.Record
	var sent batch.Meta
	records, metas := stored.Records(), retry.Batch.Metas()
	for {
		var r batch.Record
		ok, err := records.Next(&r)
		if err != nil {
			return nil, err
		}
		if !ok {
			break
		}
		// The caller is authorized only for the keys that it sent, and may have reused another
		// producer's id and sequence.
		if ok, _ := metas.Next(&sent); !ok || !bytes.Equal(sent.Key, r.Key) {
			break
		}
		all = append(all, r.Clone())
	}
	sums, ok := shard.SumsOf(all, retry.Derives)
	if !ok {
		return nil, errNoRecord
	}
	return sums, nil
}

// ReadOne is the initial read size for a single batch. A larger batch needs a second read.
const ReadOne = 4 << 10

// Batch returns the batch at seq, which must be committed. The result may alias buf and must not be
// modified. If the batch was deleted, the error is [storage.ErrDropped].
func (l *Log) Batch(buf []byte, seq uint64) (batch.Batch, error) {
	if b := l.Hot.Get(l.Opening, seq); b != nil {
		return b, nil
	}
	if l.Load() == nil {
		return nil, storage.ErrDropped
	}
	b, err := l.Read(buf, seq, seq+1, ReadOne)
	if err != nil {
		return nil, Dropped(l.Check(err))
	}
	if len(b) == 0 {
		return nil, storage.ErrDropped // a memory log was reopened
	}
	l.Hot.Offer(l.Opening, seq, b)
	return b, nil
}

// Dropped makes a gap left by a repair match [storage.ErrDropped] too.
func Dropped(err error) error {
	if gap, ok := errors.AsType[*storage.GapError](err); ok {
		return errors.Join(storage.ErrDropped, gap)
	}
	return err
}
