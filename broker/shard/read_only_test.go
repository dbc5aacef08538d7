// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"bytes"
	"testing"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func (l *log) makeReadOnly() { l.step(shard.ReadOnly{Refusal: code.New(code.ReadOnly, "elsewhere")}) }

func TestReadOnlyShardCommitsWhatItAcceptedAndAcknowledgesItsRetry(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publish(7, 1, 0, 1)
	l.write()
	l.makeReadOnly()
	if l.core.Drained() {
		t.Error("the core has drained while a batch is pending")
	}
	l.flush()
	if a := l.lastResponse(); a.Err != nil || !l.core.Drained() {
		t.Fatalf("the pending publish got %+v; drained: %v", a, l.core.Drained())
	}
	l.reopen()
	l.makeReadOnly()
	l.publish(7, 1, 0, 1)
	l.flush()
	if a := l.lastResponse(); a.Err != nil || !a.Ack.Duplicate {
		t.Errorf("the retry of a stored batch got %+v", a)
	}
}

func TestReadOnlyShardRefusesEveryChange(t *testing.T) {
	const to = "change"
	l := newScheduled(t, shard.Config{})
	l.publish(0, 0, 0, 3)
	l.changeSlot(7, 1, batch.SlotOpen)
	l.step(&shard.OpenCursor{Name: "c", Create: true, To: "cursor"})
	l.flush()
	cursor := l.lastResponse().Cursor
	l.setLast(9)
	l.makeReadOnly()
	for name, ev := range map[string]shard.Event{
		"publish":          &shard.Publish{Batch: records(t, 1, 1, 1), To: to},
		"numbered attempt": &shard.Publish{Batch: records(t, 2, 1, 1), Attempt: 2, To: to},
		"stage":            &shard.Publish{Batch: records(t, 7, 1, 1), Connection: 1, To: to},
		"end transaction":  &shard.ChangeSlot{Producer: 7, Name: "id", Number: 1, State: batch.SlotCommitted, To: to},
		"open cursor":      &shard.OpenCursor{Name: "c", To: to},
		"commit cursor":    &shard.CommitCursors{List: []shard.CursorCommit{{Name: "c", Epoch: cursor.Epoch, Offset: 2, To: to}}},
		"delete cursor":    &shard.DeleteCursor{Name: "c", To: to},
		"set will":         &shard.SetLast{ID: 8, Grace: grace, Batch: records(t, 8, 1, 1), To: to},
		"clear will":       &shard.ClearLast{ID: 9, To: to},
		"pause schedule":   &shard.ChangeSchedule{Op: shard.SchedulePause, Name: "s", Request: [16]byte{1}, To: to},
		"run schedule":     &shard.ChangeSchedule{Op: shard.ScheduleRun, Name: "s", Request: [16]byte{2}, To: to},
		"trim":             &shard.Trim{Offset: 1, To: to},
	} {
		before := len(l.batches)
		l.responses = nil
		l.step(ev)
		l.flush()
		if a := l.lastResponse(); a.Err == nil || a.Err.Code != code.ReadOnly || len(l.batches) != before {
			t.Errorf("%s: got %v, and %d new batches", name, a.Err, len(l.batches)-before)
		}
	}
}

func TestReadOnlyShardPostponesTicks(t *testing.T) {
	l := newScheduled(t, shard.Config{})
	l.reach(1)
	l.makeReadOnly()
	l.reach(3)
	l.wantTicks(1)
	l.step(shard.ReadOnly{})
	l.reach(3.5)
	l.wantTicks(1, 3)
}

func TestReadOnlyShardPostponesLastWills(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.setLast(7)
	l.setLast(8)
	l.makeReadOnly()
	l.step(shard.ConnectionLost{ID: 7})
	l.step(&shard.ClearLast{ID: 8}) // a clean close
	l.now += minute
	l.passTime()
	if n := l.published(7); n != 0 {
		t.Fatalf("a read-only shard has published %d wills", n)
	}
	l.step(shard.ReadOnly{})
	l.now += minute
	l.passTime()
	if l.published(7) != 1 || l.published(8) != 0 || l.core.View().Lasts != 0 {
		t.Errorf("published %d and %d times, with %d wills left", l.published(7), l.published(8), l.core.View().Lasts)
	}
}

func TestReadOnlyShardDrainsOnlyAfterReleasingCommittedTransactions(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.changeSlot(7, 1, batch.SlotOpen)
	l.stage(7, 1)
	l.changeSlot(7, 1, batch.SlotCommitted)
	read := l.eff.Staged.Batches
	l.makeReadOnly()
	l.flush()
	if l.core.Drained() {
		t.Error("the core has drained before the release")
	}
	read[0].Batch = bytes.Clone(l.batches[read[0].Sequence].Staged())
	l.step(&shard.Release{Batches: read})
	l.flush()
	if len(l.seen) != 1 || !l.core.Drained() {
		t.Errorf("readers saw %v; drained: %v", l.seen, l.core.Drained())
	}
}
