// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"net"
	"syscall"
)

// limitUnsent keeps the kernel from queuing megabytes for a slow reader, which would count towards
// the cgroup's memory. Unlike a smaller send buffer, it does not limit the data in flight.
func limitUnsent(conn net.Conn) {
	const tcpNotSentLowat = 25
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // the connection works without the option
			_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpNotSentLowat, 2*writeChunk)
		})
	}
}
