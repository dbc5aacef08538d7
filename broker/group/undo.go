// SPDX-License-Identifier: Apache-2.0

package group

import "slices"

// undoLog records how to roll back uncommitted changes.
type undoLog struct {
	on       bool // false during replay
	sequence uint64
	steps    []undoStep // ascending by sequence
}

type undoStep struct {
	sequence uint64
	group    *Group // nil if the change concerns no single group
	back     func()
}

// note records a function that undoes a change.
func (u *undoLog) note(g *Group, back func()) {
	if u.on {
		u.steps = append(u.steps, undoStep{sequence: u.sequence, group: g, back: back})
	}
}

// latest returns the sequence of a group's newest uncommitted change, if it has one.
func (u *undoLog) latest(g *Group) (sequence uint64, ok bool) {
	for _, step := range slices.Backward(u.steps) {
		if step.group == g {
			return step.sequence, true
		}
	}
	return 0, false
}

// commit discards the steps below mark.
func (u *undoLog) commit(mark uint64) {
	n := 0
	for n < len(u.steps) && u.steps[n].sequence < mark {
		n++
	}
	if n > 0 {
		rest := copy(u.steps, u.steps[n:])
		clear(u.steps[rest:])
		u.steps = u.steps[:rest]
	}
}

// cut undoes the steps from sequence at onwards and returns the affected groups.
func (u *undoLog) cut(at uint64) map[*Group]bool {
	touched := map[*Group]bool{}
	n := len(u.steps)
	for n > 0 && u.steps[n-1].sequence >= at {
		n--
		step := &u.steps[n]
		step.back()
		if step.group != nil {
			touched[step.group] = true
		}
		*step = undoStep{}
	}
	u.steps = u.steps[:n]
	return touched
}

// groupUndo is the undo log as one group's state uses it.
type groupUndo struct{ g *Group }

func (u groupUndo) on() bool { return u.g.env.undo.on }

func (u groupUndo) note(back func()) { u.g.env.undo.note(u.g, back) }

// revoke ends the claim of a message whose delivery depended on an undone entry.
func (u groupUndo) revoke(offset uint64) { u.g.takeBack(offset) }
