// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// ScheduleOp is the operation of a [ScheduleCommand].
type ScheduleOp uint8

// The operations on a schedule.
const (
	ScheduleCreate ScheduleOp = 1 // create it; a conflict if it exists with other settings
	ScheduleUpdate ScheduleOp = 2 // replace the settings of an existing one
	ScheduleSet    ScheduleOp = 3 // create it, or replace its settings
	SchedulePause  ScheduleOp = 4
	ScheduleResume ScheduleOp = 5
	ScheduleRun    ScheduleOp = 6 // push its message now, in addition to its ticks
	ScheduleDelete ScheduleOp = 7
)

// HasSettings reports whether a command with this operation has settings.
func (op ScheduleOp) HasSettings() bool { return op >= ScheduleCreate && op <= ScheduleSet }

// ScheduleCommand changes a schedule, in the shard of the key that equals its name. The response is
// [ScheduleDone], sent once the change is durable.
type ScheduleCommand struct {
	// ID is random. A ScheduleRun that is resent with the same ID within the log's dedup window pushes once.
	ID       [16]byte
	Log      batch.LogID
	Shard    uint32
	Op       ScheduleOp
	Name     string
	Settings batch.ScheduleSettings // only if Op has settings
	// Keep lists the fields of Settings that a ScheduleUpdate ignores, so that it undoes no concurrent update
	// of them. Flag FlagKeep.
	Keep batch.ScheduleFields
}

// Type returns TypeScheduleCommand.
func (*ScheduleCommand) Type() Type { return TypeScheduleCommand }

// Flags returns FlagKeep if Keep is not empty.
func (f *ScheduleCommand) Flags() uint8 {
	if f.Keep != 0 {
		return FlagKeep
	}
	return 0
}

// Size returns the size of the body.
func (f *ScheduleCommand) Size() int {
	n := 16 + 16 + 4 + 1 + stringSize(f.Name) + f.Settings.Size()
	if f.Keep != 0 {
		n++
	}
	return n
}

// Append appends the body.
func (f *ScheduleCommand) Append(dst []byte) []byte {
	dst = append(append(dst, f.ID[:]...), f.Log[:]...)
	dst = append(binary.LittleEndian.AppendUint32(dst, f.Shard), byte(f.Op))
	dst = f.Settings.AppendTo(appendString(dst, f.Name))
	if f.Keep != 0 {
		dst = append(dst, byte(f.Keep))
	}
	return dst
}

// Parse reads a body without flags.
func (f *ScheduleCommand) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body. It does not check that the settings suit the operation.
func (f *ScheduleCommand) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeScheduleCommand}
	c.flags(flags)
	copy(f.ID[:], c.take(len(f.ID)))
	f.Log = c.logID()
	f.Shard = c.u32()
	f.Op = ScheduleOp(c.enum(uint8(ScheduleDelete)))
	if f.Op == 0 {
		c.fail(ErrValue)
	}
	f.Name = c.name()
	f.Settings = c.scheduleSettings()
	f.Keep = 0
	if flags&FlagKeep != 0 {
		f.Keep = batch.ScheduleFields(c.within(uint64(c.u8()), 1, uint64(batch.AllScheduleFields)))
	}
	return c.done()
}

func (c *cursor) scheduleSettings() batch.ScheduleSettings {
	if c.err != nil {
		return batch.ScheduleSettings{}
	}
	s, n, err := batch.ReadScheduleSettings(c.body[c.pos:])
	c.read(n, err)
	return s
}

// ScheduleInfo describes a schedule. Times are Unix microseconds.
type ScheduleInfo struct {
	Name   string
	Paused bool
	Next   int64  // the next tick; 0 if there is none
	Last   int64  // the latest tick that was pushed; 0 for none
	Ticks  uint64 // how many were pushed
	// Problem is the reason why a tick that is due cannot be pushed, or empty.
	Problem string
	// Withheld reports that Settings lacks the value and the headers, which the client may not read.
	Withheld bool
	Settings batch.ScheduleSettings
}

const (
	scheduleInfoFixed = 1 + 3*8 + 1
	minScheduleInfo   = 2 + scheduleInfoFixed + 1 + 7
)

