// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// sum is a counter that can be read.
type sum struct {
	prometheus.Counter
	total float64
}

func (s *sum) Add(n float64) { s.total += n }

func TestSkipAmongAQueuesDeletedMessagesIsNotCounted(t *testing.T) {
	const end = 1e15
	var counted sum
	r := &partitionReader{next: 1, skipped: &counted}
	r.skips.holes.Ranges = []batch.OffsetRange{{From: 3, To: end}}
	err := r.meetGap(&wire.Gap{From: 1, To: end + 2, Reason: wire.GapRetention})
	if err != nil || r.next != end+2 || counted.total != 4 {
		t.Errorf("the reader is at %d and has counted %v offsets: %v", r.next, counted.total, err)
	}
}
