// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package relay

import (
	"errors"
	"net/netip"
	"syscall"
)

func probe() error { return errors.ErrUnsupported }

func socketInode(string, netip.AddrPort, netip.AddrPort) (uint32, error) {
	return 0, errors.ErrUnsupported
}

func setDeaf(syscall.Conn, bool) bool { return false }

func owns(int, uint32) bool { return false }
