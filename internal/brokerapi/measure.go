// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// MeasurePoll delivers a broker's measurements and waits until the instance wants new ones. The
// response is a [MeasureOrder].
type MeasurePoll struct {
	// Round is that of the previous poll's order. Report was measured after the order arrived.
	Round  uint64        `json:"round"`
	Report *Measurements `json:"report,omitempty"`
	// ReadsOrders is always set. Release 0.14 reads this; delete it in the next release.
	ReadsOrders bool `json:"reads_orders,omitempty"`
}

// MeasureOrder names the logs that the instance's pending requests need.
type MeasureOrder struct {
	// Round rises whenever a user asks for usage.
	Round uint64 `json:"round"`
	// All orders every log, and Logs is then empty.
	All  bool         `json:"all,omitempty"`
	Logs []OrderedLog `json:"logs,omitempty"`
}

// OrderedLog is a log that brokers are to measure.
type OrderedLog struct {
	ID     batch.LogID `json:"id"`
	Name   string      `json:"name"` // the full name
	Shards int         `json:"shards"`
}

// ShardsOf returns the shards of the logs.
func ShardsOf(logs []OrderedLog) (shards []control.ShardRef) {
	for _, l := range logs {
		for shard := range uint32(l.Shards) {
			shards = append(shards, control.ShardRef{Log: l.ID, Shard: shard})
		}
	}
	return shards
}

// Measurements is the usage of the ordered logs, in the shards that one broker leads.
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
	// Processor is nil unless the shard has reserved keys of a processor.
	Processor *ProcessorUsage `json:"processor,omitempty"`
	// Conditions lists the lasting states in which the shard refuses requests, or has lost records.
	Conditions []Condition `json:"conditions,omitempty"`
	// Unopened has the figures of a subscription at offset 0. It is nil unless the shard was added to its log.
	Unopened *ConsumerUsage `json:"unopened,omitempty"`
	// Adopts is set in a queue's added shard, which copies the groups of shard 0 before it takes a message.
	Adopts bool `json:"adopts,omitempty"`
}

// WithUnopened returns u with the consumers that shard 0 has, and this added shard has not yet. They
// will read all of it. first is the usage of shard 0, or nil if that is unknown. It modifies neither.
func (u *ShardUsage) WithUnopened(first *ShardUsage) *ShardUsage {
	if u.Unopened == nil || u.Truncated || first == nil {
		return u
	}
	opened := map[[2]string]bool{}
	for _, x := range u.Consumers {
		opened[[2]string{x.Kind, x.Name}] = true
	}
	whole := *u
	whole.Consumers = slices.Clip(u.Consumers)
	for _, x := range first.Consumers {
		isGroup := x.Kind == control.ConsumerGroup
		if opened[[2]string{x.Kind, x.Name}] || (isGroup && u.Adopts) {
			continue
		}
		added := *u.Unopened
		added.Kind, added.Name, added.Active = x.Kind, x.Name, x.Active
		if isGroup { // it will begin at the earliest record, and not at offset 0
			added.Lost = 0
			added.Paused = x.Paused
			added.Unrouted = x.Filtered && added.Lag > 0
		}
		whole.Consumers = append(whole.Consumers, added)
	}
	return &whole
}

// ProcessorUsage is what the names of the reserved keys in one shard of a cache show.
type ProcessorUsage struct {
	Name    string   `json:"name"`
	Members int      `json:"members,omitempty"`
	Blocked []uint32 `json:"blocked,omitempty"` // blocked shards of the input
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
	// Filtered is set if a group has a filter.
	Filtered bool `json:"filtered,omitempty"`
	// Unrouted is set if Lag includes messages that are yet to be compared with the group's filter.
	Unrouted bool `json:"unrouted,omitempty"`
	// Expiring is set if Lag may include messages that have expired, and are yet to be settled.
	Expiring bool `json:"expiring,omitempty"`
	// Sparse is set if Lag may include offsets without a record.
	Sparse bool `json:"sparse,omitempty"`
	// Lost counts the deleted records of a stream that a subscription has not passed.
	Lost int64 `json:"lost,omitempty"`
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
	// KeysFillMemory is set if a group cannot reach other keys, because those that must wait fill its memory.
	KeysFillMemory bool `json:"keys_fill_memory,omitempty"`
	// Retrying is set if a message of a group has failed, and is still outstanding.
	Retrying bool `json:"retrying,omitempty"`
	// Generation is that of the leader whose claims a group has, or 0 if unknown.
	Generation uint64 `json:"generation,omitempty"`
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
