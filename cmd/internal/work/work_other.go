// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package work

import "syscall"

// attributes puts the command in its own process group, so that Ctrl-C reaches only the worker,
// which lets the command finish. These systems have no parent-death signal.
func attributes() *syscall.SysProcAttr { return ownGroup() }
