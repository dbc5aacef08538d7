// SPDX-License-Identifier: Apache-2.0

package host

import (
	"testing"

	"margay.dev/wire/batch"
)

// However many batches are requested, the cache stays within its size and keeps the newest.
func TestSharedBatchesAreBounded(t *testing.T) {
	var c shared
	bl := batch.NewBuilder(batch.Limits{})
	if err := bl.Add(batch.Record{Value: make([]byte, 1<<20)}); err != nil {
		t.Fatal(err)
	}
	b, err := bl.Build(0, 0, batch.None)
	if err != nil {
		t.Fatal(err)
	}
	const n = 100
	for i := range uint64(n) {
		c.put(sharedKey{1, i}, b)
		if again := c.put(sharedKey{1, i}, b); again != c.get(sharedKey{1, i}) {
			t.Fatal("a second put of the same key does not return the cached batch")
		}
	}
	kept := 0
	for i := range uint64(n) {
		if c.get(sharedKey{1, i}) != nil {
			kept++
		} else if kept > 0 {
			t.Fatalf("batch %d was evicted before older ones", i)
		}
	}
	if kept != sharedBytes/(len(b)+placeBytes) || c.bytes > sharedBytes || c.get(sharedKey{2, n - 1}) != nil {
		t.Fatalf("the cache holds %d batches in %d bytes", kept, c.bytes)
	}
}
