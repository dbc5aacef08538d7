// SPDX-License-Identifier: Apache-2.0

package group

import (
	"encoding/binary"
	"fmt"
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Groups holds the groups of one shard. It is not safe for concurrent use.
type Groups struct {
	env      *env
	groups   *registry
	commands *commands
	reaper   *reaper
	wake     int64 // when Turn next has work unless env.dirty is set (us)
	pulse    int64 // see [Groups.Pulse]
}

// New returns an empty set of groups for a shard at the given generation (leader epoch).
func New(generation uint64, relocated Carried) *Groups {
	e := &env{generation: generation, log: logView{relocated: relocated}}
	groups := &registry{env: e, byID: map[uint64]*Group{}, byName: map[string]*Group{}}
	e.tierIndex = &tierIndex{env: e, groups: groups, runs: timedRuns{env: e}}
	e.expiryScan = &expiryScan{env: e, groups: groups}
	e.delayIndex = &delayIndex{env: e, groups: groups}
	e.router = &router{env: e, groups: groups}
	e.router.unmatched.forget()
	e.calls = &calls{env: e}
	s := &Groups{env: e, groups: groups, reaper: &reaper{env: e, groups: groups}}
	s.commands = &commands{env: e, groups: groups, ids: newCommandIDs()}
	s.SetLimits(Limits{}, nil)
	return s
}

// SetCache declares that the log is a cache, whose compaction does not wait for the groups.
func (s *Groups) SetCache() { s.env.log.cache = true }

// Sought returns when a request last needed relocated messages that were not indexed (us), or 0.
func (s *Groups) Sought() int64 { return s.env.log.sought }

// Len counts the groups.
func (s *Groups) Len() int { return len(s.groups.byID) }

// Known reports that the locations of relocated messages have been loaded.
func (s *Groups) Known() { s.env.log.damage, s.env.dirty = nil, true }

// Unreadable reports that the search for relocated messages failed. If the log is damaged, consumers
// are removed with err.
func (s *Groups) Unreadable(err *code.Error) {
	s.env.log.damage, s.env.dirty = damageOf(err), true
	s.groups.wakeAll()
}

// Replay applies an entry read from the log. The entries of calls need [Groups.At] first.
func (s *Groups) Replay(e batch.Entry, checkpoint bool) {
	var g *Group
	switch e := e.(type) {
	case batch.Group:
		s.groups.applyGroup(e)
		if e.Settings.Temporary() {
			s.wake = 1 // an idle shard would otherwise never begin to count
		}
	case batch.Command:
		s.commands.ids.put(&s.env.undo, e)
	case batch.Calls:
		for _, c := range e.Rows {
			if s.groups.byID[c.Group] != nil { // else a repair has removed the group's entry
				s.env.calls.begin(c)
			}
		}
	case batch.Reply:
		s.env.calls.applyReply(e)
	case batch.Outcomes:
		s.env.calls.load(e)
	case batch.Dropped:
		s.env.dropped.replay(e, checkpoint)
	case batch.Settled:
		g = s.groups.byID[e.Group]
	case batch.Attempt:
		g = s.groups.byID[e.Group]
	case batch.Dead:
		g = s.groups.byID[e.Group]
	}
	if g != nil {
		g.apply(e, checkpoint)
	}
}

// Entries returns the current state, including uncommitted changes, as checkpoint entries.
func (s *Groups) Entries() []batch.Entry {
	var out []batch.Entry
	for _, g := range s.groups.inOrder() {
		out = append(out, g.entries()...)
	}
	out = append(out, s.env.calls.entries()...)
	out = append(out, s.env.dropped.entries()...)
	return append(out, s.commands.ids.entries()...)
}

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

// The following methods correct a replay from which a repair has removed batches.

// ReplaceNamesake removes the group that has an entry's name and another id. Its deletion must have been lost.
func (s *Groups) ReplaceNamesake(e batch.Group) {
	if g := s.groups.byName[e.Name]; g != nil && g.id != e.ID {
		s.groups.remove(g)
	}
}

// LoseDeleted is like [Groups.Lose], but needs no index of the relocated messages. relocated lists those that
// the log holds, ascending.
func (s *Groups) LoseDeleted(below uint64, relocated []uint64) {
	kept := func(offset uint64) bool {
		_, found := slices.BinarySearch(relocated, offset)
		return found
	}
	for _, g := range s.groups.inOrder() {
		g.lose(0, below, kept, &relocations{offsets: span{0, below}, kept: relocated}, byLimit)
	}
}
