// SPDX-License-Identifier: Apache-2.0

// Package await waits for conditions in tests. Its deadlines are generous enough for slow machines,
// and a timeout names the condition.
package await

import (
	"context"
	"testing"
	"time"
)

// Patience is the deadline of every wait. It only catches hangs; no test may depend on a shorter
// one.
const Patience = 2 * time.Minute

const look = 2 * time.Millisecond // polling interval

// Within returns a context that ends after Patience.
func Within(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	t.Cleanup(cancel)
	return ctx
}

// True waits for a condition that no event announces.
func True(t testing.TB, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(look)
	defer tick.Stop()
	late := time.NewTimer(Patience)
	defer late.Stop()
	for !cond() {
		select {
		case <-tick.C:
		case <-late.C:
			t.Fatalf("waited %v for: %s", Patience, what)
		}
	}
}
