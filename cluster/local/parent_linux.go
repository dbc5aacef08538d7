// SPDX-License-Identifier: Apache-2.0

package local

import "syscall"

// dieWithParent also keeps the terminal's Ctrl-C from reaching the child directly.
func dieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
