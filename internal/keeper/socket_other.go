// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package keeper

// HasDialed reports true, because only Linux shows which process holds a connection.
func (p *Process) HasDialed(_, _ int) bool { return true }
