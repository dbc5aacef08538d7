// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// These tests cover what the search in kafka/internal/explore does not reach: limits, lost batches,
// compaction and weak settings.

func (l *log) changeSlot(producer, number uint64, state batch.SlotState) {
	l.step(&shard.ChangeSlot{Producer: producer, Name: "id", Number: number, State: state, To: "slot"})
}

func (l *log) stage(producer, sequence uint64) shard.Answer {
	l.t.Helper()
	l.step(&shard.Publish{Batch: records(l.t, producer, sequence, 1), Previous: sequence - 1, Connection: 1, To: "stage"})
	l.flush()
	return l.lastResponse()
}

// commitSlot commits a transaction and serves its reads. The batches at the given sequences are lost.
func (l *log) commitSlot(producer, number uint64, lost ...uint64) {
	l.t.Helper()
	l.changeSlot(producer, number, batch.SlotCommitted)
	for read := l.eff.Staged; read != nil; read = l.eff.Staged {
		l.flush()
		for i, staged := range read.Batches {
			if !slices.Contains(lost, staged.Sequence) {
				read.Batches[i].Batch = bytes.Clone(l.batches[staged.Sequence].Staged())
			}
		}
		l.step(&shard.Release{Batches: read.Batches})
	}
	l.flush()
	if a := l.lastResponse(); a.To != "slot" || a.Err != nil {
		l.t.Fatalf("the commit got %+v", a)
	}
}

func (l *log) rollSegment() {
	l.core.Roll(l.now, 0, &l.eff)
	l.flush()
}

// tickAll applies retention to all segments that have not been deleted.
func (l *log) tickAll() {
	var segments []shard.Segment
	for _, b := range l.batches {
		if b.IsCheckpointStart() {
			if b.Sequence() <= l.core.View().Start.Sequence {
				segments = nil
			}
			segments = append(segments, shard.Segment{BaseSequence: b.Sequence(), BaseOffset: b.BaseOffset()})
		}
		segments[len(segments)-1].Bytes += int64(b.Size())
	}
	l.step(shard.Tick{Segments: segments})
	l.flush()
}

func TestTrimLeavesStagedBatchesAndFreesThemLater(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.changeSlot(7, 1, batch.SlotOpen)
	l.stage(7, 1)
	staged := uint64(len(l.batches) - 1)
	l.publish(0, 0, 0, 3)
	l.flush()
	l.rollSegment()
	second := uint64(len(l.batches) - 1)
	l.publish(0, 0, 0, 3)
	l.flush()
	l.step(&shard.Trim{Offset: 4, Sequence: uint64(len(l.batches) - 1), To: "trim"})
	l.flush()
	l.tickAll()
	if start := l.core.View().Start; start != (shard.LogStart{Sequence: staged, Offset: 4}) {
		t.Fatalf("the log starts at %+v, and the staged batch is at %d", start, staged)
	}
	if slots := l.core.Slots(); !slots[0].HoldsRetention {
		t.Errorf("the slot is described as %+v", slots[0])
	}
	l.commitSlot(7, 1)
	l.tickAll()
	if start := l.core.View().Start; start != (shard.LogStart{Sequence: second, Offset: 4}) {
		t.Errorf("the log starts at %+v, and its second segment at %d", start, second)
	}
}

func TestCompactionAndFullDiskWaitForStagedBatches(t *testing.T) {
	for name, c := range map[string]struct {
		cfg    shard.Config
		starts func(*log) bool
	}{
		"cache": {shard.Config{KeepNewest: true, SegmentBytes: 1}, func(l *log) bool {
			l.step(shard.Time{}) // builds the index
			l.tickAll()
			return l.head != nil
		}},
		"drop-oldest": {shard.Config{DropOldest: true}, func(l *log) bool {
			last := uint64(slices.IndexFunc(l.batches[1:], batch.Batch.IsCheckpointStart) + 1)
			l.step(shard.Reclaim{Segments: []shard.Segment{{Bytes: 1}, {BaseSequence: last}}, Bytes: 1})
			l.flush()
			return len(l.moves) > 0
		}},
	} {
		l := newLog(t, c.cfg)
		l.step(shard.Time{})
		l.changeSlot(7, 1, batch.SlotOpen)
		l.stage(7, 1)
		l.rollSegment()
		if c.starts(l) {
			t.Errorf("%s: a segment with a staged batch is being deleted", name)
		}
		l.changeSlot(7, 1, batch.SlotAborted)
		l.flush()
		if !c.starts(l) {
			t.Errorf("%s: a segment with an aborted batch stays", name)
		}
	}
}

