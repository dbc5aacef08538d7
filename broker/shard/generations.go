// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// generation is the position of a generation's opening batch.
type generation struct {
	id       uint64
	sequence uint64
	offset   uint64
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

func (g *generations) cut(at uint64) {
	for len(*g) > 0 && (*g)[len(*g)-1].sequence >= at {
		*g = (*g)[:len(*g)-1]
	}
}

func (g *generations) entry() batch.Generations {
	e := batch.Generations{}
	for _, x := range *g {
		e.Table = append(e.Table, batch.GenerationStart{Generation: x.id, Sequence: x.sequence, Offset: x.offset})
	}
	return e
}

// CheckResume returns an error if a reader cannot resume at offset, which it learned in generation
// gen (0 if unknown). The offset may be deleted, beyond the end, or in that generation's lost tail.
func (c *Core) CheckResume(offset, gen uint64) *code.Error {
	if gen != 0 && gen < c.cfg.Generation {
		if cut := c.log.cutOf(gen); offset > cut {
			return code.New(code.Cut, "offset %d of generation %d was lost: that generation was truncated at %d", offset, gen, cut).
				With(code.DetailResumeAt, cut).At("", c.cfg.Generation)
		}
	}
	if offset < c.log.start.Offset || offset > c.log.nextOffset {
		return c.View().OutOfRange(offset)
	}
	return nil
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

// cutOf returns the offset at which the generation after gen began.
func (j *journal) cutOf(gen uint64) uint64 {
	for _, g := range j.gens {
		if g.id > gen {
			return g.offset
		}
	}
	if j.cfg.Memory && j.length == 0 {
		return 0 // a memory log loses everything at a restart
	}
	return j.nextOffset
}
