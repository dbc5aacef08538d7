// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"crypto/sha256"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// The outcome of a command is the code of its refusal, or else a set of these bits.
const (
	outcomeCreated = 1 << 16
	outcomeChanged = 1 << 17
)

// commandRequest identifies a command. The hash keeps a client from choosing the identity of a write.
func commandRequest(id [16]byte) [12]byte {
	sum := sha256.Sum256(id[:])
	return [12]byte(sum[:])
}

// ofCommand returns the verdict on a command, or nil.
func (t *verdicts) ofCommand(id [16]byte) *verdict { return t.latest[commandRequest(id)] }

// err returns the error with which the command was refused, or nil if it succeeded.
func (v *verdict) err() *code.Error {
	c := code.Code(uint16(v.Outcome))
	if c == 0 || v.refusal != nil {
		return v.refusal
	}
	return code.New(c, "the command was refused when it first arrived")
}

// refuseCommand makes a refusal permanent if a change of the shard's state could lift it. It returns the
// error for the caller, which must wait for the pending batches. Clients repeat a command after a transient
// error, so those are not recorded.
func (t *verdicts) refuseCommand(now int64, id [16]byte, err *code.Error, eff *Effects) *code.Error {
	dependsOnState := err.Code == code.NotFound || err.Code == code.Conflict
	if !dependsOnState || id == [16]byte{} || t.log.refusal() != nil {
		return err
	}
	if full := t.admit(now); full != nil {
		return full
	}
	t.record(now, commandRequest(id), uint32(err.Code), eff)
	t.ofCommand(id).refusal = err
	t.log.durable.strict = t.log.length
	return err
}

// repeated handles a change that has a verdict, and reports whether it has one. The response describes
// the schedule as it is now.
func (t *schedules) repeated(now int64, ev *ChangeSchedule, eff *Effects) bool {
	v := t.verdicts.ofCommand(ev.Request)
	if v == nil {
		return false
	}
	ev.Done = ScheduleDone{
		Created: v.Outcome&outcomeCreated != 0, Changed: v.Outcome&outcomeChanged != 0,
		Schedule: ScheduleInfo{Name: ev.Name, Settings: ev.Settings},
	}
	if is, ok := t.get(ev.Name); ok {
		ev.Done.Schedule = t.describe(now, &is.value)
	}
	t.replies.respondAfterPending(Answer{To: ev.To, Err: v.err()}, eff)
	return true
}

// logChange appends a schedule's new state, if it has changed, in one batch with the command's verdict.
// Even a command that changes nothing needs a verdict, because a late copy could undo a later command.
func (t *schedules) logChange(now int64, ev *ChangeSchedule, is *batch.Schedule, eff *Effects) *code.Error {
	identified := ev.Request != [16]byte{}
	if !ev.Done.Changed && (!identified || t.log.full) { // an application must be able to start on a full disk
		return nil
	}
	if err := t.verdicts.admit(now); err != nil {
		return err
	}
	sequence, _ := t.log.beginControl(now, entrySize+scheduleSize(is.Name, &is.Settings), eff)
	var entries []batch.Entry
	var outcome uint32
	if ev.Done.Created {
		outcome |= outcomeCreated
	}
	if ev.Done.Changed {
		outcome |= outcomeChanged
		t.set(sequence, *is)
		entries = append(entries, *is)
	}
	if identified {
		entries = append(entries, t.verdicts.entry(now, commandRequest(ev.Request), outcome))
	}
	t.log.control(now, eff, entries...)
	t.log.durable.strict = t.log.length // a failover must not undo it, whatever the log's acks are
	return nil
}
