// SPDX-License-Identifier: Apache-2.0

package shard

import "margay.dev/wire/batch"

// This file searches a log that began below format version 4, under release 0.8 and earlier or in a cluster that
// was held there. Its placement is not [batch.Placement.Tracked], so only its records show who misplaced keys.

// Strays counts a shard's records whose keys have another shard as their home. A native publisher stores
// those with a shard key, and they do not scatter the log. Records without a stored origin are never
// attributed to either protocol.
type Strays struct {
	Kafka   uint64 // records whose origin field or producer id shows that a Kafka producer wrote them
	Unknown uint64 // written by native publishers or by Kafka producers
}

// StraySearch finds the [Strays] in a shard's batches. The zero value is ready.
type StraySearch struct {
	Found Strays
	kafka KafkaProducerIDs // since the last checkpoint
}

// Add examines the next committed batch. misplaced reports whether a key's home is another shard.
func (s *StraySearch) Add(b batch.Batch, misplaced func(key []byte) bool) error {
	switch {
	case b.IsStaged(): // its records may be released at any time
		return countKeys(b.Staged(), misplaced, &s.Found.Kafka)
	case b.IsControl():
		if b.IsCheckpointStart() { // a checkpoint repeats the producers that can still write
			s.kafka = KafkaProducerIDs{}
		}
		return s.kafka.Add(b)
	case b.IsExpired(), b.Origin() == batch.OriginNative:
		return nil
	// The marks of older records do not count, because a native publisher could set the same delay.
	case b.Origin() != batch.OriginUnknown, s.kafka.wrote(b):
		return countKeys(b, misplaced, &s.Found.Kafka)
	}
	return countKeys(b, misplaced, &s.Found.Unknown)
}

func countKeys(b batch.Batch, match func(key []byte) bool, count *uint64) error {
	var m batch.Meta
	for metas := b.Metas(); ; {
		ok, err := metas.Next(&m)
		if !ok || err != nil {
			return err
		}
		if m.Key != nil && match(m.Key) {
			*count++
		}
	}
}
