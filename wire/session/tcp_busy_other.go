// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package session

import "net"

// plainSocket exists only on Linux.
type plainSocket struct{ net.Conn }

func newPlainSocket(net.Conn) *plainSocket { return nil }

func (*plainSocket) tryWrite([]byte) int { return 0 }
