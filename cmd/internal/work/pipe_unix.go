// SPDX-License-Identifier: Apache-2.0

//go:build unix

package work

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// hasNoReader reports whether w is a pipe that its reader has closed. It writes nothing.
func hasNoReader(w io.Writer) bool {
	file, ok := w.(*os.File)
	if !ok {
		return false
	}
	if info, err := file.Stat(); err != nil || info.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
		return false
	}
	conn, err := file.SyscallConn()
	if err != nil {
		return false
	}
	polled := []unix.PollFd{{Events: unix.POLLOUT}}
	_ = conn.Control(func(fd uintptr) { // after a failure, Revents is empty
		polled[0].Fd = int32(fd)
		for {
			if _, err := unix.Poll(polled, 0); !errors.Is(err, unix.EINTR) {
				return
			}
		}
	})
	return polled[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
}
