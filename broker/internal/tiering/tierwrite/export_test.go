// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"bytes"
	"context"
	"crypto/md5"
	"math/rand/v2"
	"path"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// thinStore returns ranges of one object at 1 Mbit/s.
type thinStore struct {
	tier.Store
	object []byte
}

func (s thinStore) Get(_ context.Context, _ string, at, length int64) ([]byte, error) {
	time.Sleep(time.Duration(length) * 8 * time.Microsecond)
	return s.object[at:][:length], nil
}

func TestExportFromASlowStoreKeepsSending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		object := make([]byte, 5<<20)
		rand.NewChaCha8([32]byte{}).Read(object) // so that a misplaced piece shows
		row := batch.TierRow{SegmentBytes: int64(len(object)), Hash: tier.HashOf(md5.Sum(object))}
		var s Shard
		s.Writer = &Writer{store: thinStore{object: object}}
		s.Log = &shardlog.Log{}
		name := path.Base(tier.NameOf(s.ID, s.Log.Shard, row).String())
		var received []byte
		last := time.Now()
		err := s.Export(t.Context(), row, false, func(file string, piece []byte) error {
			if silence := time.Since(last); silence > exportPatience {
				t.Errorf("the backup received nothing for %v", silence)
			}
			last = time.Now()
			if file != name || len(piece) > exportPiece {
				t.Errorf("got %d bytes of %q, want at most %d of %q", len(piece), file, exportPiece, name)
			}
			received = append(received, piece...)
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		if !bytes.Equal(received, object) {
			t.Errorf("the backup received %d bytes that differ from the object's %d", len(received), len(object))
		}
	})
}
