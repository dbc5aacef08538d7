// SPDX-License-Identifier: Apache-2.0

package caches_test

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"time"

	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

// Concurrent touches all succeed, even if their requests fit in one batch and their values do not.
func TestLargeValuesTouchedAtOnce(t *testing.T) { scenario.Run(t, testLargeValuesTouchedAtOnce) }

func testLargeValuesTouchedAtOnce(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.CacheSpec{Name: "c"})
	k := n.Connect().Cache("c")
	const values = 20
	for i := range values {
		if _, err := k.Put(within(t), fmt.Sprint(i), bytes.Repeat([]byte{byte(i)}, 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
	ctx := within(t)
	var wg sync.WaitGroup
	for i := range values {
		wg.Go(func() {
			if _, err := k.Touch(ctx, fmt.Sprint(i), time.Hour); err != nil {
				t.Errorf("touch %d: %v", i, err)
			}
		})
	}
	for i := range values {
		wg.Go(func() {
			if _, err := k.Put(ctx, fmt.Sprint("small", i), []byte("v")); err != nil {
				t.Errorf("concurrent put of a small value: %v", err)
			}
		})
	}
	wg.Wait()
	for i := range values {
		e, err := k.Get(within(t), fmt.Sprint(i))
		if err != nil || len(e.Value) != 1<<20 || e.Value[0] != byte(i) || e.Expires.IsZero() {
			t.Errorf("key %d: got %d bytes with expiry %v, %v; want the 1 MiB value with an expiry", i, len(e.Value), e.Expires, err)
		}
	}
}
