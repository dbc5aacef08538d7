// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package relay

import (
	"errors"
	"net/netip"
)

func probe() error { return errors.ErrUnsupported }

func socketInode(string, netip.AddrPort, netip.AddrPort) (uint32, error) {
	return 0, errors.ErrUnsupported
}

func owns(int, uint32) bool { return false }
