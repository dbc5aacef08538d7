// SPDX-License-Identifier: Apache-2.0

//go:build unix

package work

import (
	"os"
	"syscall"
)

func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// passedSignals returns the signals that [CatchSignals] delivers.
func passedSignals() []os.Signal {
	return []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2}
}

// droppedSignals returns Ctrl-Z, which would stop the wrapper and leave its command running.
func droppedSignals() []os.Signal { return []os.Signal{syscall.SIGTSTP} }

func signalGroup(p *os.Process, s syscall.Signal) error { return syscall.Kill(-p.Pid, s) }

// groupExists reports whether a process remains in the group of a leader that has been waited for.
func groupExists(leader *os.Process) bool {
	// As a container's first process, this one inherits the orphans, which count until they are reaped.
	_, _ = syscall.Wait4(-leader.Pid, nil, syscall.WNOHANG, nil)
	return signalGroup(leader, 0) == nil
}
