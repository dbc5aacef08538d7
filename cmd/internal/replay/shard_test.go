// SPDX-License-Identifier: Apache-2.0

package replay

import (
	"testing"

	"margay.dev/storage/inspect"
	"margay.dev/storage/segment"
)

func TestALaterGenerationBeatsALongerCopy(t *testing.T) {
	ending := func(generation, length uint64) *inspect.Report {
		empty := segment.Summary{Base: length, Next: length}
		return &inspect.Report{Segments: []inspect.Segment{{Summary: segment.Summary{Generation: generation, Next: length}}, {Summary: empty}}}
	}
	if compareCopies(ending(2, 5), ending(1, 9)) <= 0 {
		t.Error("a deposed leader's copy is preferred")
	}
	if compareCopies(ending(2, 6), ending(2, 5)) <= 0 {
		t.Error("a lagging follower's copy is preferred")
	}
}
