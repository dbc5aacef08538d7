// SPDX-License-Identifier: Apache-2.0

package cache

import "sync/atomic"

// Stats holds counters that any number of watchers can share.
type Stats struct {
	Watches   atomic.Int64  // open watches
	Feeds     atomic.Int64  // running feeds
	Entries   atomic.Uint64 // entries sent in snapshots and histories
	Snapshots atomic.Uint64 // snapshots started
	Histories atomic.Uint64 // history replays started
	Resets    atomic.Uint64 // snapshots started because the requested offset was gone
}
