// SPDX-License-Identifier: Apache-2.0

package relay

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// setDeaf makes the kernel drop all packets for one socket, or ends that. It reports whether it did.
// If a system refuses socket filters, connections to a silent port open, and the relay holds their data.
func setDeaf(socket syscall.Conn, deaf bool) bool {
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	closed := raw.Control(func(fd uintptr) {
		if !deaf {
			err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0)
			return
		}
		dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
	})
	return closed == nil && err == nil
}
