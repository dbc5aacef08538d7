// SPDX-License-Identifier: Apache-2.0

package cache_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/cache"
	"margay.dev/broker/host"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// countedReads is a shard that counts the batches read.
type countedReads struct {
	*host.Shard
	reads int
}

func (s *countedReads) Batch(buf []byte, seq uint64) (batch.Batch, error) {
	s.reads++
	return s.Shard.Batch(buf, seq)
}

func numberedKey(n int) string { return fmt.Sprintf("k%05d", n) }

// putShuffled writes keys in random order, fifty to a batch.
func (b *bench) putShuffled(keys int) {
	for part := range slices.Chunk(rand.New(rand.NewPCG(1, 1)).Perm(keys), 50) {
		var recs []batch.Record
		for _, n := range part {
			r := rec(numberedKey(n), fmt.Sprint("value ", n))
			if n%3 == 0 {
				r.Headers = []batch.Header{{Key: "n", Value: fmt.Append(nil, n)}}
			}
			recs = append(recs, r)
		}
		b.put(recs...)
	}
}

// listAhead lists with a read-ahead, and compares each page with one that was read without. It calls
// between after each page, and returns the number of batches read.
func (b *bench) listAhead(between func(after string)) int {
	b.t.Helper()
	var lists cache.Lists
	var pager cache.Pager
	s, f := &countedReads{Shard: b.shard}, &wire.List{Limit: 50}
	for {
		got, err := lists.List(b.t.Context(), &pager, s, f)
		if err != nil {
			b.t.Fatal(err)
		}
		want, err := cache.List(b.t.Context(), b.shard, f)
		if err != nil || !reflect.DeepEqual(got, want) {
			b.t.Fatalf("the page after %q is\n%+v, want\n%+v (%v)", f.After, got, want, err)
		}
		if !got.More {
			return s.reads
		}
		f.After, f.HasAfter = got.Next, true
		between(f.After)
	}
}

func TestListOfShuffledKeysReadsEachBatchAFewTimes(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, b *bench) {
		t.Helper()
		b.putShuffled(5000)
		if reads := b.listAhead(func(string) {}); reads > 500 {
			t.Errorf("listing 100 batches took %d reads", reads)
		}
	})
}

func TestReadAheadNeverReturnsAnOutdatedValue(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, b *bench) {
		t.Helper()
		const keys = 3000
		b.putShuffled(keys)
		random := rand.New(rand.NewPCG(2, 2))
		b.listAhead(func(after string) {
			key := func() string { return numberedKey(random.IntN(keys)) }
			expiring := rec(key(), "expires")
			expiring.TTL = time.Second
			b.put(rec(key(), "new"), rec(after+"+", "inserted"), rec(key(), strings.Repeat("x", 5000)), expiring,
				batch.Record{Key: []byte(key()), Timestamp: 1})
			time.Sleep(time.Duration(random.IntN(20)) * 300 * time.Millisecond) // a read-ahead expires now and then
			b.settle()
		})
	})
}
