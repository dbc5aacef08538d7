// SPDX-License-Identifier: Apache-2.0

//go:build unix

package supervisor

import "syscall"

// detached starts a new session, so that closing the terminal does not end the process.
func detached() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