func TestLimitsApplyAtStagingAndNotAtTheRelease(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.changeSlot(7, 1, batch.SlotOpen)
	l.stage(7, 1)
	l.step(shard.Space{Full: true})
	wantCode(t, l.stage(7, 2).Err, code.StorageFull)
	if retry := l.stage(7, 1); retry.Err != nil || !retry.Ack.Duplicate {
		t.Errorf("a retry on a full disk got %+v", retry)
	}
	l.commitSlot(7, 1)
	if len(l.seen) != 1 {
		t.Errorf("readers see the batches %v", l.seen)
	}
}

func TestStagedKeysCountTowardsMaxKeys(t *testing.T) {
	l := newLog(t, shard.Config{KeepNewest: true, MaxKeys: 2})
	l.step(shard.Time{}) // builds the index
	stage := func(sequence uint64, key string) error {
		b := batch.NewBuilder(batch.Limits{})
		_ = b.Add(batch.Record{Key: []byte(key), Value: []byte("v")})
		built, _ := b.Build(7, sequence, batch.None)
		l.step(&shard.Publish{Batch: built, Previous: sequence - 1, Connection: 1, To: "stage"})
		l.flush()
		if err := l.lastResponse().Err; err != nil {
			return err
		}
		return nil
	}
	l.publish(0, 0, 0, 1) // the key "k"
	l.changeSlot(7, 1, batch.SlotOpen)
	if err := errors.Join(stage(1, "a"), stage(2, "k")); err != nil {
		t.Fatal(err)
	}
	wantCode(t, stage(3, "b"), code.TooMany)
	l.changeSlot(7, 1, batch.SlotAborted)
	l.changeSlot(7, 2, batch.SlotOpen)
	if err := stage(3, "b"); err != nil {
		t.Errorf("after the abort: %v", err)
	}
}

func TestOnlyReleasedBatchesHaveASlotsProducerID(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.changeSlot(7, 1, batch.SlotOpen)
	l.publish(7, 1, 0, 1)
	l.flush()
	wantCode(t, l.lastResponse().Err, code.Conflict)
}

func TestReleaseSkipsBatchesThatARepairHasDeleted(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.changeSlot(7, 1, batch.SlotOpen)
	for sequence := range uint64(4) {
		l.stage(7, sequence+1)
	}
	end := uint64(len(l.batches))
	l.commitSlot(7, 1, end-3, end-2)
	l.reopen()
	if v := l.core.View(); v.Ceiling != 2 || v.Staged != (shard.StagedTotals{}) {
		t.Errorf("the log has %d records, and %+v is left", v.Ceiling, v.Staged)
	}
}

func TestTransactionsWaitForAMajorityWhateverTheAckSetting(t *testing.T) {
	l := newLog(t, shard.Config{Rule: shard.AckLeader, Replicas: []string{"n1", "n2", "n3"}})
	confirm := func(what string) {
		t.Helper()
		l.responses = nil
		if l.flush(); len(l.responses) > 0 {
			t.Errorf("%s is acknowledged by the leader alone", what)
		}
		l.step(shard.Quorum{Length: uint64(len(l.batches))})
		if l.collect(); len(l.responses) != 1 || l.responses[0].Err != nil {
			t.Errorf("%s got %+v", what, l.responses)
		}
	}
	l.changeSlot(7, 1, batch.SlotOpen)
	confirm("the opening of a slot")
	l.step(&shard.Publish{Batch: records(t, 7, 1, 1), Connection: 1, To: "stage"})
	confirm("a staged batch")
}

