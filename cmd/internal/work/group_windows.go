// SPDX-License-Identifier: Apache-2.0

package work

import (
	"os"
	"syscall"
)

func ownGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

// signalGroup kills the command at once, because Windows has no SIGTERM. Its children keep running.
func signalGroup(p *os.Process, _ syscall.Signal) error { return p.Kill() }
