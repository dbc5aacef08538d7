// SPDX-License-Identifier: Apache-2.0

package keeper

import (
	"syscall"

	"golang.org/x/sys/unix"
)

const adoptsOrphans = false

func adoptOrphans() {}

func commandAttributes(ownsGroup bool) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: ownsGroup}
}

// processes returns the process table. It is empty if a sandbox hides it.
func processes() (table []process) {
	rows, _ := unix.SysctlKinfoProcSlice("kern.proc.all")
	for i := range rows {
		table = append(table, processOf(&rows[i]))
	}
	return table
}

// findProcess returns false if the process has ended.
func findProcess(pid int) (p process, ok bool) {
	row, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil {
		return p, false
	}
	return processOf(row), true
}

func processOf(row *unix.KinfoProc) process {
	const stateStopped = 4 // SSTOP of sys/proc.h
	return process{
		pid: int(row.Proc.P_pid), parent: int(row.Eproc.Ppid), group: int(row.Eproc.Pgid),
		began: row.Proc.P_starttime.Nano(), stopped: row.Proc.P_stat == stateStopped,
	}
}

// handlesTermination returns false, so every process gets SIGTERM at once.
func handlesTermination(int) bool { return false }
