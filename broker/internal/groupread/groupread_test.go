// SPDX-License-Identifier: Apache-2.0

package groupread_test

import (
	"testing"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/groupread"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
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
