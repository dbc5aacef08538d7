// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"math"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Bounds of a shard's cursors.
const (
	MaxCursors = 10_000
	// CursorIdle is how long a cursor must be unused before a new one may replace it in a full table.
	CursorIdle = 30 * 24 * time.Hour
	// CursorTouch is the age at which a commit is written even if it does not move the cursor, so
	// that a subscriber on an idle shard keeps its cursor.
	CursorTouch = 24 * time.Hour

	maxCommits = 4096 // entries of one control batch
)

// Cursor is the position of a durable subscription in a shard. It is stored in the log after the
// records that it has passed, so no truncation leaves it pointing beyond the end.
type Cursor struct {
	Name       string
	Offset     uint64 // offset of the next record to read
	Generation uint64 // generation of the record before it; 0 when not known
	// Epoch identifies the current holder; commits from earlier holders are refused. It derives
	// from the sequence of the batch that opened the cursor, so it increases even across a
	// deletion.
	Epoch   uint64
	Updated int64 // append time (us) when it was last opened or moved
	// Resumed is set in a response if the cursor already existed.
	Resumed bool
}

// OpenCursor takes over a cursor from any previous holder. The response includes the cursor.
type OpenCursor struct {
	Name string
	// Start is the offset of a new cursor. If Create is false, a missing cursor is an error
	// instead.
	Start  uint64
	Create bool
	To     any
}

// CommitCursors moves several cursors with one control batch. Each commit gets its own response.
type CommitCursors struct{ List []CursorCommit }

// CursorCommit moves one cursor forward. A commit below the current position succeeds without
// moving it back.
type CursorCommit struct {
	Name   string
	Epoch  uint64
	Offset uint64
	To     any
}

// DeleteCursor forgets a cursor. A holder's commits are refused from then on.
type DeleteCursor struct {
	Name string
	// Request, unless zero, is the same in each retry. A repeat changes nothing and gets the first result,
	// with [Ack.Duplicate] set.
	Request [16]byte
	To      any
}

func (*OpenCursor) shardEvent()    {}
func (*CommitCursors) shardEvent() {}
func (*DeleteCursor) shardEvent()  {}

// cursors is a shard's cursor table.
type cursors struct {
	env
	table[string, Cursor]
	max int
}

func newCursors(e env) cursors {
	return cursors{env: e, table: newTable[string, Cursor](), max: e.cfg.MaxCursors}
}

// full reports whether the limit is reached. Cursors whose removal is pending do not count, because
// a new cursor commits after that removal.
func (t *cursors) full() bool {
	if t.len() < t.max {
		return false
	}
	n := 0
	for name := range t.versions() {
		if _, ok := t.get(name); ok {
			n++
		}
	}
	return n >= t.max
}

func (t *cursors) open(now int64, ev *OpenCursor, eff *Effects) {
	if t.log.refusal() != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: t.log.refusal()})
		return
	}
	was, resumed := t.get(ev.Name)
	if !resumed {
		if err := t.admit(now, ev, eff); err != nil {
			t.refuse(ev.Name, ev.To, err, eff)
			return
		}
	}
	sequence, at := t.log.beginControl(now, entrySize, eff)
	is := Cursor{Name: ev.Name, Offset: ev.Start, Epoch: sequence + 1, Updated: at}
	if resumed {
		is.Offset = was.value.Offset
	}
	is.Generation = t.log.gens.of(is.Offset)
	t.put(sequence, is.Name, is)
	t.log.control(now, eff, is.entry())
	if !resumed {
		// If a failover lost the cursor, a subscriber that starts at the end would skip records.
		t.log.durable.strict = t.log.length
	}
	is.Resumed = resumed
	t.replies.respondAfter(sequence, Answer{To: ev.To, Cursor: &is}, eff)
}

