// SPDX-License-Identifier: Apache-2.0

package newestindex

import (
	"testing"

	"margay.dev/storage/keyindex"
)

func TestPruningKeepsTheStagedTimesThatReadersNeed(t *testing.T) {
	s, index := newStagedTracker(), keyindex.New()
	write := func(key string, offset uint64) {
		s.times.add(stagedRun{from: offset, until: offset + 1, at: int64(100 + offset)})
		index.Set(key, keyindex.Entry{Offset: offset, Sequence: offset})
		s.prune(index)
	}
	write("cold", 0)
	write("hot", 1)
	reader := s.times
	const end = 3 * spareRuns
	for offset := uint64(2); offset < end; offset++ {
		write("hot", offset)
	}
	if n := len(s.times.runs); n > spareRuns+4 {
		t.Errorf("two keys have %d runs", n)
	}
	if cold, plain := s.times.Of(0), s.times.Of(end); cold != 100 || plain != 0 {
		t.Errorf("got %d for the cold key and %d for a record without a run", cold, plain)
	}
	for _, offset := range []uint64{1, end / 2, end - 1} {
		if got := reader.Of(offset); got != int64(100+offset) {
			t.Errorf("an earlier reader got %d for offset %d", got, offset)
		}
	}
}
