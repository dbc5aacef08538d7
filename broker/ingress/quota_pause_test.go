// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"testing"

	"margay.dev/broker/host"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// A pause for each batch of a wide window would hold the lane for seconds.
func TestSuccessorsOfARefusedPublishShareItsPause(t *testing.T) {
	l := &lane{overQuota: overQuota{producer: 7, sequence: 1, err: code.New(code.Overloaded, "quota")}}
	s, pauses := &host.Shard{}, 0
	for previous := uint64(1); previous <= successorsPerPause; previous++ {
		builder := batch.NewBuilder(batch.Limits{})
		if err := builder.Add(batch.Record{Timestamp: 1}); err != nil {
			t.Fatal(err)
		}
		b, err := builder.Build(7, previous+1, batch.None)
		if err != nil || l.chargePublish(t.Context(), s, b, previous) == nil {
			t.Fatalf("the successor of %d was not refused: %v", previous, err)
		}
		if l.overQuota.pauses() {
			pauses++
		}
	}
	if pauses != 1 {
		t.Errorf("%d successors have paused the lane %d times, want once", successorsPerPause, pauses)
	}
}
