// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/internal/logread"
	"margay.dev/broker/shard"
)

// segmentProducers holds the Kafka producers of the segment that the expiry scans have reached. A scan
// may begin within a segment, after the entries that name them. The zero value is empty.
type segmentProducers struct {
	shard.KafkaProducerIDs
	from, until uint64 // the sequences that were read
}

// loadProducers makes e.producers cover the batch at a sequence. It reads each segment once.
func (e *expiryScan) loadProducers(sequence uint64) error {
	p := &e.producers
	if p.from <= sequence && sequence < p.until {
		return nil
	}
	from, until := e.view.Start.Sequence, e.view.Mark
	for _, s := range e.log.Load().Segments() {
		if s.BaseSequence > sequence {
			until = min(until, s.BaseSequence)
			break
		}
		from = max(from, s.BaseSequence)
	}
	if p.from != from || p.until < from {
		*p = segmentProducers{from: from, until: from}
	}
	buf := make([]byte, relocateBytes)
	read := func(seq, until uint64) ([]byte, error) {
		if e.tasks.closing() {
			return nil, errClosing
		}
		return e.log.Load().ReadTo(buf, seq, until, len(buf))
	}
	it := logread.New(logread.Source{Read: read}, p.until, until)
	for b := range it.All() {
		if err := p.Add(b); err != nil {
			return err
		}
	}
	p.until = it.Sequence()
	return it.Err()
}
