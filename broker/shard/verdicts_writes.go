// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"encoding/binary"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// attempt returns the number that orders the attempts of a write. It is 0 if no earlier one is in doubt.
func (p *Publish) attempt() uint32 {
	if p.Attempt == 0 && !p.SlowOriginal {
		return uint32(p.Doubt.Milliseconds())
	}
	return p.Attempt
}

// writeRequest identifies a producer's batch. Every publish needs it, so it uses no cryptographic hash.
func writeRequest(b batch.Batch) (request [12]byte) {
	const spread = 0x9e3779b1 // keeps sequences apart that differ only in their upper half
	sequence := b.ProducerSequence()
	binary.LittleEndian.PutUint64(request[:], b.ProducerID())
	binary.LittleEndian.PutUint32(request[8:], uint32(sequence)+uint32(sequence>>32)*spread)
	return request
}

// fence makes this attempt of a write the only one that can decide it, or returns why it must not be
// applied:
//
//  1. An attempt that follows one in doubt has a higher number, which the shard logs.
//  2. From then on, attempts with lower numbers are refused. That outlasts the producer's entry.
//  3. If the attempt itself is refused, the response waits for that commit, and reports the fence.
//
// A first attempt logs nothing. The same number may come again, because a gateway needs several
// publishes for a condition such as "If-Match: *".
func (t *verdicts) fence(now int64, p *Publish, eff *Effects) *code.Error {
	if p.Batch.ProducerID() == 0 || p.Probe != 0 || p.isKept() { // every attempt of a kept batch is as good as another
		return nil
	}
	request, attempt := writeRequest(p.Batch), p.attempt()
	var decided uint32
	if v := t.latest[request]; v != nil {
		decided = v.Outcome
	}
	switch {
	case attempt < decided:
		return code.New(code.OutOfOrder, "this attempt of write %d arrived after a later one, and is ignored",
			p.Batch.ProducerSequence()).WithClass(code.ClassUnknown)
	case attempt == decided:
		p.fenced = attempt > 0
		return nil
	case decided > 0 && t.log.full && len(p.Conditions) == 0:
		return nil // retries must not use up the disk's reserve; their refusals leave the write in doubt
	}
	if err := t.admit(now); err != nil {
		return err
	}
	t.record(now, request, attempt, eff)
	p.fenced = true
	return nil
}

// refuseFenced fails a publish once its fence, and whatever else the refusal depends on, is committed.
func (r *responder) refuseFenced(p *Publish, err *code.Error, eff *Effects) {
	own := *err                         // other responses may share it
	r.log.durable.strict = r.log.length // a failover must not undo it, whatever the log's acks are
	r.respondAfterPending(p.refused(own.With(code.DetailLastSequence, p.Batch.ProducerSequence())), eff)
}
