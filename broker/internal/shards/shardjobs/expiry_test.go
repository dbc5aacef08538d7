// SPDX-License-Identifier: Apache-2.0

package shardjobs

import (
	"errors"
	"testing"

	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/storage/keyindex"
)

func TestPagesHoldEachRecordOnceAndBoundTheirKeys(t *testing.T) {
	const records = 5
	e := &expiryScan{end: records}
	e.Tasks = shardloop.NewTasks(&shardloop.Runner{}, nil)
	e.View.Keys = keyindex.New()
	for offset := range uint64(records) {
		r := shard.StoredRecord{
			Offset: offset,
			Key:    make([]byte, expiryKeyBytes/2),
		}
		e.stored = append(e.stored, r)
	}
	var from uint64
	for _, want := range []uint64{2, 4, records} {
		page, end, err := e.nextPage()
		if err != nil || end != want || uint64(len(page)) != end-from || page[0].Offset != from {
			t.Fatalf("got %d records up to offset %d (%v), want [%d, %d)", len(page), end, err, from, want)
		}
		from = end
	}
	e.Tasks.Stop()
	if _, _, err := e.nextPage(); !errors.Is(err, shardlog.ErrClosing) {
		t.Errorf("after the shard has ended: got %v", err)
	}
}
