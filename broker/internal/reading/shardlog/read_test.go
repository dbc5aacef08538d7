// SPDX-License-Identifier: Apache-2.0

package shardlog_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// localPart is files that begin at a sequence. Each batch has ten records, and its first offset is its time.
type localPart struct {
	storage.Log
	start  uint64
	during func() // called at the beginning of a read
}

func (f *localPart) State() storage.State { return storage.State{StartOffset: 10 * f.start} }

func (f *localPart) ReadTo(_ []byte, seq, _ uint64, _ int) ([]byte, error) {
	_, err := f.FindOffset(10 * seq)
	return nil, err
}

func (f *localPart) FindOffset(offset uint64) (uint64, error) {
	f.during()
	if offset < 10*f.start {
		return 0, storage.ErrDropped
	}
	return offset / 10, nil
}

func (f *localPart) FindTime(t int64) (uint64, error) {
	f.during()
	return max(uint64(t), 10*f.start), nil
}

// movingLog returns a log whose files begin at sequence 5 until a read has begun. The row [10, 20) is then
// all that is left below sequence 30. The broker has no store.
func movingLog() *shardlog.Log {
	l := &shardlog.Log{View: new(atomic.Pointer[shard.View]), Archive: tierread.Archive{Cache: tierread.New(tierread.Config{})}}
	start := shard.LogStart{Sequence: 5, Offset: 50}
	l.View.Store(&shard.View{Manifest: &shard.Manifest{Start: start, LocalStart: start}})
	files := &localPart{start: start.Sequence}
	files.during = func() {
		row := batch.TierRow{FromSequence: 10, ToSequence: 20, FromOffset: 100, ToOffset: 200, FirstAppendTime: 100, LastAppendTime: 190}
		l.View.Store(&shard.View{Manifest: &shard.Manifest{Start: start, LocalStart: shard.LogStart{Sequence: 30, Offset: 300}, Rows: []batch.TierRow{row}}})
		files.start = 30
	}
	l.Store(&shardlog.Stored{Log: files})
	return l
}

func outcome(result uint64, err error) string {
	gap, isGap := errors.AsType[*storage.GapError](err)
	switch {
	case isGap:
		return fmt.Sprintf("gap %d-%d", gap.FromOffset, gap.ToOffset)
	case errors.Is(err, storage.ErrDropped):
		return "deleted"
	case err != nil:
		return "store"
	}
	return fmt.Sprint(result)
}

func TestReadsTellDeletedFromArchivedAndLost(t *testing.T) {
	for _, c := range []struct {
		seq                uint64
		read, find, byTime string
	}{
		{4, "deleted", "deleted", "100"},
		{7, "gap 50-100", "store", "100"},
		{15, "store", "store", "store"},
		{25, "gap 200-300", "30", "300"},
		{35, "0", "35", "350"},
	} {
		_, err := movingLog().Read(nil, c.seq, c.seq+1, 1)
		read, find, byTime := outcome(0, err), outcome(movingLog().Find(10*c.seq)), outcome(movingLog().FindTime(int64(10*c.seq)))
		if read != c.read || find != c.find || byTime != c.byTime {
			t.Errorf("got read %s, find %s and by time %s; want %+v", read, find, byTime, c)
		}
	}
}
