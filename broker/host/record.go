// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"errors"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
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

// recoverSums fills in the counter values for a retried increment by reading the stored batch.
//
// If that batch cannot be read, as after compaction, the retry is acknowledged without sums, which the
// client reports at once. It must not fail: the client would resend it until its timeout, ahead of its
// other writes.
func (s *Shard) recoverSums(r *Request, a *shard.Answer) {
	if a.Err != nil || !a.Ack.Duplicate || len(r.Publish.Derives) == 0 {
		return
	}
	sums, err := s.log.sumsAt(a.Ack.BaseOffset, &r.Publish)
	if err != nil {
		s.logger.Debug("the sum of a retried increment cannot be read", "offset", a.Ack.BaseOffset, "error", err)
		return
	}
	a.Ack.Sums = sums
}

// sumsAt returns the results of the increments in the committed batch at offset.
func (l *shardLog) sumsAt(offset uint64, retry *shard.Publish) ([]int64, error) {
	seq, err := l.find(offset)
	if err != nil {
		return nil, err
	}
	// The batch may have committed in this round. [Shard.Read] sees it only after the fan-out.
	stored, err := l.batch(nil, seq)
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
