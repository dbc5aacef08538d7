// SPDX-License-Identifier: Apache-2.0

package keeper

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

func commandAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

func adoptOrphans() error { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// awaitGroup has nothing to wait for, because every descendant ends as a child of the keeper or of another.
func awaitGroup(int) {}

// signalAll signals the keeper's descendants. Parents go first, so that none reacts to the end of a child.
func signalAll(_ int, signal syscall.Signal) {
	var signalled []int
	for again := true; again; {
		again = false
		for _, pid := range descendants(os.Getpid()) {
			if slices.Contains(signalled, pid) {
				continue
			}
			_ = syscall.Kill(pid, signal) // fails only if the process has just ended
			signalled = append(signalled, pid)
			again = signal == syscall.SIGSTOP // a stop must also reach a process that was forked meanwhile
		}
	}
}

// forwardingTime is how long a process has to end after a SIGTERM that its parent may have forwarded.
const forwardingTime = 5 * time.Second

// terminateAll sends SIGTERM to the keeper's descendants, but not to those that an orderly shutdown starts.
//
// Many programs take a second SIGTERM as the order to exit at once, and a parent that handles the signal, such as
// npm, usually forwards it. So if a process and its parent both handle it, the keeper's own comes later.
func terminateAll(int) {
	self := os.Getpid()
	var now, later []int
	for _, pid := range descendants(self) {
		if parent := parentOf(pid); parent != self && handlesTermination(parent) && handlesTermination(pid) {
			later = append(later, pid)
		} else {
			now = append(now, pid)
		}
	}
	for _, pid := range now {
		_ = syscall.Kill(pid, syscall.SIGTERM) // fails only if the process has just ended
	}
	time.AfterFunc(forwardingTime, func() {
		for _, pid := range descendants(self) { // the id of a process that has ended may be another's by now
			if slices.Contains(later, pid) {
				_ = syscall.Kill(pid, syscall.SIGTERM)
			}
		}
	})
}

// handlesTermination reports whether a process has a handler for SIGTERM.
func handlesTermination(pid int) bool {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status") // the process may have ended
	_, rest, _ := strings.Cut(string(status), "\nSigCgt:")
	mask, _, _ := strings.Cut(rest, "\n")
	caught, _ := strconv.ParseUint(strings.TrimSpace(mask), 16, 64)
	return caught&(1<<(syscall.SIGTERM-1)) != 0
}

// parentOf returns 0 if the process has ended.
func parentOf(pid int) (parent int) {
	stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	// The state and the parent follow the name, which may hold any character.
	if fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]); len(fields) > 1 {
		parent, _ = strconv.Atoi(string(fields[1]))
	}
	return parent
}

// descendants lists the processes below root, each after its parent.
func descendants(root int) []int {
	children := map[int][]int{}
	entries, _ := os.ReadDir("/proc") // a process may end at any time, so errors are expected
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		parent := parentOf(pid)
		children[parent] = append(children[parent], pid)
	}
	found := children[root]
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i]]...)
	}
	return found
}
