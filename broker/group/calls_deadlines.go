// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math"
	"slices"
	"sort"

	"github.com/cespare/xxhash/v2"

	"margay.dev/wire/batch"
)

const (
	maxDeadlineRuns  = 1 << 15 // in one shard
	deadlineRunBytes = 32
	deadlinePeriod   = 1_000_000 // deadlines within such a period share a run (us)
)

// callDeadlines keeps the deadlines that records were stored without, because another group selects
// them too. A call's row has its deadline only until the call ends. After a seek or a reset, the
// loader reads the row from the log again; see [Group.announcedCalls]. This list covers the rest: the
// log names the group only by its id, and compaction relocates a record without its row.
//
//   - A deadline belongs to a group's name, so it also binds a group that is created again.
//   - A run has the earliest deadline of its calls. That can only spare the replay of a call that has
//     its outcome, because the row of a pending call takes precedence.
//   - A run is kept while the log has any of its messages, or until the limit evicts it.
//   - No checkpoint stores the runs. A new leader has those of the calls that it replays, from the newest segment.
type callDeadlines struct {
	runs    []deadlineRun // by offset
	mergeAt int           // length at which add next merges the runs
	charged int64         // bytes charged to the budget
}

// deadlineRun is consecutive calls of one group.
type deadlineRun struct {
	offsets span
	name    uint64 // hash of the group's name
	expires int64  // us
}

func (r *deadlineRun) continuedBy(next deadlineRun) bool {
	return r.offsets.to == next.offsets.from && r.name == next.name
}

func (r *deadlineRun) extend(next deadlineRun) {
	r.offsets.to, r.expires = next.offsets.to, min(r.expires, next.expires)
}

// add adds a run after all others, at a time (us).
func (d *callDeadlines) add(r deadlineRun, now int64) {
	if n := len(d.runs); n > 0 {
		last := &d.runs[n-1]
		if last.continuedBy(r) && last.expires/deadlinePeriod == r.expires/deadlinePeriod {
			last.extend(r)
			return
		}
	}
	d.runs = append(d.runs, r)
	if len(d.runs) >= d.mergeAt {
		d.shorten(now)
	}
}

// shorten merges the runs whose deadlines have passed. Near the limit it merges the others too, and
// then evicts the oldest. It leaves enough space that its cost for each call is constant.
func (d *callDeadlines) shorten(now int64) {
	const kept = maxDeadlineRuns / 4 * 3
	d.merge(now)
	if len(d.runs) > kept {
		d.merge(math.MaxInt64)
		d.runs = slices.Delete(d.runs, 0, max(len(d.runs)-kept, 0))
	}
	d.mergeAt = min(2*len(d.runs), maxDeadlineRuns)
}

// merge joins the neighbors of one group whose deadlines are at most until (us).
func (d *callDeadlines) merge(until int64) {
	merged := d.runs[:0]
	for _, r := range d.runs {
		if n := len(merged); n > 0 && merged[n-1].continuedBy(r) && max(merged[n-1].expires, r.expires) <= until {
			merged[n-1].extend(r)
		} else {
			merged = append(merged, r)
		}
	}
	d.runs = merged
}

// truncate forgets the calls from an offset on, after a rollback.
func (d *callDeadlines) truncate(offset uint64) {
	for n := len(d.runs); n > 0 && d.runs[n-1].offsets.to > offset; n-- {
		last := &d.runs[n-1].offsets
		last.to = offset
		if last.empty() {
			d.runs = d.runs[:n-1]
		}
	}
}

// first returns the first run that overlaps a span, or nil.
func (d *callDeadlines) first(offsets span) *deadlineRun {
	i := sort.Search(len(d.runs), func(i int) bool { return d.runs[i].offsets.to > offsets.from })
	if i == len(d.runs) || d.runs[i].offsets.from >= offsets.to {
		return nil
	}
	return &d.runs[i]
}

// of returns the deadline of a message in a group (us), or 0.
func (d *callDeadlines) of(g *Group, offset uint64) int64 {
	if r := d.first(span{offset, offset + 1}); r != nil && r.name == xxhash.Sum64String(g.name) {
		return r.expires
	}
	return 0
}

// forgetDeleted removes the runs of which the log has no message.
func (d *callDeadlines) forgetDeleted(log *logView) {
	if d.first(span{0, log.start}) == nil || (log.relocated != nil && !log.relocated.Ready()) {
		return
	}
	var kept []deadlineRun
	rest := d.runs
	// keepAt moves past the runs that end at or below a stored offset, and keeps the one that has it.
	keepAt := func(offset uint64) {
		for len(rest) > 0 && rest[0].offsets.from <= offset {
			if rest[0].offsets.has(offset) {
				kept = append(kept, rest[0])
			}
			rest = rest[1:]
		}
	}
	if log.relocated != nil {
		log.relocated.Below(log.start, func(m Message) bool {
			keepAt(m.Offset)
			return len(rest) > 0
		})
	}
	keepAt(log.start)
	d.runs = slices.Concat(kept, rest)
	d.mergeAt = min(d.mergeAt, 2*len(d.runs))
}

func (d *callDeadlines) charge(memory *Budget) {
	if bytes := int64(cap(d.runs)) * deadlineRunBytes; bytes != d.charged {
		memory.used.Add(bytes - d.charged)
		d.charged = bytes
	}
}

// KeepDeadlines notes the deadlines that the records of a batch of calls are stored without. It must
// follow [Groups.BeginCalls], or the replay of the rows.
func (s *Groups) KeepDeadlines(b batch.Batch, rows []batch.Call) {
	var m batch.Meta
	for metas := b.Metas(); len(rows) > 0 && nextMeta(metas, &m); rows = rows[1:] {
		c := &rows[0]
		if c.Expires == 0 || m.TTL != 0 {
			continue
		}
		if g := s.groups.byID[c.Group]; g != nil { // else a repair has removed the group's entry
			s.env.calls.deadlines.add(deadlineRun{span{c.Offset, c.Offset + 1}, xxhash.Sum64String(g.name), c.Expires}, s.env.asOf)
		}
	}
}

// mayRepeatCalls reports whether a call that has ended may be outstanding in the group that it
// belongs to. Only a seek or a reset can cause that.
func (g *Group) mayRepeatCalls() bool { return g.resets > 0 }

// boundBy reports whether a call has a deadline, and belongs to the group.
func (g *Group) boundBy(c batch.Call) bool { return c.Group == g.id && c.Expires != 0 }

// announcedCalls returns the row of each record of scanned[i], from the control batch before it. It
// returns nil if the group needs none of their deadlines.
func (g *Group) announcedCalls(scanned []batch.Batch, i int) []batch.Call {
	if !g.mayRepeatCalls() || i == 0 || scanned[i-1].IsCheckpoint() {
		return nil
	}
	b := scanned[i]
	entries, _ := scanned[i-1].Entries() // the batch was validated on arrival
	for _, entry := range entries {
		e, ok := entry.(batch.Calls)
		// A crash may have kept an announcement without its records, whose offsets others then took.
		matches := ok && len(e.Rows) == b.Count() && e.Rows[0].Offset == b.BaseOffset() && e.Checksum == b.ProducedChecksum()
		if matches && slices.ContainsFunc(e.Rows, g.boundBy) {
			return e.Rows
		}
	}
	return nil
}
