// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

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

// Type returns TypeGroupCommand.
func (*GroupCommand) Type() Type { return TypeGroupCommand }

// Flags returns FlagSettings if HasSettings is set, and FlagKeep if Keep is not empty.
func (f *GroupCommand) Flags() (flags uint8) {
	if f.HasSettings {
		flags |= FlagSettings
	}
	if f.Keep != 0 {
		flags |= FlagKeep
	}
	return flags
}

// Size returns the size of the body.
func (f *GroupCommand) Size() int {
	n := 16 + 16 + 4 + 1 + stringSize(f.Group) + 8 + 1 + 8 + 8 + 4 + 8*len(f.Offsets) + 4 + 8
	if f.HasSettings {
		n += f.Settings.Size()
	}
	if f.Keep != 0 {
		n++
	}
	return n
}

// Append appends the body.
func (f *GroupCommand) Append(dst []byte) []byte {
	dst = append(append(dst, f.ID[:]...), f.Log[:]...)
	dst = append(binary.LittleEndian.AppendUint32(dst, f.Shard), byte(f.Op))
	dst = binary.LittleEndian.AppendUint64(appendString(dst, f.Group), f.GroupID)
	dst = binary.LittleEndian.AppendUint64(append(dst, byte(f.Position.Kind)), f.Position.Offset)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(f.Position.Time))
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Offsets)))
	for _, o := range f.Offsets {
		dst = binary.LittleEndian.AppendUint64(dst, o)
	}
	dst = binary.LittleEndian.AppendUint32(dst, f.Rate)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(f.AtUs))
	if f.HasSettings {
		dst = f.Settings.AppendTo(dst)
	}
	if f.Keep != 0 {
		dst = append(dst, byte(f.Keep))
	}
	return dst
}

// Parse reads a body without flags.
func (f *GroupCommand) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body. It does not check that the fields suit the command.
func (f *GroupCommand) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeGroupCommand}
	c.flags(flags)
	copy(f.ID[:], c.take(len(f.ID)))
	f.Log = c.logID()
	f.Shard = c.u32()
	f.Op = GroupOp(c.enum(uint8(GroupReschedule)))
	f.Group = c.nameOrNone()
	if f.Op == 0 || f.Group == "" && !f.Op.ofAllGroups() {
		c.fail(ErrValue)
	}
	f.GroupID = c.u64()
	f.Position = c.position()
	f.Offsets = f.Offsets[:0]
	n := c.count(8)
	if n > MaxCommandOffsets {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		f.Offsets = append(f.Offsets, c.u64())
	}
	f.Rate = c.u32()
	f.AtUs = int64(c.u64())
	if f.HasSettings, f.Settings = flags&FlagSettings != 0, (batch.GroupSettings{}); f.HasSettings {
		f.Settings = c.groupSettings()
	}
	f.Keep = 0
	if flags&FlagKeep != 0 {
		f.Keep = batch.GroupFields(c.within(uint64(c.u8()), 1, 255))
	}
	return c.done()
}

func (c *cursor) position() Position {
	p := Position{Kind: PositionKind(c.enum(uint8(PositionTime))), Offset: c.u64(), Time: int64(c.u64())}
	if p.Kind != PositionOffset && p.Offset != 0 || p.Kind != PositionTime && p.Time != 0 {
		c.fail(ErrValue)
	}
	return p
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
}

// Type returns TypeGroupDone.
func (*GroupDone) Type() Type { return TypeGroupDone }

// Size returns the size of the body.
func (*GroupDone) Size() int { return 8 + 8 + 1 + 1 }

// Append appends the body.
func (f *GroupDone) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, f.GroupID)
	dst = binary.LittleEndian.AppendUint64(dst, f.Count)
	return appendBool(appendBool(dst, f.Again), f.Created)
}

// Parse reads the body.
func (f *GroupDone) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeGroupDone}
	f.GroupID = c.u64()
	f.Count = c.u64()
	f.Again = c.bool()
	f.Created = c.bool()
	return c.done()
}