// admit returns an error if the cursor may not be created.
func (t *cursors) admit(now int64, ev *OpenCursor, eff *Effects) *code.Error {
	if !ev.Create {
		return code.New(code.NotFound, "the shard has no cursor %q", ev.Name)
	}
	if ev.Start > t.log.nextOffset {
		return code.New(code.OutOfRange, "cursor %q cannot start at offset %d: the log ends before offset %d", ev.Name, ev.Start, t.log.nextOffset).
			With(code.DetailEarliest, t.log.start.Offset).With(code.DetailLatest, t.log.ceiling)
	}
	for t.full() {
		oldest := t.longestUnused()
		if t.log.at(now)-oldest.Updated <= CursorIdle.Microseconds() {
			return code.New(code.TooMany, "the shard has reached its limit of %d cursors used within %s: delete one", t.max, CursorIdle).
				With(code.DetailLimit, uint64(t.max))
		}
		t.expire(now, oldest, eff)
	}
	return nil
}

// refuse responds with err once the latest change to the named cursor is committed.
func (t *cursors) refuse(name string, to any, err *code.Error, eff *Effects) {
	if v, known := t.newest(name); known {
		t.replies.respondAfter(v.sequence, Answer{To: to, Err: err}, eff)
		return
	}
	eff.Answers = append(eff.Answers, Answer{To: to, Err: err})
}

func (t *cursors) advance(now int64, ev *CommitCursors, eff *Effects) {
	for from := 0; from < len(ev.List); from += maxCommits {
		t.commitSome(now, ev.List[from:min(from+maxCommits, len(ev.List))], eff)
	}
}

// commitSome writes one batch with the furthest commit of each name.
func (t *cursors) commitSome(now int64, list []CursorCommit, eff *Effects) {
	var (
		moves []CursorCommit // the furthest commit of each name, in order of first appearance
		index = make(map[string]int, len(list))
		wait  []any
	)
	for _, m := range list {
		is, err := t.checkCommit(&m)
		switch {
		case err != nil:
			t.refuse(m.Name, m.To, err, eff)
			continue
		case !is.moves(t.log.at(now), m.Offset):
			t.replies.respondAfter(is.sequence, Answer{To: m.To}, eff)
			continue
		}
		if t.log.readOnly != nil {
			t.refuse(m.Name, m.To, t.log.readOnly, eff)
			continue
		}
		m.Offset = max(m.Offset, is.value.Offset)
		wait = append(wait, m.To)
		if i, ok := index[m.Name]; ok {
			moves[i].Offset = max(moves[i].Offset, m.Offset)
			continue
		}
		index[m.Name] = len(moves)
		moves = append(moves, m)
	}
	if len(moves) == 0 {
		return
	}
	sequence, at := t.log.beginControl(now, entrySize*int64(len(moves)), eff)
	entries := make([]batch.Entry, len(moves))
	for i, m := range moves {
		is := Cursor{Name: m.Name, Offset: m.Offset, Generation: t.log.gens.of(m.Offset), Epoch: m.Epoch, Updated: at}
		t.put(sequence, is.Name, is)
		entries[i] = is.entry()
	}
	t.log.control(now, eff, entries...)
	for _, to := range wait {
		t.replies.respondAfter(sequence, Answer{To: to}, eff)
	}
}

// cursorVersion is a cursor as of one batch.
type cursorVersion version[Cursor]

// moves reports whether a commit needs to be written.
func (v *cursorVersion) moves(now int64, offset uint64) bool {
	return offset > v.value.Offset || now-v.value.Updated >= CursorTouch.Microseconds()
}

// checkCommit refuses a commit from an earlier holder, beyond the committed records, or after lost ones.
func (t *cursors) checkCommit(m *CursorCommit) (*cursorVersion, *code.Error) {
	if t.log.lost != nil {
		return nil, t.log.lost
	}
	v, ok := t.get(m.Name)
	switch {
	case !ok:
		return nil, code.New(code.NotFound, "the shard has no cursor %q: it was deleted, or replaced after %s without use", m.Name, CursorIdle)
	case v.value.Epoch != m.Epoch:
		return nil, code.New(code.TakenOver, "cursor %q was taken over by a newer subscription", m.Name)
	case m.Offset > t.log.ceiling:
		return nil, code.New(code.OutOfRange, "cursor %q cannot move to offset %d: the log holds records up to %d", m.Name, m.Offset, t.log.ceiling).
			With(code.DetailEarliest, t.log.start.Offset).With(code.DetailLatest, t.log.ceiling)
	case m.Offset > v.value.Offset:
		// A subscription that resumes at its cursor gets no gap, so the committer must learn of the loss.
		if err := t.log.checkRestored(m.Offset); err != nil {
			return nil, err
		}
	}
	return (*cursorVersion)(&v), nil
}

