// SPDX-License-Identifier: Apache-2.0

package client

import (
	"slices"
	"time"

	"margay.dev/wire/batch"
)

// A caller's deadline travels as its record's TTL, which a shard counts from the append. The clocks
// of the client and the broker may differ, so the client subtracts the time that the record has
// waited. It computes that time again for each attempt.

// startDeadline notes when the publish of a record began, if its TTL is a caller's deadline and no earlier step
// has done so. It must not be applied to the application's own record, which may be published again.
func (o *recordOptions) startDeadline() {
	if o.call.Deadlines && o.began.IsZero() {
		o.began = time.Now()
	}
}

// noteDeadline must be called for each record that is added to a flight. The records of a flight either all
// have deadlines, or none has.
func (f *flight) noteDeadline(rec *Record, now time.Time) {
	switch o := &rec.options; {
	case !o.call.Deadlines:
	case o.began.IsZero(): // it has not waited for a lookup or for the buffer
		f.began = append(f.began, now)
	default:
		f.began = append(f.began, o.began)
	}
}

// withStartedDeadlines returns the records, or a copy of them if any has a deadline to start.
func withStartedDeadlines(recs []Record) []Record {
	if !slices.ContainsFunc(recs, func(r Record) bool { return r.options.call.Deadlines }) {
		return recs
	}
	recs = slices.Clone(recs)
	for i := range recs {
		recs[i].options.startDeadline()
	}
	return recs
}

// batchToSend returns the encoded batch, in which each deadline is what remains of it at present.
//
// A call whose deadline has passed is still sent, and expires at once. An earlier attempt may be stored, and
// other groups may want the record.
func (f *flight) batchToSend() (batch.Batch, error) {
	began := f.began
	if len(began) == 0 {
		return f.encoded, nil
	}
	now := time.Now()
	return f.encoded.WithTTLs(func(_ uint64, m *batch.Meta) time.Duration {
		waited := now.Sub(began[0])
		began = began[1:]
		if m.TTL == 0 {
			return 0
		}
		return max(m.TTL-waited, m.Delay+time.Microsecond) // a TTL must exceed the delay
	})
}
