// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const (
	// kafkaWindow is the number of batches that an idempotent Kafka producer may have in flight.
	kafkaWindow = 5
	// kafkaProducerFactor is how many Kafka producers a shard remembers for each native one. They cannot
	// report that they have closed, but their windows are a fiftieth as long.
	kafkaProducerFactor = 20
)

// Epoch identifies an idempotent Kafka producer. Such a producer is a family of the shard's producers,
// with one for each of its epochs. The zero value stands for a native producer.
type Epoch struct {
	Family uint64
	Number uint16
}

// entry returns the announcement of a producer's epoch. Batches have no field for it, so it is logged
// before the producer's first batch, and before its entry in a checkpoint.
func (e Epoch) entry(id uint64) batch.KafkaProducer {
	return batch.KafkaProducer{ID: id, Family: e.Family, Epoch: e.Number}
}

// loadEpoch applies an announcement.
func (t *producers) loadEpoch(e batch.KafkaProducer) {
	t.remove(e.ID)
	t.announced = e
}

// announce logs the epoch of a new Kafka producer. The caller appends the producer's batch next.
func (t *producers) announce(now int64, p *Publish, eff *Effects) {
	id := p.Batch.ProducerID()
	if p.Epoch.Family == 0 || id == 0 || t.byID[id] != nil {
		return
	}
	t.announced = p.Epoch.entry(id)
	t.log.control(now, eff, t.announced)
}

// noteEpoch makes a producer its family's newest, unless the family has a higher epoch.
func (t *producers) noteEpoch(id uint64, e Epoch) {
	if e.Family == 0 {
		return
	}
	if newest := t.byID[t.families[e.Family]]; newest == nil || newest.epoch.Number < e.Number {
		t.families[e.Family] = id
	}
}

// checkEpoch applies Kafka's rules to a producer whose family the shard knows.
func (t *producers) checkEpoch(p *Publish) *code.Error {
	if p.Epoch.Family == 0 {
		return nil
	}
	newest := t.byID[t.families[p.Epoch.Family]]
	switch {
	case newest == nil:
		return nil
	case p.Epoch.Number < newest.epoch.Number:
		// The batch is a straggler. The client may have sent its records again in the newer epoch.
		return code.New(code.TakenOver, "producer epoch %d has been replaced by epoch %d", p.Epoch.Number, newest.epoch.Number)
	case p.Previous != 0 && t.byID[p.Batch.ProducerID()] == nil:
		return code.New(code.OutOfOrder, "producer epoch %d must begin at sequence 0, not %d", p.Epoch.Number, p.Previous).
			With(code.DetailLastSequence, 0)
	}
	return nil
}

// decidedBy returns the offset after the batches on which a refusal of the publish depends.
func (t *producers) decidedBy(p *Publish) uint64 {
	return max(t.end(p.Batch.ProducerID()), t.end(t.families[p.Epoch.Family]))
}