func (t *cursors) delete(now int64, ev *DeleteCursor, eff *Effects) {
	if t.log.lost != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: t.log.lost})
		return
	}
	if v := t.verdicts.ofCommand(ev.Request); v != nil {
		t.replies.respondAfterPending(Answer{To: ev.To, Ack: Ack{Duplicate: true}, Err: v.err()}, eff)
		return
	}
	if t.log.readOnly != nil {
		t.refuse(ev.Name, ev.To, t.log.readOnly, eff)
		return
	}
	identified := ev.Request != [16]byte{}
	is, ok := t.get(ev.Name)
	if !ok {
		err := code.New(code.NotFound, "the shard has no cursor %q", ev.Name)
		if identified {
			t.replies.respondAfterPending(Answer{To: ev.To, Err: t.verdicts.refuseCommand(now, ev.Request, err, eff)}, eff)
			return
		}
		t.refuse(ev.Name, ev.To, err, eff)
		return
	}
	if err := t.verdicts.admit(now); err != nil && identified {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: err})
		return
	}
	sequence, _ := t.log.beginControl(now, 2*entrySize, eff)
	t.remove(sequence, ev.Name, is.value)
	entries := []batch.Entry{is.value.removal()}
	if identified {
		entries = append(entries, t.verdicts.entry(now, commandRequest(ev.Request), outcomeChanged))
		t.log.durable.strict = sequence + 1 // every later leader must know the verdict, whatever the log's acks are
	}
	t.log.control(now, eff, entries...)
	t.replies.respondAfter(sequence, Answer{To: ev.To}, eff)
}

// longestUnused returns the cursor with the earliest update. The table must not be empty.
func (t *cursors) longestUnused() Cursor {
	oldest := Cursor{Updated: math.MaxInt64}
	for name := range t.versions() {
		v, ok := t.get(name)
		if !ok {
			continue
		}
		// The name breaks ties, so that the result does not depend on the map's order.
		if cmp.Or(cmp.Compare(v.value.Updated, oldest.Updated), cmp.Compare(name, oldest.Name)) < 0 {
			oldest = v.value
		}
	}
	return oldest
}

// expire removes a cursor whose place a new one needs. The removal is an entry in the log, so a replay never
// applies the rule itself, and always agrees with the leader.
func (t *cursors) expire(now int64, unused Cursor, eff *Effects) {
	sequence, _ := t.log.beginControl(now, entrySize, eff)
	t.remove(sequence, unused.Name, unused)
	t.log.control(now, eff, unused.removal())
	eff.CursorsExpired++
}

// Cursors lists the committed cursors by name.
func (c *Core) Cursors() []Cursor {
	var list []Cursor
	for _, name := range c.cursors.keys() {
		if is, ok := c.cursors.committed(name, c.log.mark); ok {
			list = append(list, is)
		}
	}
	return list
}

// CursorReached reports whether a cursor exists, and is at or after an offset. Pending commits count.
func (c *Core) CursorReached(name string, offset uint64) bool {
	v, ok := c.cursors.get(name)
	return ok && v.value.Offset >= offset
}

func (x *Cursor) entry() batch.Cursor {
	return batch.Cursor{Name: x.Name, Offset: x.Offset, Generation: x.Generation, Epoch: x.Epoch, Updated: x.Updated}
}

func (x *Cursor) removal() batch.Cursor {
	e := x.entry()
	e.Removed = true
	return e
}

// replay applies a cursor entry read from the log.
func (t *cursors) replay(sequence uint64, e batch.Cursor) {
	if e.Removed {
		if is, ok := t.get(e.Name); ok {
			t.remove(sequence, e.Name, is.value)
		}
		return
	}
	t.put(sequence, e.Name, Cursor{Name: e.Name, Offset: e.Offset, Generation: e.Generation, Epoch: e.Epoch, Updated: e.Updated})
}

// entries returns the current state as control entries, in order.
func (t *cursors) entries() []batch.Entry {
	var out []batch.Entry
	for _, name := range t.keys() {
		if v, ok := t.get(name); ok {
			out = append(out, v.value.entry())
		}
	}
	return out
}
