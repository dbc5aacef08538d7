// SPDX-License-Identifier: Apache-2.0

package logsearch_test

import (
	"testing"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/logsearch"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
)

func TestNextRecordSkipsTrimmedRecords(t *testing.T) {
	_, h := hosttest.StartWith(t, nil, "a", "b", "c", "d")
	if _, err := h.Shard.Trim(hosttest.Within(t), 2); err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, "the last batch to be readable", func() bool { return h.Shard.Hub().Sequence() == h.Shard.View().Mark })
	var holes logsearch.Holes
	for from, want := range []uint64{2, 2, 2, 3, 4, 4} {
		if got, err := holes.NextRecord(t.Context(), h.Shard, uint64(from)); err != nil || got != want {
			t.Errorf("from %d: got %d (%v), want %d", from, got, err, want)
		}
	}
}

// archivedLog reports all its records as in the object store, and counts its readers.
type archivedLog struct {
	logsearch.Log
	readers int
}

func (l *archivedLog) View() shard.View {
	v := l.Log.View()
	v.Manifest = &shard.Manifest{LocalStart: shard.LogStart{Sequence: v.Mark, Offset: v.Ceiling}}
	v.Manifest.Rows = []batch.TierRow{{ToSequence: v.Mark, ToOffset: v.Ceiling}}
	return v
}

func (l *archivedLog) Reader(job *historypool.Job) shardlog.Reader {
	l.readers++
	return l.Log.Reader(job)
}

func TestNextRecordInTheStoreIsReadOnceUntilItIsTrimmed(t *testing.T) {
	_, h := hosttest.StartWith(t, nil, "a", "b", "c", "d")
	log := &archivedLog{Log: h.Shard}
	var holes logsearch.Holes
	want := func(next uint64, readers int) {
		t.Helper()
		for range 3 {
			if got, err := holes.NextRecord(t.Context(), log, 1); err != nil || got != next || log.readers != readers {
				t.Fatalf("got %d (%v) after %d reads, want %d after %d", got, err, log.readers, next, readers)
			}
		}
	}
	want(1, 1)
	if _, err := h.Shard.Trim(hosttest.Within(t), 2); err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, "the new start", func() bool { return h.Shard.View().Start.Offset == 2 })
	want(2, 2)
}
