// SPDX-License-Identifier: Apache-2.0

package replay

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"margay.dev/wire/batch"
)

// This file finds the messages that a queue is done with. It follows the rules of the control entries in
// docs/formats/batch.md, and is pure.

// groups holds a shard's groups by id.
type groups map[uint64]*group

type group struct {
	batch.Group
	passed []batch.OffsetRange // in any order, until merged is set
	merged bool
	parked map[uint64]int64 // when each is due; these are passed, but not settled
	dead   map[uint64]bool  // likewise
}

func (gs groups) apply(e batch.Entry) {
	switch e := e.(type) {
	case batch.Group:
		gs.applyGroup(e)
	case batch.Settled:
		if g := gs[e.Group]; g != nil {
			for _, r := range e.Ranges {
				g.settle(r)
			}
		}
	case batch.Attempt:
		if g := gs[e.Group]; g != nil {
			g.parked[e.Offset] = e.Due
		}
	case batch.Dead:
		if g := gs[e.Group]; g != nil {
			g.applyDead(e)
		}
	}
}

func (gs groups) applyGroup(e batch.Group) {
	was := gs[e.ID]
	switch {
	case e.Removed:
		delete(gs, e.ID)
	case was != nil && was.Resets == e.Resets:
		was.Group = e
	default:
		g := &group{Group: e, passed: []batch.OffsetRange{{To: e.Cursor}}, parked: map[uint64]int64{}, dead: map[uint64]bool{}}
		if was != nil {
			g.dead = was.dead
			maps.DeleteFunc(g.dead, func(offset uint64, _ bool) bool { return offset >= e.Cursor })
		}
		gs[e.ID] = g
	}
}

// applySettlement applies the acks that a batch of records may carry.
func (gs groups) applySettlement(b batch.Batch) error {
	s, ok, err := b.Settlement()
	if g := gs[s.Group]; ok && g != nil && g.Resets == s.Resets {
		for _, t := range s.Tokens {
			g.settle(batch.OffsetRange{From: t.Offset, To: t.Offset + 1})
		}
	}
	return err
}

func (g *group) applyDead(e batch.Dead) {
	if e.Removed != batch.DeadKept { // a redrive is followed by an attempt
		delete(g.dead, e.Offset)
		return
	}
	g.dead[e.Offset] = true
	g.settle(batch.OffsetRange{From: e.Offset, To: e.Offset + 1})
}

func (g *group) settle(r batch.OffsetRange) {
	g.passed, g.merged = append(g.passed, r), false
	if r.To-r.From > uint64(len(g.parked)) {
		maps.DeleteFunc(g.parked, func(offset uint64, _ int64) bool { return r.From <= offset && offset < r.To })
		return
	}
	for offset := r.From; offset < r.To; offset++ {
		delete(g.parked, offset)
	}
}

func (g *group) merge() {
	slices.SortFunc(g.passed, func(a, b batch.OffsetRange) int { return cmp.Compare(a.From, b.From) })
	merged := g.passed[:1]
	for _, r := range g.passed[1:] {
		if last := &merged[len(merged)-1]; r.From <= last.To {
			last.To = max(last.To, r.To)
		} else {
			merged = append(merged, r)
		}
	}
	g.passed, g.merged = merged, true
}

func (g *group) settled(offset uint64) bool {
	if _, parked := g.parked[offset]; parked || g.dead[offset] {
		return false
	}
	if !g.merged {
		g.merge()
	}
	i, _ := slices.BinarySearchFunc(g.passed, offset+1, func(r batch.OffsetRange, to uint64) int { return cmp.Compare(r.To, to) })
	return i < len(g.passed) && g.passed[i].From <= offset
}

func (g *group) selects(offset uint64, key []byte) bool {
	if g.Settings.Filter == nil || offset >= g.FilterFrom {
		return g.Settings.Filter.Matches(key)
	}
	for _, period := range slices.Backward(g.Earlier) {
		if offset >= period.From {
			return period.Filter.Matches(key)
		}
	}
	return false
}

// settled reports whether every group that selects a message has settled it. A queue keeps a message that
// none selects.
func (gs groups) settled(offset uint64, key []byte) bool {
	selected := false
	for _, g := range gs {
		if !g.selects(offset, key) {
			continue
		}
		if !g.settled(offset) {
			return false
		}
		selected = true
	}
	return selected
}

// due returns the latest time for which a group has rescheduled or postponed a message, or else zero.
func (gs groups) due(offset uint64) (due time.Time) {
	for _, g := range gs {
		if micros, parked := g.parked[offset]; parked && time.UnixMicro(micros).After(due) {
			due = time.UnixMicro(micros)
		}
	}
	return due
}
