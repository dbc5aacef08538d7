// SPDX-License-Identifier: Apache-2.0

package shardlog

import (
	"bytes"
	"errors"

	"margay.dev/broker/shard"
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
