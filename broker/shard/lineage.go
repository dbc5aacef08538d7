// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"slices"

	"margay.dev/wire/batch"
)

// Lineage identifies one history of a shard. After a forced promotion or a restore, several histories have
// the same sequences. A generation is led only once, so two histories that both have its opening are equal
// until it ends in either.
type Lineage struct {
	Openings []batch.GenerationStart // the latest [MaxGenerations], ascending; never modified
	End      LogStart                // the position after the last batch
}

// Lineage returns the history of a tiered shard's committed batches. That of any other shard has no openings.
func (v View) Lineage() Lineage {
	l := Lineage{End: LogStart{v.Mark, v.Ceiling}}
	if v.openings != nil {
		l.Openings = v.openings.Table
	}
	return l
}

// Openings returns the log's table of generations, for a [Lineage]. If the core has yet to write its own
// opening, the table has that at the log's end.
func (c *Core) Openings() []batch.GenerationStart {
	table := slices.Clone(c.log.gens.entry().Table)
	if n := len(table); n > 0 && table[n-1].Generation >= c.cfg.Generation {
		return table
	}
	return append(table, batch.GenerationStart{Generation: c.cfg.Generation, Sequence: c.log.length, Offset: c.log.nextOffset})
}

// endOf returns the position at which a generation ends, if the history has its opening.
func (l Lineage) endOf(generation uint64) (end LogStart, ok bool) {
	i, ok := slices.BinarySearchFunc(l.Openings, generation, func(g batch.GenerationStart, id uint64) int {
		return cmp.Compare(g.Generation, id)
	})
	if i+1 >= len(l.Openings) {
		return l.End, ok
	}
	return LogStart{l.Openings[i+1].Sequence, l.Openings[i+1].Offset}, ok
}

// Covers reports whether a segment that the leader of a generation has sealed at sequence to is known to be
// part of this history. It is false for a generation that the table has forgotten.
func (l Lineage) Covers(generation, to uint64) bool {
	end, ok := l.endOf(generation)
	// Strictly less: the next generation may have put a checkpoint of its own before its opening.
	return ok && to < end.Sequence
}

// Holds reports whether this history begins with the one that ends at a position, in a generation.
func (l Lineage) Holds(generation uint64, at LogStart) bool {
	end, ok := l.endOf(generation)
	return ok && at.Sequence <= end.Sequence && at.Offset <= end.Offset
}

// Fork returns the position up to which two histories are known to be equal.
func (l Lineage) Fork(other Lineage) LogStart {
	for _, g := range slices.Backward(l.Openings) {
		if theirs, ok := other.endOf(g.Generation); ok {
			ours, _ := l.endOf(g.Generation)
			return LogStart{min(ours.Sequence, theirs.Sequence), min(ours.Offset, theirs.Offset)}
		}
	}
	return LogStart{}
}

// Generation returns that of the latest opening, or zero.
func (l Lineage) Generation() uint64 {
	if len(l.Openings) == 0 {
		return 0
	}
	return l.Openings[len(l.Openings)-1].Generation
}

// sharedOpenings returns a tiered log's table of generations for its views. It returns the same pointer until
// the table changes, so that views compare equal.
func (seq *sequencer) sharedOpenings() *batch.Generations {
	n := len(seq.gens)
	if n == 0 || !seq.tiered() {
		return nil
	}
	// The table changes only at its end.
	if last := seq.gens[n-1]; seq.openings == nil || seq.lastShared != last {
		seq.openings = new(seq.gens.entry())
		seq.lastShared = last
	}
	return seq.openings
}
