// SPDX-License-Identifier: Apache-2.0

//go:build unix

package keeper

import (
	"os"
	"slices"
	"syscall"
)

// process is a row of the system's process table.
type process struct {
	pid, parent, group int
	began              int64 // its start, in the system's unit; it tells apart the users of one id
	stopped            bool
}

func (p process) is(other process) bool { return p.pid == other.pid && p.began == other.began }

// descendants lists the processes that are roots or below one. A process that is no root follows its parent.
func descendants(table []process, isRoot func(process) bool) (found []process) {
	children := map[int][]process{}
	for _, p := range table {
		if isRoot(p) {
			found = append(found, p)
		} else {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i].pid]...)
	}
	return found
}

// tree finds and signals the processes of a keeper's command.
type tree struct {
	leader    int       // the command's process id
	group     int       // the process group in which the command has started
	ownsGroup bool      // the group holds no process but the command's
	seen      []process // the last result of members
}

func newTree(leader int, ownsGroup bool) *tree {
	if ownsGroup {
		return &tree{leader: leader, group: leader, ownsGroup: true}
	}
	return &tree{leader: leader, group: syscall.Getpgrp()}
}

// members lists the command's processes. Parents go first, so that none reacts to the end of a child.
func (t *tree) members() []process {
	table := processes()
	if len(table) == 0 && syscall.Kill(t.leader, 0) == nil { // the system hides its table, as in a chroot
		return []process{{pid: t.leader, group: t.group}}
	}
	self := os.Getpid()
	t.seen = descendants(table, func(p process) bool {
		if p.parent == self {
			return true
		}
		return !adoptsOrphans && (p.group == t.leader || slices.ContainsFunc(t.seen, p.is))
	})
	return slices.Clone(t.seen)
}

// where lists the members that match.
func (t *tree) where(matches func(process) bool) []process {
	return slices.DeleteFunc(t.members(), func(p process) bool { return !matches(p) })
}

// orphans lists the members whose parent is no member.
func (t *tree) orphans() (orphans []process) {
	members := t.members()
	for _, p := range members {
		if !slices.ContainsFunc(members, func(other process) bool { return other.pid == p.parent }) {
			orphans = append(orphans, p)
		}
	}
	return orphans
}

// inCommandsGroup reports whether a member is in the command's first group, or in one that the command has created.
func (t *tree) inCommandsGroup(p process) bool { return p.group == t.group || p.group == t.leader }

// signal signals members. If one is in a group that the command owns, that whole group gets the signal, which
// then also reaches a process that has just been forked.
func (t *tree) signal(members []process, s syscall.Signal) {
	inOwnGroup := func(p process) bool { return t.ownsGroup && p.group == t.group }
	if slices.ContainsFunc(members, inOwnGroup) {
		_ = syscall.Kill(-t.group, s) // the group may just have ended
	}
	signalEach(slices.DeleteFunc(slices.Clone(members), inOwnGroup), s)
}

// wake signals members, and then continues them, because a stopped process handles no signal.
func (t *tree) wake(members []process, s syscall.Signal) {
	t.signal(members, s)
	t.signal(members, syscall.SIGCONT)
}

// stop stops all members, also those that are forked meanwhile.
func (t *tree) stop() {
	var stopped []process
	for {
		running := t.where(func(p process) bool { return !slices.ContainsFunc(stopped, p.is) })
		if len(running) == 0 {
			return
		}
		t.signal(running, syscall.SIGSTOP)
		stopped = append(stopped, running...)
	}
}

func signalEach(list []process, s syscall.Signal) {
	for _, p := range list {
		_ = syscall.Kill(p.pid, s) // it may just have ended, or be another user's
	}
}
