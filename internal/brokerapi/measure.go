// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"time"

	"margay.dev/wire/control"
)

// MeasurePoll delivers a broker's measurements and waits until the instance wants new ones. The
// response is the instance's latest round, which rises whenever a user asks for usage.
type MeasurePoll struct {
	// Round is the response to the previous poll. Report was measured after it arrived.
	Round  uint64        `json:"round"`
	Report *Measurements `json:"report,omitempty"`
}

// Measurements is the usage of the shards that one broker leads.
type Measurements struct {
	// Shards omits the shards that could not be measured.
	Shards []ShardUsage `json:"shards,omitempty"`
	// Rates holds the logs with recent traffic, by full name, in the order of [Usage.Rates].
	Rates map[string][4]float64 `json:"rates,omitempty"`
	// Connections counts the client connections of each tenant.
	Connections map[string]int64 `json:"connections,omitempty"`
}

// ShardUsage is the size of a shard and the backlog of its consumers.
type ShardUsage struct {
	Shard     control.ShardRef `json:"shard"`
	Bytes     int64            `json:"bytes,omitempty"`
	LiveBytes int64            `json:"live_bytes,omitempty"`
	Earliest  uint64           `json:"earliest,omitempty"`
	Latest    uint64           `json:"latest,omitempty"`
	Keys      *int64           `json:"keys,omitempty"` // nil unless a cache's index is ready
	Scattered bool             `json:"scattered,omitempty"`
	Depth     int64            `json:"depth,omitempty"`
	Unmatched int64            `json:"unmatched,omitempty"`
	Dead      int64            `json:"dead,omitempty"`
	Consumers []ConsumerUsage  `json:"consumers,omitempty"`
	// Unrouted is set if Depth includes messages that are yet to be compared with a group's filter.
	Unrouted bool `json:"unrouted,omitempty"`
	// Expiring is set if Depth may include messages that have expired, and are yet to be settled.
	Expiring bool `json:"expiring,omitempty"`
	// Recounting is set while the shard compares its messages with the filters, which may change Unmatched.
	Recounting bool `json:"recounting,omitempty"`
	// Dropped counts the messages that the queue's rule has dropped, because no group selected them.
	Dropped int64 `json:"dropped,omitempty"`
	// Truncated is set if Consumers was left out to bound the report.
	Truncated bool `json:"truncated,omitempty"`
	// RemoteBytes is the size of the uploaded segments, and BacklogBytes that of the sealed ones that are not.
	RemoteBytes  int64 `json:"remote_bytes,omitempty"`
	BacklogBytes int64 `json:"backlog_bytes,omitempty"`
	// Skipped counts the offsets between Earliest and Latest that a repair, an accepted loss or a listed skip has left empty.
	Skipped int64 `json:"skipped,omitempty"`
	// Sparse is set if the shard may have more skipped offsets, which count as records and as depth.
	Sparse bool `json:"sparse,omitempty"`
	// Progress is set if Consumers has [ConsumerUsage.Done] and the fields after it.
	Progress bool `json:"progress,omitempty"`
}

// Records estimates the shard's records. Compaction keeps some below the earliest offset.
func (u *ShardUsage) Records() int64 {
	n := max(int64(u.Latest-u.Earliest)-u.Skipped, u.Depth+u.Unmatched)
	if u.Keys != nil {
		return max(n, *u.Keys)
	}
	return n
}

// ConsumerUsage is one shard's part of a [control.ConsumerLag].
type ConsumerUsage struct {
	Name     string    `json:"name"`
	Kind     string    `json:"kind"`
	Lag      int64     `json:"lag,omitempty"`
	Active   bool      `json:"active,omitempty"`
	Updated  time.Time `json:"updated,omitzero"`
	InFlight int64     `json:"in_flight,omitempty"`
	Delayed  int64     `json:"delayed,omitempty"`
	Dead     int64     `json:"dead,omitempty"`
	Paused   bool      `json:"paused,omitempty"`
	// Unrouted is set if Lag includes messages that are yet to be compared with the group's filter.
	Unrouted bool `json:"unrouted,omitempty"`
	// Expiring is set if Lag may include messages that have expired, and are yet to be settled.
	Expiring bool `json:"expiring,omitempty"`
	// Sparse is set if Lag may include skipped offsets.
	Sparse bool `json:"sparse,omitempty"`
	// Uncounted is set if Delayed may be too low.
	Uncounted bool `json:"uncounted,omitempty"`

	// Done is a subscription's offset, or the number of messages that a group has acked.
	Done uint64 `json:"done,omitempty"`
	// Failed counts a group's failed attempts, and DeadTotal the messages that ever became dead letters.
	Failed    uint64 `json:"failed,omitempty"`
	DeadTotal uint64 `json:"dead_total,omitempty"`
	// OldestClaim identifies the earliest attempt that is still in flight, or is 0. AckWait is set with it.
	OldestClaim uint64        `json:"oldest_claim,omitempty"`
	AckWait     time.Duration `json:"ack_wait,omitempty"`
	// HeldBack is set if a group's ready messages may be waiting for its throttle, or for a delayed message of their key.
	HeldBack bool `json:"held_back,omitempty"`
	// Throttled is set while a group's throttle withholds a ready message.
	Throttled bool `json:"throttled,omitempty"`
	// AtDeadLimit is set if a group delivers nothing, because it has too many dead letters.
	AtDeadLimit bool `json:"at_dead_limit,omitempty"`
}

// Usage is one broker's use of one quota. Brokers exchange it through their heartbeats to divide
// the quota among themselves.
type Usage struct {
	// Scope is the name of a tenant, or the full name of a log.
	Scope string `json:"scope"`
	// Rates are bytes in, records in, bytes out and records out, per second.
	Rates       [4]float64 `json:"rates,omitzero"`
	StoredBytes int64      `json:"stored_bytes,omitempty"`
	Connections int64      `json:"connections,omitempty"`
}
