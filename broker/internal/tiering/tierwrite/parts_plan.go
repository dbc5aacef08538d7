// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"math"
	"slices"

	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// This file decides which parts are continued, and which are deleted. It does no I/O.

// maxPartDeletions bounds the deletions of one task, because the next part waits for them.
const maxPartDeletions = 500

// partFacts is what a leader knows when it begins a task of [Parts].
type partFacts struct {
	view   *shard.View   // a majority must have flushed its start
	oldest shard.Segment // oldest segment that has a file
	open   shard.Segment
}

// generationBefore returns the generation of the log's last batch below a sequence, or 0 if it is unknown.
func (f *partFacts) generationBefore(sequence uint64) uint64 {
	for _, g := range slices.Backward(f.view.Lineage().Openings) {
		if g.Sequence < sequence {
			return g.Generation
		}
	}
	return 0
}

// passed returns the sequence below which no part is needed. The log may start within a file, whose first
// part has the checkpoint for the others.
func (f *partFacts) passed() uint64 { return min(f.view.Start.Sequence, f.oldest.BaseSequence) }

// partsPlan is the result of [planParts]. The lists hold names in the store.
type partsPlan struct {
	last     tier.Part // end of the open segment's longest chain; zero if it has none
	remove   []string
	replaced []replacedParts
	// Another plan would differ once the manifest reaches againAtRow, or the start passes againAtStart.
	againAtRow, againAtStart uint64
}

// replacedParts may be deleted if the store has the object of their row.
type replacedParts struct {
	row   batch.TierRow
	names []string
}

// planParts compares a shard's parts, sorted by name, with its log.
func planParts(f *partFacts, objects []tier.Object) partsPlan {
	plan := partsPlan{againAtRow: math.MaxUint64, againAtStart: math.MaxUint64}
	var open []tier.Part
	deletions := 0
	for _, o := range objects {
		p, isUnfinished, ok := parseListedPart(o.Name)
		if !ok || p.Name.Generation > f.view.Generation { // not ours to judge, or this leader is deposed
			continue
		}
		// A part of another history may be the only copy of its records, wherever this log starts.
		sameHistory := holdsPart(f.view.Lineage(), p)
		row, hasRow := f.view.Manifest.Row(p.Name.From)
		replaced := sameHistory && hasRow && p.Name.To <= row.ToSequence
		unneeded := isUnfinished || (sameHistory && p.Name.To <= f.passed())
		switch {
		case (unneeded || replaced) && deletions == maxPartDeletions:
			plan.againAtRow = 0
		case unneeded:
			plan.remove = append(plan.remove, o.Name)
			deletions++
		case replaced:
			plan.addReplaced(row, o.Name)
			deletions++
		case !sameHistory: // see [isStrayPart]
		case p.Name.From < max(f.view.Manifest.End().Sequence, f.oldest.BaseSequence): // it is in a hole
			plan.againAtStart = min(plan.againAtStart, p.Name.To)
		default:
			plan.await(p)
			open = append(open, p)
		}
	}
	for _, chain := range tier.Chains(open) {
		if chain[0].Name.From == f.open.BaseSequence {
			plan.last = chain[len(chain)-1]
		}
	}
	return plan
}

// await notes a part whose segment has no row yet.
func (p *partsPlan) await(part tier.Part) {
	p.againAtRow = min(p.againAtRow, part.Name.To)
	p.againAtStart = min(p.againAtStart, part.Name.To)
}

func (p *partsPlan) addReplaced(row batch.TierRow, name string) {
	if n := len(p.replaced); n == 0 || p.replaced[n-1].row != row {
		p.replaced = append(p.replaced, replacedParts{row: row})
	}
	last := &p.replaced[len(p.replaced)-1]
	last.names = append(last.names, name)
}

// next returns the part that would continue the open segment's chain, without its hash. There is none
// without a new record, so that an idle shard uploads nothing.
func (p *partsPlan) next(f *partFacts) (part tier.Part, ok bool) {
	part.Name = tier.Name{From: f.open.BaseSequence, To: f.view.Mark, Generation: f.generationBefore(f.view.Mark)}
	part.ToOffset = f.view.Ceiling
	if p.last.Name.To > f.open.BaseSequence {
		part.Name.From, part.Previous = p.last.Name.To, p.last.Name.Hash
	}
	return part, part.ToOffset > max(f.open.BaseOffset, p.last.ToOffset)
}

func holdsPart(l shard.Lineage, p tier.Part) bool {
	return l.Holds(p.Name.Generation, shard.LogStart{Sequence: p.Name.To, Offset: p.ToOffset})
}

// isStrayPart reports whether a name is that of a part of an earlier history. A part of the leader's own
// generation may be newer than the facts.
func isStrayPart(f *sweepFacts, listed string) bool {
	p, ok := tier.ParsePart(listed)
	return ok && p.Name.Generation < f.generation && !holdsPart(f.lineage, p)
}

func parseListedPart(listed string) (p tier.Part, isUnfinished, ok bool) {
	final, isUnfinished := tier.Unfinished(listed)
	if isUnfinished {
		listed = final
	}
	p, ok = tier.ParsePart(listed)
	return p, isUnfinished, ok
}

// isPart reports whether an object is a part, or an unfinished upload of one.
func isPart(o tier.Object) bool {
	_, _, ok := parseListedPart(o.Name)
	return ok
}
