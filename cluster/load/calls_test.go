// SPDX-License-Identifier: Apache-2.0

package load

import (
	"context"
	"errors"
	"sync"
	"testing"
)

// The full window of calls runs concurrently, and each is reported once.
func TestCallsRunConcurrently(t *testing.T) {
	const n = 8
	var together sync.WaitGroup
	together.Add(n)
	var mu sync.Mutex
	told, failed := 0, 0
	c := NewCalls(n, func(_ int64, k int, err error) {
		mu.Lock()
		defer mu.Unlock()
		told += k
		if err != nil {
			failed++
		}
	}, func() {}, func(key string, value []byte) error {
		together.Done()
		together.Wait() // for all the others
		if key == "bad" || string(value) != "v" {
			return errors.New("refused")
		}
		return nil
	})
	value := []byte("v")
	for i := range n {
		key := "good"
		if i == 3 {
			key = "bad"
		}
		if err := c.Put(t.Context(), key, value, int64(i)); err != nil {
			t.Fatal(err)
		}
	}
	value[0] = 'x' // the caller may reuse the buffer
	c.Close()
	if told != n || failed != 1 {
		t.Errorf("got %d callbacks with %d failures, want one per call and 1 failure", told, failed)
	}
}

func TestSingleCallRunsInTheCaller(t *testing.T) {
	told := 0
	c := NewCalls(1, func(int64, int, error) { told++ }, func() {}, func(string, []byte) error { return nil })
	if err := c.Put(context.Background(), "k", nil, 0); err != nil || told != 1 {
		t.Errorf("Do = %v with %d callbacks, want nil and 1", err, told)
	}
	c.Close()
}
