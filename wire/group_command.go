// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"math"

	"margay.dev/wire/batch"
)

// MaxCommandOffsets bounds the messages that one command names.
const MaxCommandOffsets = 10_000

// GroupOp is the operation of a group command.
type GroupOp uint8

// The commands.
const (
	GroupCreate     GroupOp = 1
	GroupUpdate     GroupOp = 2  // change the settings
	GroupDelete     GroupOp = 3  // delete the group and all its state
	GroupPause      GroupOp = 4  // stop deliveries
	GroupResume     GroupOp = 5  // resume deliveries
	GroupSeek       GroupOp = 6  // continue from a position
	GroupReset      GroupOp = 7  // restart, forgetting dead letters and attempts
	GroupRedrive    GroupOp = 8  // redeliver dead letters
	GroupDiscard    GroupOp = 9  // settle dead letters
	GroupCancel     GroupOp = 10 // settle messages that are not in flight
	GroupReschedule GroupOp = 11 // change when messages that are not in flight are due
)

// ofAllGroups reports whether the command may be about all groups of the log.
func (op GroupOp) ofAllGroups() bool { return op == GroupCancel || op == GroupReschedule }

// PositionKind selects how a [Position] is interpreted.
type PositionKind uint8

// The kinds of position.
const (
	PositionNone     PositionKind = 0
	PositionEarliest PositionKind = 1
	PositionLatest   PositionKind = 2
	PositionOffset   PositionKind = 3
	PositionTime     PositionKind = 4
)

// Position is where a group starts or resumes.
type Position struct {
	Kind   PositionKind
	Offset uint64 // offset of PositionOffset; otherwise 0
	Time   int64  // time of PositionTime, Unix microseconds; otherwise 0
}

func (p *Position) fields(c *codec) {
	enum(c, &p.Kind, PositionTime)
	c.u64(&p.Offset)
	c.i64(&p.Time)
	c.check(p.Kind == PositionOffset || p.Offset == 0)
	c.check(p.Kind == PositionTime || p.Time == 0)
}

// GroupCommand changes a group or its messages in one shard. A command resent with the same ID is
// applied once. The response is [GroupDone], sent once the change is durable.
type GroupCommand struct {
	ID    [16]byte // random
	Log   batch.LogID
	Shard uint32
	Op    GroupOp
	// Group is a group name. For GroupCancel and GroupReschedule, empty means all groups of the
	// log.
	Group string
	// GroupID is the id that the group must have, or 0 for any. For GroupCreate it is the new
	// group's id, or 0 to let the shard choose.
	GroupID  uint64
	Position Position
	// Offsets selects at most MaxCommandOffsets messages. Empty means all, if the command allows
	// it.
	Offsets []uint64
	// Rate limits a redrive, in messages per second; 0 for no limit.
	Rate uint32
	// AtUs is when messages are due, in Unix microseconds; of GroupReschedule.
	AtUs int64
	// Settings of the group, when HasSettings. Flag FlagSettings.
	HasSettings bool
	Settings    batch.GroupSettings
	// Keep lists the fields of Settings that a GroupUpdate ignores, so that it undoes no concurrent update of
	// them. Flag FlagKeep.
	Keep batch.GroupFields
}

// Parsing does not check that the fields suit the command.
func (f *GroupCommand) fields(c *codec) *codec {
	if c.parsing() {
		*f = GroupCommand{Offsets: f.Offsets}
	}
	c.bytes16(&f.ID)
	c.logID(&f.Log)
	c.u32(&f.Shard)
	enum(c, &f.Op, GroupReschedule)
	c.nameOrNone(&f.Group)
	c.check(f.Op != 0)
	c.check(f.Group != "" || f.Op.ofAllGroups())
	c.u64(&f.GroupID)
	f.Position.fields(c)
	for i := range list(c, &f.Offsets, 8, MaxCommandOffsets) {
		c.u64(&f.Offsets[i])
	}
	c.u32(&f.Rate)
	c.i64(&f.AtUs)
	if c.flagField(FlagSettings, &f.HasSettings) {
		c.groupSettings(&f.Settings)
	}
	if c.flag(FlagKeep, f.Keep != 0) {
		enum(c, &f.Keep, math.MaxUint8)
		c.check(f.Keep != 0)
	}
	return c
}

// ActsOnBacklog reports whether the command changes whichever messages a shard has when it arrives. Its retry must
// spare the shards that were added since the first attempt, because they do not know its id.
func (f *GroupCommand) ActsOnBacklog() bool {
	if len(f.Offsets) > 0 || f.Position.Kind == PositionOffset { // an offset belongs to one shard
		return false
	}
	return f.Op == GroupSeek || f.Op == GroupReset || f.Op == GroupRedrive || f.Op == GroupDiscard
}

// GroupDone is the response to [GroupCommand].
type GroupDone struct {
	// GroupID is the id that the group has; 0 when the command was about all groups.
	GroupID uint64
	// Count is the number of messages that the command affected.
	Count uint64
	// Again reports that the command had already been applied.
	Again bool
	// Created reports that the group did not exist before.
	Created bool
	// Shards is the number of shards to which a command for all shards applies. A sender that knew fewer must repeat
	// it in the others, with GroupID. If [GroupCommand.ActsOnBacklog], it must not send the command to more. Only
	// shard 0 reports it. Flag FlagShardCount, unless it is zero.
	Shards uint32
}

func (f *GroupDone) fields(c *codec) *codec {
	if c.parsing() {
		*f = GroupDone{}
	}
	c.u64(&f.GroupID)
	c.u64(&f.Count)
	c.bool(&f.Again)
	c.bool(&f.Created)
	if c.flag(FlagShardCount, f.Shards != 0) {
		c.u32Within(&f.Shards, 1, math.MaxUint32)
	}
	return c
}
