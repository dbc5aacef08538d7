// SPDX-License-Identifier: Apache-2.0

package work

import (
	"os"
	"syscall"
)

func ownGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

func passedSignals() []os.Signal { return []os.Signal{os.Interrupt, syscall.SIGTERM} }

func droppedSignals() []os.Signal { return nil }

// signalGroup kills the command at once, because Windows has no SIGTERM. Its children keep running.
func signalGroup(p *os.Process, _ syscall.Signal) error { return p.Kill() }

// groupExists returns false, because Windows cannot find a command's children.
func groupExists(*os.Process) bool { return false }
