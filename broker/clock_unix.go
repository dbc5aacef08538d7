// SPDX-License-Identifier: Apache-2.0

//go:build linux || darwin

package broker

import (
	"time"

	"golang.org/x/sys/unix"
)

// systemBootTime reads a monotonic clock that keeps counting while the machine is suspended.
func systemBootTime() time.Duration {
	var t unix.Timespec
	if err := readBootClock(&t); err != nil {
		panic("read the lease clock: " + err.Error()) // no lease can be trusted without it
	}
	return time.Duration(t.Nano())
}
