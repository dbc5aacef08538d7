// SPDX-License-Identifier: Apache-2.0

package shardjobs

import (
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/shard"
)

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