func (x *ScheduleInfo) size() int {
	return stringSize(x.Name) + scheduleInfoFixed + stringSize(x.Problem) + x.Settings.Size()
}

func (x *ScheduleInfo) appendTo(dst []byte) []byte {
	dst = appendBool(appendString(dst, x.Name), x.Paused)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(x.Next))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(x.Last))
	dst = binary.LittleEndian.AppendUint64(dst, x.Ticks)
	return x.Settings.AppendTo(appendBool(appendString(dst, x.Problem), x.Withheld))
}

func (c *cursor) scheduleInfo() ScheduleInfo {
	return ScheduleInfo{
		Name: c.name(), Paused: c.bool(), Next: int64(c.u64()), Last: int64(c.u64()), Ticks: c.u64(), Problem: c.string(),
		Withheld: c.bool(), Settings: c.scheduleSettings(),
	}
}

// ScheduleDone is the response to [ScheduleCommand].
type ScheduleDone struct {
	// Created reports that the schedule did not exist before, and Changed that anything was stored.
	Created, Changed bool
	// Offset is that of the message of a ScheduleRun.
	Offset uint64
	// Schedule is the state after the command, or before a deletion or a run.
	Schedule ScheduleInfo
}

// Type returns TypeScheduleDone.
func (*ScheduleDone) Type() Type { return TypeScheduleDone }

// Size returns the size of the body.
func (f *ScheduleDone) Size() int { return 1 + 1 + 8 + f.Schedule.size() }

// Append appends the body.
func (f *ScheduleDone) Append(dst []byte) []byte {
	dst = appendBool(appendBool(dst, f.Created), f.Changed)
	return f.Schedule.appendTo(binary.LittleEndian.AppendUint64(dst, f.Offset))
}

// Parse reads the body.
func (f *ScheduleDone) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeScheduleDone}
	*f = ScheduleDone{Created: c.bool(), Changed: c.bool(), Offset: c.u64(), Schedule: c.scheduleInfo()}
	return c.done()
}

// ScheduleQuery lists the schedules of one shard by name. The response is [Schedules].
type ScheduleQuery struct {
	Log   batch.LogID
	Shard uint32
	Name  string // only this schedule, which must exist; empty for all
	After string // only names above this one
	Limit uint32 // the most to return; the broker may return fewer
}

// Type returns TypeScheduleQuery.
func (*ScheduleQuery) Type() Type { return TypeScheduleQuery }

// Size returns the size of the body.
func (f *ScheduleQuery) Size() int { return 16 + 4 + stringSize(f.Name) + stringSize(f.After) + 4 }

// Append appends the body.
func (f *ScheduleQuery) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	return binary.LittleEndian.AppendUint32(appendString(appendString(dst, f.Name), f.After), f.Limit)
}

// Parse reads the body.
func (f *ScheduleQuery) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeScheduleQuery}
	*f = ScheduleQuery{Log: c.logID(), Shard: c.u32(), Name: c.nameOrNone(), After: c.nameOrNone(), Limit: c.u32()}
	return c.done()
}

// Schedules is the response to [ScheduleQuery].
type Schedules struct {
	// More reports that schedules follow the last one in the list, which is then not empty.
	More      bool
	Schedules []ScheduleInfo
}

// Type returns TypeSchedules.
func (*Schedules) Type() Type { return TypeSchedules }

// Size returns the size of the body.
func (f *Schedules) Size() int {
	n := 1 + 4
	for i := range f.Schedules {
		n += f.Schedules[i].size()
	}
	return n
}

// Append appends the body.
func (f *Schedules) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(appendBool(dst, f.More), uint32(len(f.Schedules)))
	for i := range f.Schedules {
		dst = f.Schedules[i].appendTo(dst)
	}
	return dst
}

// Parse reads the body.
func (f *Schedules) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeSchedules}
	f.More = c.bool()
	f.Schedules = f.Schedules[:0]
	for n := c.count(minScheduleInfo); n > 0 && c.err == nil; n-- {
		f.Schedules = append(f.Schedules, c.scheduleInfo())
	}
	return c.done()
}
