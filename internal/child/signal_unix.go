// SPDX-License-Identifier: Apache-2.0

//go:build unix

package child

import "syscall"

// Suspend stops or continues the process.
func (p *Process) Suspend(on bool) error {
	if on {
		defer AwaitStopped(p.PID())
		return p.Signal(syscall.SIGSTOP)
	}
	return p.Signal(syscall.SIGCONT)
}

func (p *Process) signalGroup(s syscall.Signal) {
	if p.Alive() {
		_ = syscall.Kill(-p.PID(), s) // fails only if the group has just ended
	}
}
