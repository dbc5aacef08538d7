// SPDX-License-Identifier: Apache-2.0

package batch

// Verdict records that a request was decided, so that a copy that arrives late is not applied. The newest
// entry for a request wins.
type Verdict struct {
	Request [12]byte // identifies the request in its shard
	// Outcome is the number of the attempt that was decided if the request is a write, and otherwise its
	// result.
	Outcome uint32
	At      int64 // Unix microseconds
}

// Type returns TypeVerdict.
func (Verdict) Type() EntryType { return TypeVerdict }

// AppendTo appends the entry's bytes.
func (e Verdict) AppendTo(dst []byte) []byte {
	return appendVarint(appendUvarint(append(dst, e.Request[:]...), uint64(e.Outcome)), e.At)
}

func parseVerdict(c *cursor) (e Verdict) {
	copy(e.Request[:], c.bytes(len(e.Request)))
	e.Outcome, e.At = c.u32(), c.varint()
	return e
}
