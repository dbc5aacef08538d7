// SPDX-License-Identifier: Apache-2.0

package logsearch_test

import (
	"testing"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/internal/logsearch"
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
