// SPDX-License-Identifier: Apache-2.0

package shard

import "margay.dev/wire/code"

// A duplicate or a conflict ends a batch without storing it. Its producer's later batches are usually in
// flight already, and name it as their predecessor. The leader therefore lets them pass:
//
//  1. The leader remembers the producer's highest sequence that ended in that way, if the publish is
//     [Publish.Passable]. That batch has named a predecessor that is stored or has ended, so the same holds
//     for all sequences up to it.
//  2. The leader accepts any of those sequences as a predecessor.
//  3. Once a later batch is stored, the producer's table refuses the earlier sequences as out of order.
//  4. A producer's first stored batch passes none. The batches before it name no stored predecessor, so their
//     late attempts would be accepted once the producer is evicted. The client must fence them first.
//
// A transient refusal is sent again under its sequence, so its successors must fail. So must those of a
// named producer, whose next process may give a sequence to another record.
//
// Nothing of this is logged, and forgetting it is always safe: it costs the producer one resend.

// maxPassed bounds the producers whose latest batch has ended without being stored.
const maxPassed = 1024

// pass is step 1.
func (t *producers) pass(p *Publish) {
	id := p.Batch.ProducerID()
	if !p.Passable || id == 0 || p.External {
		return
	}
	if t.passed == nil || len(t.passed) >= maxPassed {
		t.passed = map[uint64]uint64{}
	}
	t.passed[id] = max(t.passed[id], p.Batch.ProducerSequence())
}

// followsPassed is step 2.
func (t *producers) followsPassed(p *Publish) bool {
	if t.cfg.replicated() && t.cfg.Rule < AckQuorum {
		return false // a failover could undo step 3, and a late copy of the passed batch could then be stored
	}
	passed, ok := t.passed[p.Batch.ProducerID()]
	return ok && p.Previous <= passed
}

// checkFirst is step 4. It examines a batch that would otherwise be appended.
func (t *producers) checkFirst(p *Publish) *code.Error {
	id := p.Batch.ProducerID()
	if _, passed := t.passed[id]; !passed || t.byID[id] != nil || p.Previous == 0 {
		return nil
	}
	return code.New(code.ProducerUnknown, "producer %x has stored nothing in the shard, but continues from sequence %d", id, p.Previous)
}
