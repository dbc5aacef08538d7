// SPDX-License-Identifier: Apache-2.0

package keeper

import (
	"bytes"
	"os"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const adoptsOrphans = true

// adoptOrphans fails only under an emulator. The command then runs all the same.
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

func commandAttributes(ownsGroup bool) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: ownsGroup, Pdeathsig: syscall.SIGKILL}
}

// processes returns the process table. It is empty if /proc is missing, or has the ids of another namespace.
func processes() (table []process) {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return nil
	}
	entries, _ := os.ReadDir("/proc") // a process may end at any time, so errors are expected
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		if p, ok := findProcess(pid); ok {
			table = append(table, p)
		}
	}
	return table
}

// findProcess returns false if the process has ended.
func findProcess(pid int) (p process, ok bool) {
	stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	// These fields follow the name, which may hold any character.
	const state, parent, group, began = 0, 1, 2, 19
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) <= began {
		return p, false
	}
	p.pid, p.stopped = pid, fields[state] == "T"
	p.parent, _ = strconv.Atoi(fields[parent])
	p.group, _ = strconv.Atoi(fields[group])
	p.began, _ = strconv.ParseInt(fields[began], 10, 64)
	return p, true
}

// handlesTermination reports whether a process has a handler for SIGTERM.
func handlesTermination(pid int) bool {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status") // the process may have ended
	_, rest, _ := strings.Cut(string(status), "\nSigCgt:")
	mask, _, _ := strings.Cut(rest, "\n")
	caught, _ := strconv.ParseUint(strings.TrimSpace(mask), 16, 64)
	return caught&(1<<(syscall.SIGTERM-1)) != 0
}
