// SPDX-License-Identifier: Apache-2.0

package explore

import (
	"bytes"
	"slices"

	"margay.dev/broker/shard"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// partition is the host of a shard's core.
type partition struct {
	index      int
	core       *shard.Core
	generation uint64
	now        int64

	file      []batch.Batch // flushed, by sequence
	deleted   uint64        // the batches below this sequence cannot be read
	unflushed []batch.Batch
	reading   []shard.StagedBatch
	visible   []int // the transaction of each record in file
}

// openShard starts the next generation, which replays only the newest segment.
func (w *world) openShard(p *partition) {
	p.generation++
	p.now, p.reading = max(p.now, now.UnixMicro()), nil
	p.core = shard.New(shard.Config{
		Node: "n1", Generation: p.generation, MaxBytes: 1,
	})
	w.late.forget(p.index)
	segments := p.segments()
	if len(segments) == 0 {
		return
	}
	for _, b := range p.file[segments[len(segments)-1].BaseSequence:] {
		if err := p.core.Replay(b); err != nil {
			w.fail("replay shard %d: %v", p.index, err)
		}
	}
	p.core.Recovered(uint64(len(p.file)), p.file[len(p.file)-1].NextOffset(), false)
	w.perform(p, &shard.Effects{})
}

func (p *partition) segments() (all []shard.Segment) {
	for _, b := range p.file {
		if b.IsCheckpointStart() {
			all = append(all, shard.Segment{BaseSequence: b.Sequence(), BaseOffset: b.BaseOffset()})
		}
		all[len(all)-1].Bytes += int64(b.Size())
	}
	for len(all) > 1 && all[1].BaseSequence <= p.deleted {
		all = all[1:]
	}
	return all
}

func (w *world) step(p *partition, ev shard.Event) {
	var eff shard.Effects
	p.core.Step(p.now, ev, &eff)
	w.perform(p, &eff)
}

func (w *world) perform(p *partition, eff *shard.Effects) {
	schedule := func(due bool, k kind) {
		if m := (message{kind: k, shard: p.index}); due && !slices.Contains(w.queue, m) {
			w.send(m)
		}
	}
	p.unflushed = append(p.unflushed, eff.Append...)
	p.deleted = max(p.deleted, eff.Drop)
	if eff.Staged != nil {
		p.reading = eff.Staged.Batches
	}
	schedule(len(p.reading) > 0, readBack)
	schedule(len(p.unflushed) > 0, flush)
	schedule(p.core.Next() != 0, wakeShard)
	for _, a := range eff.Answers {
		m, ok := a.To.(message)
		switch {
		case !ok:
		case m.kind == listEnd:
			w.restore(a)
		case m.kind == produce:
			w.respond(m, produceCode(a.Err), txn.Identity{})
		case a.Err == nil:
			m.kind = done
			w.send(m)
		case m.term == w.coordinator.term && !slices.Contains(w.queue, m):
			w.send(m)
		}
	}
}

func produceCode(err *code.Error) int16 {
	switch {
	case err == nil:
		return errcode.None
	case err.Code == code.TakenOver:
		return errcode.InvalidProducerEpoch
	case err.Code == code.NoLongerOwner:
		return txn.Replaced
	case err.Code == code.OutOfOrder:
		return errcode.OutOfOrderSequenceNumber
	case err.Class == code.ClassFatal:
		return errcode.InvalidTxnState
	}
	return errcode.NotLeaderOrFollower
}

func (w *world) serve(p *partition, m message) {
	switch m.kind {
	case produce:
		b := batch.NewBuilder(batch.Limits{})
		_ = b.Add(batch.Record{Value: []byte("v"), Timestamp: int64(m.attempt)})
		built, _ := b.Build(uint64(m.identity.Producer)+1, m.sequence, batch.None)
		epoch := shard.Epoch{Family: built.ProducerID(), Number: uint16(m.identity.Epoch)}
		w.step(p, &shard.Publish{Batch: built, Previous: m.sequence - 1, Epoch: epoch, Connection: m.connection, To: m})
	case call:
		c := m.call.Change
		w.step(p, &shard.ChangeSlot{
			Producer: uint64(c.Producer) + 1, Name: "id", Epoch: uint16(c.Epoch), Number: c.Number, State: c.State,
			To: m,
		})
	case flush:
		w.flush(p)
	case readBack:
		w.readBack(p)
	default:
		p.now = max(p.now, p.core.Next())
		w.step(p, shard.Time{})
	}
}

func (p *partition) keepTail() {
	for _, b := range p.unflushed {
		if b.HasOffsets() {
			p.visible = append(p.visible, int(b.FirstTimestamp()))
		}
	}
	p.file, p.unflushed = append(p.file, p.unflushed...), nil
}

func (w *world) flush(p *partition) {
	p.keepTail()
	w.step(p, shard.Flushed{Length: uint64(len(p.file))})
}

// readBack reads one batch at a time, so that a fault can fall between two.
func (w *world) readBack(p *partition) {
	if len(p.reading) == 0 {
		return
	}
	staged := p.reading[0]
	if staged.Sequence < p.deleted {
		w.fail("shard %d has deleted the staged batch %d before its release", p.index, staged.Sequence)
		return
	}
	staged.Batch, p.reading = bytes.Clone(p.file[staged.Sequence].Staged()), nil
	w.step(p, &shard.Release{Batches: []shard.StagedBatch{staged}})
}

func (w *world) shardFault(what string, p *partition) {
	switch what {
	case crashLosing, crashKeeping:
		tail := p.unflushed
		w.step(p, shard.Lost{Err: code.New(code.OutcomeUnknown, "the leader has crashed")})
		if p.unflushed = nil; what == crashKeeping {
			p.unflushed = tail
			p.keepTail()
		}
		w.openShard(p)
	case failWrite:
		p.unflushed = nil
		w.step(p, shard.WriteFailed{Err: code.New(code.Unavailable, "the write has failed")})
	case applyRetention:
		var eff shard.Effects
		p.core.Roll(p.now, 0, &eff)
		w.perform(p, &eff)
		w.flush(p)
		w.step(p, shard.Tick{Segments: p.segments()})
		w.flush(p)
	case trimAll:
		w.flush(p)
		w.step(p, &shard.Trim{Offset: p.core.View().Ceiling, Sequence: uint64(len(p.file))})
		w.flush(p)
	default:
		for _, s := range p.core.Slots() {
			identity := txn.Identity{Producer: int64(s.Slot.Producer - 1), Epoch: int16(s.Slot.Epoch)}
			w.send(message{kind: askAbout, identity: identity, sequence: s.Slot.Number, shard: p.index})
		}
	}
}
