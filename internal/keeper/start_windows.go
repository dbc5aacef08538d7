// SPDX-License-Identifier: Apache-2.0

package keeper

import "syscall"

// Main returns at once, because Windows has no keeper.
func Main() {}

// Pool is always empty, because Windows has no keeper.
type Pool struct{}

// Close does nothing.
func (*Pool) Close() {}

// Executable returns "", because Windows has no keeper.
func Executable() string { return "" }

// HasTerminal returns false, because a console has no foreground process group.
func HasTerminal() bool { return false }

func detached() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

func (p *Process) startKept(c *Command, path string) error { return p.startAlone(c, path) }
