// SPDX-License-Identifier: Apache-2.0

// Package idletimer lets the periodic timers of many lanes fire together. Waking a sleeping process
// costs far more than an idle lane's work.
package idletimer

import "time"

// grid is the distance between the moments at which timers fire. A wider one would wake thousands of
// lanes at once, and delay requests.
const grid = 250 * time.Millisecond

// Shorten returns period, less the time by which a timer that starts now would pass a common moment.
// The period must be a multiple of a second.
func Shorten(period time.Duration) time.Duration {
	return period - time.Duration(time.Now().UnixNano())%grid
}
