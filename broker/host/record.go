// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"errors"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

var errNoRecord = errors.New("record not found")

// readRecord implements [shard.Config.Read].
func (l *shardLog) readRecord(sequence, offset uint64) (batch.Record, error) {
	b, err := l.batch(nil, sequence)
	if err != nil {
		return batch.Record{}, err
	}
	return shard.FindRecord(b, offset)
}

// recoverSums fills in the counter values for a retried increment by reading the stored batch. If that
// batch has been deleted, the increment still counts, but its result is unknown.
func (s *Shard) recoverSums(r *Request, a *shard.Answer) {
	if a.Err != nil || !a.Ack.Duplicate || len(r.Publish.Derives) == 0 {
		return
	}
	sums, err := s.sumsAt(a.Ack.BaseOffset, &r.Publish)
	if err != nil && r.Publish.Batch.DedupID() != nil {
		// A dedup id often outlives its record. After an error, the client would resend the batch
		// until its timeout, ahead of its other writes. It reports an ack without sums at once.
		return
	}
	if err != nil {
		a.Err = code.New(code.OutcomeUnknown, "the increment was already stored at offset %d, but its result can no longer be read: %w", a.Ack.BaseOffset, err)
		return
	}
	a.Ack.Sums = sums
}

func (s *Shard) sumsAt(offset uint64, retry *shard.Publish) ([]int64, error) {
	seq, err := s.Find(offset)
	if err != nil {
		return nil, err
	}
	stored, err := s.Read(nil, seq, 1)
	if err != nil {
		return nil, err
	}
	if len(stored) == 0 || batch.Batch(stored).BaseOffset() != offset {
		return nil, errNoRecord
	}
	var all []batch.Record
	var sent batch.Meta
	records, metas := batch.Batch(stored).Records(), retry.Batch.Metas()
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
