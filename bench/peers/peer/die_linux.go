// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"runtime"
	"syscall"
)

// dieTogether makes the kernel kill the server when this process ends for any reason.
func dieTogether() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }

func lockThread() { runtime.LockOSThread() }
