// SPDX-License-Identifier: Apache-2.0

package group

import (
	"encoding/binary"
	"fmt"
)

// AppendNote appends the state that a replay derives and [Groups.Entries] omits: the [callDeadlines].
func (s *Groups) AppendNote(dst []byte) []byte {
	d, le := &s.env.calls.deadlines, binary.LittleEndian
	dst = le.AppendUint64(dst, uint64(d.mergeAt))
	for _, r := range d.runs {
		for _, v := range [...]uint64{r.offsets.from, r.offsets.to, r.name, uint64(r.expires)} {
			dst = le.AppendUint64(dst, v)
		}
	}
	return dst
}

// RestoreNote applies the result of [Groups.AppendNote]. It must follow the replay of the entries.
func (s *Groups) RestoreNote(note []byte) error {
	const head, row = 8, 4 * 8
	if len(note)%row != head {
		return fmt.Errorf("restore the deadlines of calls: %d bytes are no whole number of runs", len(note))
	}
	d, le := &s.env.calls.deadlines, binary.LittleEndian
	d.mergeAt = int(le.Uint64(note))
	for b := note[head:]; len(b) > 0; b = b[row:] {
		offsets := span{le.Uint64(b), le.Uint64(b[8:])}
		d.runs = append(d.runs, deadlineRun{offsets: offsets, name: le.Uint64(b[16:]), expires: int64(le.Uint64(b[24:]))})
	}
	return nil
}
