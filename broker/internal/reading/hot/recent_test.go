// SPDX-License-Identifier: Apache-2.0

package hot

import "testing"

// However many batches are requested, the cache stays within its size and keeps the newest.
func TestRecentBatchesAreBounded(t *testing.T) {
	var c Recent[int]
	const n, size = 100, 1<<20 + 1
	for i := range uint64(n) {
		first := c.Put(1, i, new(int), size)
		if c.Put(1, i, new(int), size) != first || c.Get(1, i) != first {
			t.Fatal("a second put of the same key does not return the cached batch")
		}
	}
	kept := 0
	for i := range uint64(n) {
		if c.Get(1, i) != nil {
			kept++
		} else if kept > 0 {
			t.Fatalf("batch %d was evicted before older ones", i)
		}
	}
	if kept != recentBytes/size || c.bytes > recentBytes || c.Get(2, n-1) != nil {
		t.Fatalf("the cache holds %d batches in %d bytes", kept, c.bytes)
	}
}
