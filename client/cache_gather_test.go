// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
)

// Callers that loop gather into shared frames. Those that cancel must not fail or strand the rest.
func TestLoopingGetsSurviveCancelledCallers(t *testing.T) {
	_, _, k := cached(t, 1)
	var wg sync.WaitGroup
	defer wg.Wait()
	for i := range 48 {
		put(t, k, fmt.Sprint(i), fmt.Sprint(i))
	}
	for i := range 48 {
		wg.Go(func() {
			key, cancels := fmt.Sprint(i), i%4 == 0
			for range 50 {
				ctx, cancel := context.WithCancel(within(t))
				if cancels {
					wg.Go(cancel)
				}
				e, err := k.Get(ctx, key)
				cancel()
				if err != nil && !cancels || err == nil && string(e.Value) != key {
					t.Errorf("get %s: %q, %v", key, e.Value, err)
					return
				}
			}
		})
	}
}
