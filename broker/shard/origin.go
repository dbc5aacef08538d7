// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// covers reports whether the retention applies to the records of an origin.
func (c Cleanup) covers(origin batch.Origin) bool {
	switch origin {
	case batch.OriginKafkaRetained:
		return true
	case batch.OriginKafka: // a TTL that was set later is only for native records
		return c.DeletePolicy
	case batch.OriginUnknown:
		return c.DeletePolicy && c.ExpireUnknown
	default:
		return false
	}
}

// originOf returns the origin of a publish's records.
func (c Cleanup) originOf(p *Publish) batch.Origin {
	switch {
	case !p.FromKafka:
		return batch.OriginNative
	case c.Retention > 0 || c.CompactPolicy:
		return batch.OriginKafkaRetained
	}
	return batch.OriginKafka
}

// markOrigin replaces the batch of a publish with one that has marks, if the format version has no
// field for its origin. The leader does so, and not the listener, which may know another version.
func (cfg *Config) markOrigin(p *Publish) *code.Error {
	if !cfg.KeepNewest || cfg.writesFields() {
		return nil
	}
	origin := cfg.Cleanup.originOf(p)
	if origin == batch.OriginNative && !cfg.Cleanup.KafkaTopic {
		// Every put would pay for a copy. The unmarked records are safe, because their origin is unknown.
		origin = batch.OriginUnknown
	}
	marked, err := batch.Mark(p.Batch, origin)
	if err != nil {
		return code.New(code.TooLarge, "store the origin of the records: %w: send a smaller batch", err)
	}
	if marked != nil {
		p.Batch, p.Derived = marked, true
	}
	return nil
}

// KafkaProducerIDs holds the idempotent and transactional Kafka producers that control batches name.
// They prove the origin of batches that have neither a field nor a mark for it. The control batches of
// one segment name all such producers of its batches. The zero value is empty.
type KafkaProducerIDs struct{ ids map[uint64]struct{} }

// Add notes the producers of a batch's control entries.
func (k *KafkaProducerIDs) Add(b batch.Batch) error {
	if !b.IsControl() || b.IsStaged() {
		return nil
	}
	entries, err := readEntries(b)
	if k.ids == nil {
		k.ids = map[uint64]struct{}{}
	}
	for _, entry := range entries {
		switch e := entry.(type) {
		case batch.Slot:
			k.ids[e.Producer] = struct{}{}
		case batch.KafkaProducer:
			k.ids[e.ID] = struct{}{}
		}
	}
	return err
}

// wrote reports whether the producer of b is one of them.
func (k *KafkaProducerIDs) wrote(b batch.Batch) bool {
	_, named := k.ids[b.ProducerID()]
	return named
}

// Refine returns the origin of a record of b, given the one that the batch itself shows.
func (k *KafkaProducerIDs) Refine(origin batch.Origin, b batch.Batch, rules Cleanup) batch.Origin {
	switch {
	case origin != batch.OriginUnknown || !k.wrote(b):
		return origin
	case rules.CompactPolicy: // both expire alike then, but only this one has a mark for its relocation
		return batch.OriginKafkaRetained
	}
	return batch.OriginKafka
}
