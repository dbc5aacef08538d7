// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"math"
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// generation is the position of a generation's opening batch.
type generation struct {
	id       uint64
	sequence uint64
	offset   uint64
	lossy    bool // it need not continue the latest generation that served clients
}

// generations lists openings in ascending order. Clients receive each offset with its generation,
// so the shard can detect a resume from records that were lost.
type generations []generation

func (g *generations) add(n generation) {
	*g = append(*g, n)
	if len(*g) > MaxGenerations {
		*g = (*g)[len(*g)-MaxGenerations:]
	}
}

func (g *generations) last() uint64 {
	if len(*g) == 0 {
		return 0
	}
	return (*g)[len(*g)-1].id
}

// before returns the latest generation that precedes id, or 0.
func (g *generations) before(id uint64) uint64 {
	for _, x := range slices.Backward(*g) {
		if x.id < id {
			return x.id
		}
	}
	return 0
}

func (g *generations) cut(at uint64) {
	for len(*g) > 0 && (*g)[len(*g)-1].sequence >= at {
		*g = (*g)[:len(*g)-1]
	}
}

func (g *generations) entry() batch.Generations {
	e := batch.Generations{}
	for _, x := range *g {
		e.Table = append(e.Table, batch.GenerationStart{Generation: x.id, Sequence: x.sequence, Offset: x.offset, Lossy: x.lossy})
	}
	return e
}

// CheckResume returns an error if a reader cannot resume at offset, which it learned in generation
// gen (0 if unknown). The offset may be deleted, beyond the end, or in that generation's lost tail.
// An offset below the log's start is valid if only a restore's skip was deleted after it; see [View.Misses].
func (c *Core) CheckResume(offset, gen uint64) *code.Error {
	if cut := c.log.cutOf(gen); offset > cut {
		return code.New(code.Cut, "offset %d of generation %d was lost: that generation was truncated at %d", offset, gen, cut).
			With(code.DetailResumeAt, cut).At("", c.cfg.Generation)
	}
	if v := c.View(); v.Misses(offset, v.Start.Offset) || offset > v.NextOffset {
		return v.OutOfRange(offset)
	}
	return nil
}

// GenerationEnd returns the latest generation of the log that is not above gen, and the log's length
// at its end. It returns zeros if the table does not reach back to one.
func (c *Core) GenerationEnd(gen uint64) (found, length uint64) {
	length = c.log.length
	for _, g := range slices.Backward(c.log.gens) {
		if g.id <= gen {
			return g.id, length
		}
		length = g.sequence
	}
	return 0, 0
}

// of is the generation of the record before offset, 0 when the table does not reach back to it.
func (g generations) of(offset uint64) uint64 {
	for _, x := range slices.Backward(g) {
		if x.offset < offset {
			return x.id
		}
	}
	return 0
}

// at is the generation of the last batch below a sequence, 0 when the table does not reach back to it.
func (g generations) at(sequence uint64) uint64 {
	for _, x := range slices.Backward(g) {
		if x.sequence < sequence {
			return x.id
		}
	}
	return 0
}

// forgot reports whether gen may have been dropped from the full table.
func (g generations) forgot(gen uint64) bool { return len(g) == MaxGenerations && gen < g[0].id }

// addGeneration records an opening.
func (seq *sequencer) addGeneration(g generation) {
	seq.gens.add(g)
	if g.lossy {
		seq.lastLossy = max(seq.lastLossy, g.id)
	}
}

// lastLoss returns the latest generation that may have begun without some committed records, or 0.
// Under weak settings, that is true of every generation.
func (seq *sequencer) lastLoss() uint64 {
	if seq.cfg.hasWeakDurability() {
		return seq.cfg.Generation
	}
	return seq.lastLossy
}

// cutOf returns the offset below which this log is known to match what clients saw in generation
// gen. There is no such limit for the current generation, or for 0, which means unknown.
func (seq *sequencer) cutOf(gen uint64) uint64 {
	if gen == 0 || gen >= seq.cfg.Generation {
		return math.MaxUint64
	}
	i, held := slices.BinarySearchFunc(seq.gens, gen, func(g generation, id uint64) int { return cmp.Compare(g.id, id) })
	if held {
		i++
	}
	switch {
	case i == len(seq.gens):
		return seq.nextOffset
	case !held && seq.gens[i].lossy, seq.gens.forgot(gen) && seq.lastLoss() > 0:
		// A forced leader never followed gen, or the table no longer covers it. The two histories
		// may differ anywhere.
		return min(seq.start.Offset, seq.gens[i].offset)
	}
	return seq.gens[i].offset
}

// lostVersion reports whether the record that a condition expects was lost. A generation that the
// table has forgotten gets the benefit of the doubt, or old keys could never be updated.
func (seq *sequencer) lostVersion(want Condition) bool {
	if want.Generation != 0 && seq.gens.forgot(want.Generation) {
		return want.Version > seq.gens[0].offset
	}
	return want.Version > seq.cutOf(want.Generation)
}

// Generations returns where each generation in the table began, oldest first. The last row is the
// current generation, even if its opening is not written yet. The caller owns the result.
func (c *Core) Generations() []batch.GenerationStart {
	table := c.log.gens.entry().Table
	if c.log.gens.last() < c.cfg.Generation {
		table = append(table, batch.GenerationStart{Generation: c.cfg.Generation, Sequence: c.log.length, Offset: c.log.nextOffset})
	}
	return table
}

// fork is the generation from which a shard's records may reuse offsets that consumers have seen with
// other records. The dedup id of such a record includes its generation, and that of an older one does not.
//
// No leader can tell a restart from a return to a snapshot, so each one but the first assumes a loss. A shard
// has at most one fork, because generations and append times tell the histories of all later losses apart.
// These rules give a record the same id in every delivery:
//
//   - A stored fork never changes.
//   - A new fork is the leader's own generation, and is decided before any consumer joins.
//   - It is stored in every opening batch and checkpoint from then on, so no log has a record of its
//     generation without it. A loss that removes it causes a new one.
type fork struct {
	stored uint64 // from the replay; 0 if the log has none
	due    bool   // this generation may follow a loss
}

// forkGeneration returns the generation of the shard's fork, or 0. A single-copy shard may have yet to store it.
func (seq *sequencer) forkGeneration() uint64 {
	// A log in memory has no groups, and so no dedup ids.
	if seq.fork.stored == 0 && seq.fork.due && !seq.cfg.Memory {
		return seq.cfg.Generation
	}
	return seq.fork.stored
}

// forkProducer is the id under which a fork is stored, as a producer that never becomes idle.
const forkProducer = 0xffffffff_666f726b

// forkEntries returns the entry of the shard's fork, if it has one.
func (seq *sequencer) forkEntries() []batch.Entry {
	generation := seq.forkGeneration()
	if generation == 0 {
		return nil
	}
	return []batch.Entry{batch.Producer{
		ID: forkProducer, LastSequence: generation, LastAppend: placementTime,
		Window: []batch.Stored{{Sequence: generation, AppendTime: placementTime}},
	}}
}

// replay applies a producer's entry if that stands for a fork, and reports whether it does.
func (f *fork) replay(e batch.Producer) bool {
	if e.ID != forkProducer || len(e.Window) != 1 || e.Window[0].AppendTime != placementTime {
		return false
	}
	f.stored = e.Window[0].Sequence
	return true
}
