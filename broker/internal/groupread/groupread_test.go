// SPDX-License-Identifier: Apache-2.0

package groupread_test

import (
	"slices"
	"testing"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/groupread"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/internal/shardlog"
	"margay.dev/broker/shard"
	"margay.dev/storage"
)

func TestScanReadsFromItsOffsetToTheMark(t *testing.T) {
	r, h := hosttest.StartWith(t, nil, "a", "b", "c", "d")
	p := hosttest.PartsOf(r)
	mark, err := h.Shard.Find(3)
	if err != nil {
		t.Fatal(err)
	}
	reader := groupread.Reader{Log: p.Log, Tasks: p.Tasks, Logger: p.Logger}
	reader.Scan(group.Scan{From: 1}, mark)
	p.Work()
	got := p.Posted[0].(*shard.GroupsScanned)
	if got.Err != nil || len(got.Batches) != 2 || got.Batches[0].BaseOffset() != 1 || got.Next != 3 {
		t.Errorf("got %d batches up to offset %d (%v), want those of offsets 1 and 2", len(got.Batches), got.Next, got.Err)
	}
}

// repairedLog finds offsets as a log does from which a repair has deleted those below end.
type repairedLog struct {
	storage.Log
	end uint64
}

func (l repairedLog) FindOffset(offset uint64) (uint64, error) {
	return l.Log.FindOffset(max(offset, l.end))
}

func TestScanThatBeginsInAGapReportsItAsLost(t *testing.T) {
	r, h := hosttest.StartWith(t, nil, "a", "b", "c", "d")
	p := hosttest.PartsOf(r)
	p.Log.Store(&shardlog.Stored{Log: repairedLog{p.Log.Load().Log, 3}})
	reader := groupread.Reader{Log: p.Log, Tasks: p.Tasks, Logger: p.Logger}
	reader.Scan(group.Scan{From: 1}, h.Shard.View().Mark)
	p.Work()
	got := p.Posted[0].(*shard.GroupsScanned)
	if got.Err != nil || !slices.Equal(got.Lost, []group.Span{{From: 1, To: 3}}) || got.Next != 4 {
		t.Errorf("lost %v up to offset %d (%v), want offsets 1 and 2", got.Lost, got.Next, got.Err)
	}
}
