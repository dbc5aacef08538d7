// SPDX-License-Identifier: Apache-2.0

package cache_test

import (
	"testing"

	"margay.dev/broker/cache"
	"margay.dev/broker/host"
	"margay.dev/broker/internal/reading/hot"
	"margay.dev/storage"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// interrupted is a shard in which a write comes between a get's first key and its second.
type interrupted struct {
	*host.Shard
	write   func()
	compact bool // the write comes with the second read, and compaction removes what it has replaced

	lookups, reads int
}

func (s *interrupted) HotValue(uint64) *hot.Value {
	if s.lookups++; s.lookups == 1 && !s.compact {
		s.write()
	}
	return nil
}

func (s *interrupted) Batch(buf []byte, seq uint64) (batch.Batch, error) {
	if s.reads++; s.reads == 2 && s.compact {
		s.write()
		return nil, storage.ErrDropped
	}
	return s.Shard.Batch(buf, seq)
}

func TestGetSeesAllOfABatchOrNone(t *testing.T) {
	for name, c := range map[string]struct {
		compact bool
		second  batch.Record
		want    string
	}{
		"written after the lookup": {false, rec("b", "new"), "old old"},
		"written and compacted":    {true, rec("b", "new"), "new new"},
		"deleted and compacted":    {true, batch.Record{Key: []byte("b"), Timestamp: 1}, "new "},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(t *testing.T, b *bench) {
				t.Helper()
				b.put(rec("a", "old"))
				b.put(rec("b", "old"))
				s := &interrupted{Shard: b.shard, compact: c.compact, write: func() { b.put(rec("a", "new"), c.second) }}
				got, err := new(cache.Getter).Get(t.Context(), s, &wire.Get{Keys: [][]byte{[]byte("a"), []byte("b")}})
				if err != nil {
					t.Fatal(err)
				}
				if values := string(got.Entries[0].Value) + " " + string(got.Entries[1].Value); values != c.want {
					t.Errorf("got %q, want %q", values, c.want)
				}
			})
		})
	}
}
