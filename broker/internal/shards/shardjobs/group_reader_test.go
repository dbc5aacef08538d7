// SPDX-License-Identifier: Apache-2.0

package shardjobs_test

import (
	"slices"
	"testing"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/shardjobs"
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
	reader := shardjobs.GroupReader{Log: p.Log, Tasks: p.Tasks, Logger: p.Logger}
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
	reader := shardjobs.GroupReader{Log: p.Log, Tasks: p.Tasks, Logger: p.Logger}
	reader.Scan(group.Scan{From: 1}, h.Shard.View().Mark)
	p.Work()
	got := p.Posted[0].(*shard.GroupsScanned)
	if got.Err != nil || !slices.Equal(got.Lost, []group.Span{{From: 1, To: 3}}) || got.Next != 4 {
		t.Errorf("lost %v up to offset %d (%v), want offsets 1 and 2", got.Lost, got.Next, got.Err)
	}
}

// sizedLog records how much each read may return.
type sizedLog struct {
	storage.Log
	sizes *[]int
}

func (l sizedLog) ReadTo(buf []byte, seq, until uint64, maxBytes int) ([]byte, error) {
	*l.sizes = append(*l.sizes, maxBytes)
	return l.Log.ReadTo(buf, seq, until, maxBytes)
}

// After a start, every shard scans for its groups and builds its indexes at the same time.
func TestReadsOfManyShardsFitTogether(t *testing.T) {
	const shards = 512
	r, h := hosttest.StartWith(t, nil, "a")
	p, mark := hosttest.PartsOf(r), h.Shard.View().Mark
	var sizes []int
	p.Log.Store(&shardlog.Stored{Log: sizedLog{p.Log.Load().Log, &sizes}})
	p.Log.History = historypool.New(0)
	reader := shardjobs.GroupReader{Log: p.Log, Tasks: p.Tasks, Logger: p.Logger}

	for range shards {
		reader.Scan(group.Scan{}, mark)
	}
	p.Work()
	if all := shards * sizes[0]; all > 16<<20 {
		t.Errorf("the scans may read %d MiB at once", all>>20)
	}
	if last := sizes[len(sizes)-1]; last != 1<<20 {
		t.Errorf("a scan that runs alone reads %d bytes", last)
	}

	for range shards {
		p.Log.History.Polling("", historypool.Upkeep, func() {}).Try()
	}
	p.Log.IndexBatches(nil, 0, mark).Fill()
	if all := shards * sizes[len(sizes)-1]; all > 16<<20 {
		t.Errorf("the index builds may hold %d MiB at once", all>>20)
	}
}
