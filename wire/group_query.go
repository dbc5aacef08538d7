// SPDX-License-Identifier: Apache-2.0

package wire

import "margay.dev/wire/batch"

// MaxGroupInfos bounds the groups of one response.
const MaxGroupInfos = 1000

// GroupQuery asks for the state of one or all groups of a shard. The response is [GroupInfos].
type GroupQuery struct {
	Log   batch.LogID
	Shard uint32
	// Group is a name; empty for all groups, in the order of their names.
	Group string
	// After, if not empty, starts the listing after that name.
	After string
	Limit uint32 // 1 to MaxGroupInfos
	// Look scans the backlog, so that the ready and delayed counts are exact.
	Look bool
	// CountBelow asks for [GroupInfos.Messages]. Flag FlagCount, unless it is zero.
	CountBelow uint64
}

func (f *GroupQuery) fields(c *codec) *codec {
	if c.parsing() {
		*f = GroupQuery{}
	}
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.nameOrNone(&f.Group)
	c.nameOrNone(&f.After)
	c.u32Within(&f.Limit, 1, MaxGroupInfos)
	c.bool(&f.Look)
	if c.flag(FlagCount, f.CountBelow != 0) {
		c.nonzero(&f.CountBelow)
	}
	return c
}

// GroupInfos is the response to [GroupQuery].
type GroupInfos struct {
	Shard      uint32
	Generation uint64
	// More reports that further groups follow the last one.
	More  bool
	Infos []GroupInfo // at most MaxGroupInfos
	// Unmatched counts the messages that the shard keeps because no group selects them. Flag FlagUnmatched,
	// unless it is zero.
	Unmatched uint64
	// Dropped counts the messages that the shard has ever dropped because no group selected them. Flag
	// FlagDropped, unless it is zero.
	Dropped uint64
	// Counted is set if Messages and Exact are present (flag FlagCounted). A grant for some keys gets neither.
	Counted bool
	// Messages counts the messages below [GroupQuery.CountBelow] that any group has yet to settle, that are dead
	// letters, or that are kept for a later group. Each counts once. Unless Exact is set, it is an estimate.
	Messages uint64
	Exact    bool
}

func (f *GroupInfos) fields(c *codec) *codec {
	if c.parsing() {
		*f = GroupInfos{Infos: f.Infos}
	}
	c.u32(&f.Shard)
	c.u64(&f.Generation)
	c.bool(&f.More)
	for i := range list(c, &f.Infos, minGroupInfo, MaxGroupInfos) {
		f.Infos[i].fields(c)
	}
	if c.flag(FlagUnmatched, f.Unmatched != 0) {
		c.nonzero(&f.Unmatched)
	}
	if c.flag(FlagDropped, f.Dropped != 0) {
		c.nonzero(&f.Dropped)
	}
	if c.flagField(FlagCounted, &f.Counted) {
		c.u64(&f.Messages)
		c.bool(&f.Exact)
	}
	return c
}

// Held is the reason why a group is not delivering.
type Held uint8

// The reasons.
const (
	HeldNot     Held = 0
	HeldPaused  Held = 1
	HeldRanges  Held = 2 // its settled offsets form too many ranges
	HeldDead    Held = 3 // it has reached its dead letter limit
	HeldParked  Held = 4 // too many messages await redelivery
	HeldOpening Held = 5 // the shard is still being scanned
	HeldKeys    Held = 6 // keys that must wait fill its memory, so other keys wait too
)

// GroupInfo is a group's state in one shard.
type GroupInfo struct {
	ID       uint64
	Name     string
	Resets   uint32
	Settings batch.GroupSettings
	Totals   batch.GroupTotals
	Created  int64 // Unix microseconds
	// Start is the log's first offset, Next the lowest unsettled one, and End the one after the
	// last deliverable message.
	Start, Next, End uint64
	Ready, InFlight, Delayed, Dead,
	Ranges uint64 // number of settled ranges
	// OldestAppend is the append time of the oldest message that is neither settled nor dead, in
	// Unix microseconds; 0 if there is none.
	OldestAppend int64
	Held         Held
	// Exact: ready and delayed were counted; otherwise they are estimates.
	Exact     bool
	Consumers []ConsumerInfo
	// Throttled is set while the throttle withholds a ready message. It is sent only if Settings has a throttle.
	Throttled bool
}

// ConsumerInfo is a consumer of a group.
type ConsumerInfo struct {
	Name             string // at most MaxName bytes
	InFlight, Credit uint32
}

const (
	minGroupInfo    = 8 + 2 + 4 + 6 + 9 + 8 + 3*8 + 5*8 + 8 + 1 + 1 + 4
	minConsumerInfo = 1 + 4 + 4
)

// Size returns the info's encoded size in bytes, so that callers can bound a frame.
func (x *GroupInfo) Size() int { return x.fields(sizer()).size }

func (x *GroupInfo) fields(c *codec) *codec {
	c.nonzero(&x.ID)
	c.name(&x.Name)
	c.u32(&x.Resets)
	c.groupSettings(&x.Settings)
	c.groupTotals(&x.Totals)
	c.i64(&x.Created)
	c.u64(&x.Start)
	c.u64(&x.Next)
	c.u64(&x.End)
	c.u64(&x.Ready)
	c.u64(&x.InFlight)
	c.u64(&x.Delayed)
	c.u64(&x.Dead)
	c.u64(&x.Ranges)
	c.i64(&x.OldestAppend)
	enum(c, &x.Held, HeldKeys)
	c.bool(&x.Exact)
	for i := range list(c, &x.Consumers, minConsumerInfo, unbounded) {
		c.text(&x.Consumers[i].Name, MaxName)
		c.u32(&x.Consumers[i].InFlight)
		c.u32(&x.Consumers[i].Credit)
	}
	if x.Settings.Throttle != nil {
		c.bool(&x.Throttled)
	}
	return c
}
