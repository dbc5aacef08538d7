// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// A block is read at once when it is first found partly live, which costs at most one read of each pushed byte.
// All other reads are paced.
const (
	measureRate  = 8 << 20          // bytes a second
	measureBurst = 16 * time.Second // how much of that rate can be saved up
	measureLeast = time.Second      // what a measurement with paced reads uses of it at least
	measureAgain = time.Minute      // pause after a read error
)

// recordMeta is about what a record's metadata takes in its original batch, without the key.
const recordMeta = 4

// Measure asks the caller to read parts of a queue's log, to find the size of their live messages. The caller
// calls [Measure.Run] in the background, and then responds with [Measured].
type Measure struct {
	live  *group.LiveSet
	parts []measuredBlock
}

// measuredBlock is one block of a [Measure].
type measuredBlock struct {
	offset      uint64 // the block's first
	from, until uint64 // sequences
	result      measurement
	all         weight
	done        bool
}

// Measured completes a [Measure].
type Measured struct {
	Measure *Measure
	To      any // gets an empty response, unless it is nil
}

func (Measured) shardEvent() {}

// Run measures the parts. read must pass the committed batches at the sequences [from, until) to add, in
// order. A part that fails is skipped, and Run returns the last such error.
func (m *Measure) Run(read func(from, until uint64, add func(batch.Batch) error) error) (failure error) {
	for i := range m.parts {
		p := &m.parts[i]
		err := read(p.from, p.until, func(b batch.Batch) error { return p.add(b, m.live) })
		p.done = err == nil
		if err != nil {
			failure = err
		}
	}
	return failure
}

// add divides a batch's bytes among its records by their sizes. It does not decompress the batch.
func (p *measuredBlock) add(b batch.Batch, live *group.LiveSet) error {
	if !b.HasOffsets() {
		return nil
	}
	var all, kept int64
	var m batch.Meta
	for metas := b.Metas(); ; {
		ok, err := metas.Next(&m)
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		all += payloadOf(&m) + recordMeta
		p.all.relocated += RelocatedSize(&m)
		if live.Has(metas.Offset()) {
			kept += payloadOf(&m) + recordMeta
			p.result.weight.relocated += RelocatedSize(&m)
		}
	}
	p.all.stored += int64(b.Size())
	p.result.weight.stored += share(int64(b.Size()), uint64(kept), uint64(all))
	return nil
}

// plan begins a measurement of the blocks whose readings are not exact. It returns nil if one is running, or
// if the pace permits no read.
func (s *sizes) plan(now int64, live *group.LiveSet, readings []reading) *Measure {
	if s.running != nil {
		return nil
	}
	m := &Measure{live: live}
	before := max(s.paidAt, now-measureBurst.Microseconds())
	s.paidAt = before
	first := s.find(s.resume) // round-robin, so that a block that keeps changing starves no other
	for k := range s.blocks {
		i := (first + k) % len(s.blocks)
		b, r := &s.blocks[i], readings[i]
		paced := b.tried || r.live.Count == b.count()
		if r.exact || (paced && s.paidAt > now) {
			continue
		}
		if paced {
			s.paidAt += 1 + b.all.space()*time.Second.Microseconds()/measureRate
			s.resume = b.offsets.To
		}
		b.tried = true
		m.parts = append(m.parts, measuredBlock{
			offset: b.offsets.From, from: b.from, until: b.until, result: measurement{live: r.live, end: b.offsets.To},
		})
	}
	if s.paidAt > before {
		s.paidAt = max(s.paidAt, before+measureLeast.Microseconds())
	}
	if len(m.parts) > 0 {
		s.running = m
	}
	return s.running
}

// measured applies a finished measurement.
func (s *sizes) measured(now int64, ev Measured, eff *Effects) {
	if ev.To != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To})
	}
	if s.running == nil || s.running != ev.Measure {
		return
	}
	s.running = nil
	for _, p := range ev.Measure.parts {
		i := s.find(p.offset)
		if i == len(s.blocks) || s.blocks[i].offsets.From != p.offset { // it was deleted meanwhile
			continue
		}
		if !p.done {
			s.paidAt = max(s.paidAt, now+measureAgain.Microseconds())
			continue
		}
		b := &s.blocks[i]
		b.measured = p.result
		if b.guessed {
			b.all, b.guessed = p.all, false
		}
	}
}
