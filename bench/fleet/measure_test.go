// SPDX-License-Identifier: Apache-2.0

package main

import (
	"math"
	"testing"
	"time"
)

// The servers use a tenth of a core alone. Each of 100 clients costs 10 ms to start, and 1 ms a
// second from then on.
func TestCostLeavesOutTheBackgroundAndTheIdleClients(t *testing.T) {
	const clients, took = 100, 10 * time.Second
	used := (took + settling) / 10
	for i := range clients {
		connectedAt := took * time.Duration(2*i+1) / (2 * clients)
		used += 10*time.Millisecond + (took+settling-connectedAt)/1000
	}
	before := observation{cores: 0.1, held: 1 << 20}
	after := observation{cores: 0.2, held: 1<<20 + clients*5000}
	got := costOf(before, startup{took: took, cpu: used}, after, clients)
	if math.Abs(got.start-0.010) > 1e-9 || math.Abs(got.idle-0.001) > 1e-9 || got.held != 5000 {
		t.Errorf("got %+v, want a start of 0.010, 5000 bytes and 0.001 when idle", got)
	}
}
