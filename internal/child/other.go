// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package child

import (
	"errors"
	"syscall"
)

func attributes() *syscall.SysProcAttr { return nil }

// Suspend is not supported on this system.
func (*Process) Suspend(bool) error { return errors.ErrUnsupported }

func (p *Process) signalGroup(syscall.Signal) { _ = p.cmd.Process.Kill() }
