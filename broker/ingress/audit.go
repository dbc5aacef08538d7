// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/internal/audit"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file describes the destructive requests to the audit log. A handler records its request once that is
// authorized and this broker leads the shard, and before the shard can act on it.

// record begins a command's entry. elements is the path of its resource below the log.
func (l *lane) record(log batch.LogID, c audit.Command, elements ...string) audit.Finish {
	cfg := &l.conn.srv.cfg
	info := logOf(cfg.Table.Load(), log)
	if info == nil { // the log has just been deleted
		info = &control.Log{Name: log.String()}
	}
	if c.Action == audit.Trim && info.Keep == control.KeepUnsettled {
		c.Action = audit.Purge
	}
	c.Caller = audit.CallerOf(l.conn.claims.Load(), l.conn.c.RemoteAddr().String())
	c.Resource = audit.InLog(info, elements...)
	return cfg.Audit.Begin(c)
}

func onShard(action string, number uint32, detail string) audit.Command {
	return audit.Command{Action: action, HasShard: true, Shard: number, Detail: detail}
}

func (l *lane) recordTrim(f *wire.Trim) audit.Finish {
	before := strconv.FormatUint(f.At, 10)
	if f.Kind == wire.StartTime {
		before = timeText(int64(f.At))
	}
	return l.record(f.Log, onShard(audit.Trim, f.Shard, "before="+before))
}

func (l *lane) recordAcceptLoss(f *wire.AcceptLoss) audit.Finish {
	return l.record(f.Log, onShard(audit.AcceptLoss, f.Shard, fmt.Sprint("objects=", len(f.Objects))))
}

func (l *lane) recordCursorDelete(f *wire.CursorDelete) audit.Finish {
	return l.record(f.Log, audit.Command{Action: audit.DeleteCursor, HasShard: f.HasShard, Shard: f.Shard}, "cursors", f.Name)
}

func (l *lane) recordScheduleCommand(f *wire.ScheduleCommand) audit.Finish {
	if f.Op != wire.ScheduleDelete {
		return func(error) {}
	}
	return l.record(f.Log, audit.Command{Action: audit.DeleteSchedule}, "schedules", f.Name)
}

func (l *lane) recordGroupCommand(f *wire.GroupCommand) audit.Finish {
	var action, detail string
	switch f.Op {
	case wire.GroupDelete:
		action = audit.DeleteGroup
	case wire.GroupSeek:
		action, detail = audit.SeekGroup, "to="+positionText(f.Position)
	case wire.GroupReset:
		action = audit.ResetGroup
	case wire.GroupDiscard:
		action, detail = audit.DiscardDeadLetters, "offsets="+offsetsText(f.Offsets)
	case wire.GroupCancel:
		action, detail = audit.CancelMessage, "offsets="+offsetsText(f.Offsets)
	case wire.GroupReschedule:
		action, detail = audit.RescheduleMessage, "offsets="+offsetsText(f.Offsets)
	case wire.GroupUpdate:
		action, detail = audit.UpdateGroup, settingsText(&f.Settings, f.Keep)
	case wire.GroupPause:
		action = audit.PauseGroup
	case wire.GroupResume:
		action = audit.ResumeGroup
	case wire.GroupCreate, wire.GroupRedrive:
		return func(error) {}
	}
	if f.Group == "" { // a cancel or reschedule in every group
		return l.record(f.Log, onShard(action, f.Shard, detail))
	}
	return l.record(f.Log, onShard(action, f.Shard, detail), "groups", f.Group)
}

// groupResult returns the argument for the [audit.Finish] of a group command.
func groupResult(op wire.GroupOp, a *shard.Answer) error {
	switch {
	case a.Err != nil:
		return a.Err
	case a.Done.Unchanged, op == wire.GroupDiscard && a.Done.Count == 0:
		return audit.ErrUnchanged
	}
	return nil
}

func timeText(unixMicro int64) string {
	return time.UnixMicro(unixMicro).UTC().Format(time.RFC3339Nano)
}

func positionText(p wire.Position) string {
	switch p.Kind {
	case wire.PositionLatest:
		return "latest"
	case wire.PositionOffset:
		return strconv.FormatUint(p.Offset, 10)
	case wire.PositionTime:
		return timeText(p.Time)
	default:
		return "earliest"
	}
}

// offsetsText separates offsets by "+", because commas separate the shards of an entry.
func offsetsText(offsets []uint64) string {
	if len(offsets) == 0 {
		return "all"
	}
	texts := make([]string, min(len(offsets), audit.MaxDetail))
	for i := range texts {
		texts[i] = strconv.FormatUint(offsets[i], 10)
	}
	return strings.Join(texts, "+")
}
