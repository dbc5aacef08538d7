// SPDX-License-Identifier: Apache-2.0

package queue_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// The group first assigns all messages, because it does not know their sizes.
func TestByteLimitLeavesTheOtherMessagesInTheGroup(t *testing.T) {
	onHost(t, func(t *testing.T, r *onDisk) {
		for range 6 {
			if err := r.push(0, nil, batch.Record{Value: make([]byte, 100<<10)}); err != nil {
				t.Fatal(err)
			}
		}
		x := r.consume(0)
		for _, step := range []struct {
			limit uint64
			sent  int
		}{{150 << 10, 2}, {0, 2}, {200 << 10, 2}, {250 << 10, 3}, {1 << 20, 6}} {
			x.lane.Flow(&wire.Flow{MaxInFlight: 10, ByteLimit: step.limit})
			synctest.Wait()
			var offsets []uint64
			for _, m := range x.poll() {
				offsets = append(offsets, m.offset)
			}
			i := r.info(0)
			if !slices.Equal(offsets, []uint64{0, 1, 2, 3, 4, 5}[:step.sent]) || i.InFlight != uint64(step.sent) || i.Totals.Attempts != 0 {
				t.Fatalf("at a limit of %d, got offsets %v, want the first %d: %+v", step.limit, offsets, step.sent, i)
			}
		}
	})
}
