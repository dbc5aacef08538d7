// SPDX-License-Identifier: Apache-2.0

package work

import "syscall"

// attributes puts the command in its own process group, so that Ctrl-C reaches only the worker,
// which lets the command finish. If the worker is killed, the kernel kills the command, because its
// message will be redelivered.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
