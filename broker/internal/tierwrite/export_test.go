// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"context"
	"crypto/md5"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/internal/shardlog"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// thinStore returns zeros at 1 Mbit/s.
type thinStore struct{ tier.Store }

func (thinStore) Get(_ context.Context, _ string, _, length int64) ([]byte, error) {
	time.Sleep(time.Duration(length) * 8 * time.Microsecond)
	return make([]byte, length), nil
}

func TestExportFromASlowStoreKeepsSending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		row := batch.TierRow{SegmentBytes: 5 << 20}
		row.Hash = tier.HashOf(md5.Sum(make([]byte, row.Size())))
		var s Shard
		s.Writer = &Writer{store: thinStore{}}
		s.Log = &shardlog.Log{}
		last := time.Now()
		err := s.Export(t.Context(), row, false, func(string, []byte) error {
			if silence := time.Since(last); silence > exportPatience {
				t.Errorf("the backup received nothing for %v", silence)
			}
			last = time.Now()
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}
