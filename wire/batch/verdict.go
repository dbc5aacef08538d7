// SPDX-License-Identifier: Apache-2.0

package batch

// Verdict is the view of a [Command] that affected no group and no message. It records that a request
// was decided, so that a copy that arrives late is not applied. Earlier releases keep it like the id of
// any other command, so it needs no format version.
type Verdict struct {
	Request [12]byte // identifies the request in its shard
	// Outcome is the number of the attempt that was decided if the request is a write, and otherwise its
	// result. It is part of the command's id, because no two entries may share an id.
	Outcome uint32
	At      int64 // Unix microseconds
}

// Command returns the entry that stores the verdict.
func (v Verdict) Command() Command {
	e := Command{At: v.At}
	n := copy(e.ID[:], v.Request[:])
	le.PutUint32(e.ID[n:], v.Outcome)
	return e
}

// Verdict returns the verdict that the entry stores, if it stores one.
func (e Command) Verdict() (v Verdict, ok bool) {
	n := copy(v.Request[:], e.ID[:])
	v.Outcome, v.At = le.Uint32(e.ID[n:]), e.At
	return v, e.Group == 0 && e.Count == 0
}
