// SPDX-License-Identifier: Apache-2.0

package broker

import "golang.org/x/sys/unix"

const bootClock = unix.CLOCK_BOOTTIME
