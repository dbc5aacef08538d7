// SPDX-License-Identifier: Apache-2.0

package broker

import "golang.org/x/sys/unix"

// On macOS this clock, unlike the Go runtime's, counts during sleep.
const bootClock = unix.CLOCK_MONOTONIC_RAW

func readBootClock(t *unix.Timespec) error { return unix.ClockGettime(bootClock, t) }
