// SPDX-License-Identifier: Apache-2.0

package wire

import "margay.dev/wire/batch"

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

// Parsing does not check that the settings suit the operation.
func (f *ScheduleCommand) fields(c *codec) *codec {
	if c.parsing() {
		*f = ScheduleCommand{}
	}
	c.bytes16(&f.ID)
	c.logID(&f.Log)
	c.u32(&f.Shard)
	enum(c, &f.Op, ScheduleDelete)
	c.check(f.Op != 0)
	c.name(&f.Name)
	c.scheduleSettings(&f.Settings)
	if c.flag(FlagKeep, f.Keep != 0) {
		enum(c, &f.Keep, batch.AllScheduleFields)
		c.check(f.Keep != 0)
	}
	return c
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

const minScheduleInfo = 2 + 1 + 3*8 + 1 + 1 + 7

func (x *ScheduleInfo) fields(c *codec) {
	c.name(&x.Name)
	c.bool(&x.Paused)
	c.i64(&x.Next)
	c.i64(&x.Last)
	c.u64(&x.Ticks)
	c.string(&x.Problem)
	c.bool(&x.Withheld)
	c.scheduleSettings(&x.Settings)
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

func (f *ScheduleDone) fields(c *codec) *codec {
	c.bool(&f.Created)
	c.bool(&f.Changed)
	c.u64(&f.Offset)
	f.Schedule.fields(c)
	return c
}

// ScheduleQuery lists the schedules of one shard by name. The response is [Schedules].
type ScheduleQuery struct {
	Log   batch.LogID
	Shard uint32
	Name  string // only this schedule, which must exist; empty for all
	After string // only names above this one
	Limit uint32 // the most to return; the broker may return fewer
}

func (f *ScheduleQuery) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.nameOrNone(&f.Name)
	c.nameOrNone(&f.After)
	c.u32(&f.Limit)
	return c
}

// Schedules is the response to [ScheduleQuery].
type Schedules struct {
	// More reports that schedules follow the last one in the list, which is then not empty.
	More      bool
	Schedules []ScheduleInfo
}

func (f *Schedules) fields(c *codec) *codec {
	c.bool(&f.More)
	for i := range list(c, &f.Schedules, minScheduleInfo, unbounded) {
		f.Schedules[i].fields(c)
	}
	return c
}
