// SPDX-License-Identifier: Apache-2.0

package keeper

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"syscall"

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
			// A stop must also reach a process that was forked meanwhile. SIGTERM must spare
			// those that an orderly shutdown starts.
			again = signal == syscall.SIGSTOP
		}
	}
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
		stat, _ := os.ReadFile("/proc/" + entry.Name() + "/stat")
		// The state and the parent follow the name, which may hold any character.
		if fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]); len(fields) > 1 {
			parent, _ := strconv.Atoi(string(fields[1]))
			children[parent] = append(children[parent], pid)
		}
	}
	found := children[root]
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i]]...)
	}
	return found
}
