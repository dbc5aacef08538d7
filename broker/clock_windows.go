// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"time"

	"golang.org/x/sys/windows"
)

// bootTime reads a monotonic clock that keeps counting while the machine is suspended.
func bootTime() time.Duration { return windows.DurationSinceBoot() }