func TestOnlyIdleEndedSlotsMakeSpaceForNewOnes(t *testing.T) {
	l := newLog(t, shard.Config{})
	for producer := range uint64(shard.MaxSlots) {
		l.changeSlot(producer+1, 1, batch.SlotOpen)
	}
	l.changeSlot(1, 1, batch.SlotAborted)
	l.flush()
	const newcomer = shard.MaxSlots + 1
	l.changeSlot(newcomer, 1, batch.SlotOpen)
	l.flush()
	wantCode(t, l.lastResponse().Err, code.ProducersFull)

	l.now += shard.ProducerIdle.Microseconds() + 1
	l.changeSlot(newcomer, 1, batch.SlotOpen)
	l.flush()
	if err, open := l.lastResponse().Err, l.core.View().Staged.Open; err != nil || open != shard.MaxSlots {
		t.Errorf("%d slots are open, and the newest got %v", open, err)
	}
}

// releaseOne serves the pending read with its first batch only, and returns that batch's producer.
func (l *log) releaseOne(read *shard.ReadStaged) uint64 {
	staged := read.Batches[0]
	staged.Batch = bytes.Clone(l.batches[staged.Sequence].Staged())
	l.step(&shard.Release{Batches: []shard.StagedBatch{staged}})
	return staged.Producer
}

func TestTransactionsAreReleasedWholeInTheOrderOfTheirCommits(t *testing.T) {
	for name, interrupt := range map[string]func(*log){
		"steadily":        func(*log) {},
		"by a new leader": func(l *log) { l.rollSegment(); l.reopen() },
	} {
		l := newLog(t, shard.Config{})
		for producer := uint64(1); producer <= 3; producer++ {
			l.changeSlot(producer, 1, batch.SlotOpen)
			l.stage(producer, 1)
			l.stage(producer, 2)
		}
		for _, producer := range []uint64{3, 1, 2} {
			l.now-- // undoes the tick of the step, so that all commit at the same time
			l.changeSlot(producer, 1, batch.SlotCommitted)
		}
		l.flush()
		interrupt(l)
		l.step(&shard.Release{}) // ends the first read
		var order []uint64
		for len(order) < 6 {
			if got := l.core.View().Unreadable; got != uint64(6-len(order)) {
				t.Fatalf("%s: %d records are unreadable after the releases %v", name, got, order)
			}
			l.now += time.Second.Microseconds()
			l.step(shard.Time{})
			order = append(order, l.releaseOne(l.eff.Staged))
			l.flush()
			l.step(&shard.Release{})
		}
		if !slices.Equal(order, []uint64{3, 3, 1, 1, 2, 2}) {
			t.Errorf("%s: the batches are released in the order %v", name, order)
		}
	}
}

func TestTransactionOverrunsOnlyIfItKeepsTooMuch(t *testing.T) {
	const limit, plenty = 1, 1 << 40
	for name, c := range map[string]struct {
		due        bool // retention has tried to delete the staged batch
		kept, free int64
		full       bool
		want       int
	}{
		"within the allowance":   {true, shard.OverrunAllowance, plenty, false, 0},
		"beyond it":              {true, shard.OverrunAllowance + 1000, plenty, false, 1},
		"more than is free":      {true, 10_000, 5000, false, 1},
		"a follower is full":     {true, 10_000, plenty, true, 1},
		"nothing is to be freed": {false, 2 * shard.OverrunAllowance, 0, true, 0},
	} {
		l := newLog(t, shard.Config{MaxBytes: limit})
		l.changeSlot(7, 1, batch.SlotOpen)
		l.stage(7, 1)
		l.rollSegment()
		if c.due {
			l.tickAll()
		}
		l.step(shard.Space{Full: c.full})
		segments := []shard.Segment{{Bytes: 1}, {BaseSequence: uint64(len(l.batches) - 1), Bytes: c.kept}}
		if got := len(l.core.OverrunSlots(segments, c.free)); got != c.want {
			t.Errorf("%s: %d transactions must be aborted", name, got)
		}
		l.changeSlot(7, 1, batch.SlotCommitted)
		if len(l.core.OverrunSlots(segments, c.free)) > 0 {
			t.Errorf("%s: a committed transaction must be aborted", name)
		}
	}
}
