// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"time"

	"golang.org/x/sys/windows"
)

// systemBootTime reads a monotonic clock that keeps counting while the machine is suspended.
func systemBootTime() time.Duration { return windows.DurationSinceBoot() }
