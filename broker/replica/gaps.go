// SPDX-License-Identifier: Apache-2.0

package replica

// Gaps is an optional part of [Env], for a log from which a repair may have deleted batches.
//
// A leader skips such a gap, and its followers record the same one. [Log.GenerationAt] gives a
// sequence in a gap the generation of the next batch, so a copy that has older batches there is truncated.
type Gaps interface {
	// PastGap returns the end of the gap that contains a sequence, or else the sequence itself.
	PastGap(sequence uint64) uint64
}

// skipGap moves the start of an append past a gap.
func skipGap(env Env, a *appendRequest) {
	if gaps, ok := env.(Gaps); ok {
		next := gaps.PastGap(a.sequence)
		a.gap = next - a.sequence
		a.sequence = next
	}
}
