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
func skipGap(env Env, m *Message) {
	if gaps, ok := env.(Gaps); ok {
		next := gaps.PastGap(m.Position.Length)
		m.Received = next - m.Position.Length
		m.Position.Length = next
	}
}

// follows returns the length of the log that an append continues. The size of the gap is in a field
// that earlier releases ignore, so they refuse the append as out of order.
func (m *Message) follows() uint64 { return m.Position.Length - m.Received }
