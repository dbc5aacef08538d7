// SPDX-License-Identifier: Apache-2.0

package shard

import "margay.dev/wire/batch"

// This file finds the origin of records that were stored below format version 4, by release 0.8 and earlier or
// by a cluster that was held there. Their batches have no field for it.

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
