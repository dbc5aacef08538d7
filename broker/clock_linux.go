// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// readBootClock bypasses the Go scheduler. The call never blocks.
func readBootClock(t *unix.Timespec) error {
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(t)), 0); errno != 0 {
		return errno
	}
	return nil
}
