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
