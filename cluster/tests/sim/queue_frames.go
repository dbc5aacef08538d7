// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// This file encodes the deliveries of a [competitorSession], as a broker's lane would.

// forkGeneration is the generation of the records after a fork. All others have the first.
const forkGeneration = 2

// pretence is what a session falsely reports, because a real fork or reset would change the jobs of the model.
// The worker cannot tell the difference, and must take a redelivery under another pretence for another job.
type pretence struct {
	forkAt uint64 // the first offset that a lost message has had, or 0
	resets uint32 // added to the group's resets
}

func (p pretence) generationOf(offset uint64) uint64 {
	if p.forkAt != 0 && offset >= p.forkAt {
		return forkGeneration
	}
	return 1
}

// drawPretence returns the pretence of a new session.
func (c *contest) drawPretence(g *modelGroup) (p pretence) {
	w := c.d.w
	if !c.lanes.pretends {
		return p
	}
	if w.chance(2) {
		p.forkAt = uint64(1 + g.floor + w.rng.IntN(len(g.jobs)/2+1))
	}
	if w.chance(4) {
		p.resets = 1
	}
	return p
}

func (h *heldJob) generation() uint64 { return h.session.pretence.generationOf(h.Offset) }

// isSameWork reports whether two deliveries are of one job, by all that the worker is told.
func (h *heldJob) isSameWork(other *heldJob) bool {
	return h.job == other.job && h.generation() == other.generation() && h.session.pretence.resets == other.session.pretence.resets
}

// valueAt returns the value of the job at an offset, or of the record that a slice omits there.
func (c *contest) valueAt(offset uint64) []byte {
	if c.lanes.valueSize == 0 {
		return nil
	}
	return bytes.Repeat([]byte{byte(offset)}, c.lanes.valueSize)
}

// jobFrame is a Messages frame and its jobs.
type jobFrame struct {
	wire.Messages
	jobs []*heldJob
}

// encode puts jobs into as few frames as a broker could use.
func (s *competitorSession) encode(jobs []*heldJob) (frames []*jobFrame, _ error) {
	slice := s.x.c.sharded() && s.x.w.chance(2)
	for len(jobs) > 0 {
		n := 1
		for n < len(jobs) && jobs[n].sharesFrameWith(jobs[n-1], slice) {
			n++
		}
		f, err := s.encodeFrame(jobs[:n], slice)
		if err != nil {
			return nil, err
		}
		frames = append(frames, f)
		jobs = jobs[n:]
	}
	return frames, nil
}

func (h *heldJob) sharesFrameWith(previous *heldJob, slice bool) bool {
	switch {
	case h.HandOut != previous.HandOut+1, h.generation() != previous.generation():
		return false
	case h.Prefetched != previous.Prefetched, h.OnDemand != previous.OnDemand:
		return false
	case slice: // it may omit records
		return h.Offset > previous.Offset
	default:
		return h.Offset == previous.Offset+1
	}
}

func (s *competitorSession) encodeFrame(jobs []*heldJob, slice bool) (*jobFrame, error) {
	first := jobs[0]
	f := &jobFrame{
		jobs:  jobs,
		Shard: s.d.shardID, Generation: s.generation, Resets: first.resets + s.pretence.resets, HandOut: first.HandOut, Slice: slice,
		Offer: first.offered, Prefetched: first.Prefetched, OnDemand: first.OnDemand, Throttled: first.throttled,
	}
	var indexes []int
	for i, h := range jobs {
		indexes = append(indexes, int(h.Offset-first.Offset))
		f.Expiries = append(f.Expiries, wire.MessageExpiry{Index: uint32(i), At: h.Expires})
		if h.Attempt > 1 {
			f.Attempts = append(f.Attempts, wire.MessageAttempt{Index: uint32(i), Attempt: h.Attempt})
		}
	}
	builder := batch.NewBuilder(batch.Limits{})
	for offset := first.Offset; offset <= jobs[len(jobs)-1].Offset; offset++ {
		if err := builder.Add(batch.Record{Value: s.x.c.valueAt(offset)}); err != nil {
			return nil, err
		}
	}
	records, err := builder.Build(0, 0, batch.None)
	if err != nil {
		return nil, err
	}
	records.Assign(batch.Assigned{Sequence: 1, BaseOffset: first.Offset, Generation: first.generation()})
	f.Batch = records
	if slice {
		f.Batch, err = batch.BuildSlice(records, indexes)
	}
	return f, err
}

// damage makes a frame's records undecodable. A slice gets a valid checksum, so that the damage shows only when a
// record is read.
func (f *jobFrame) damage() {
	for _, h := range f.jobs {
		h.damaged = true
	}
	if !f.Slice {
		f.Batch[len(f.Batch)-1] ^= 1
		return
	}
	copy(f.Batch[batch.SliceHeaderSize:], bytes.Repeat([]byte{0xff}, len(f.Batch)))
	binary.LittleEndian.PutUint32(f.Batch, crc32.Checksum(f.Batch[crc32.Size:], crc32.MakeTable(crc32.Castagnoli)))
}
