// SPDX-License-Identifier: Apache-2.0

package lostcopy

import (
	"errors"
	"slices"
	"testing"
)

// oldCopy has the segments 0, 10 and 20, all of generation 3. The last batch is 25.
func oldCopy() *Copy {
	c := &Copy{}
	for _, s := range [][2]uint64{{0, 10}, {10, 20}, {20, 25}} {
		c.Add(Segment{Base: s[0], Anchor: Batch{Sequence: s[1], Generation: 3}, Readable: true})
	}
	return c
}

// generations returns a history in which generation 3 is followed by 4 at a sequence.
func generations(change uint64) func(uint64) (Batch, error) {
	return func(sequence uint64) (Batch, error) {
		if sequence >= change {
			return Batch{Sequence: sequence, Generation: 4}, nil
		}
		return Batch{Sequence: sequence, Generation: 3}, nil
	}
}

func TestOnlySegmentsThatTheNewCopyHasCommittedAreRedundant(t *testing.T) {
	same := generations(26)
	for name, c := range map[string]struct {
		history History
		want    []uint64
	}{
		"nothing is copied yet":           {History{At: same}, nil},
		"a part is copied":                {History{Committed: 20, At: same}, []uint64{0}},
		"all is copied":                   {History{Committed: 26, At: same}, []uint64{0, 10, 20}},
		"the histories differ":            {History{Committed: 99, CompleteSince: 1, At: generations(15)}, []uint64{0}},
		"a repair deleted some":           {History{Committed: 99, Gaps: []Span{{12, 14}}, At: same}, []uint64{0, 20}},
		"retention deleted some":          {History{Start: 20, Committed: 99, CompleteSince: 3, At: same}, []uint64{0, 10, 20}},
		"retention deleted all":           {History{Start: 50, Committed: 99, CompleteSince: 2, At: same}, []uint64{0, 10, 20}},
		"the new copy is no member yet":   {History{Start: 20, Committed: 99, At: same}, []uint64{20}},
		"a promotion may have lost some":  {History{Start: 20, Committed: 99, CompleteSince: 4, At: same}, []uint64{20}},
		"a promotion may have lost all":   {History{Start: 50, Committed: 99, CompleteSince: 4, At: same}, nil},
		"the start is not committed here": {History{Start: 50, Committed: 50, CompleteSince: 2, At: same}, nil},
	} {
		old := oldCopy()
		got, err := old.TakeRedundant(c.history)
		if err != nil || !slices.Equal(got, c.want) || len(old.Segments)+len(got) != 3 {
			t.Errorf("%s: %v are redundant and %d remain (%v), want %v", name, got, len(old.Segments), err, c.want)
		}
	}
}

func TestUnreadableSegmentStays(t *testing.T) {
	c := &Copy{}
	c.Add(Segment{Base: 0})
	c.Add(Segment{Base: 10, Empty: true})
	got, err := c.TakeRedundant(History{Committed: 99, CompleteSince: 1, At: generations(0)})
	if err != nil || !slices.Equal(got, []uint64{10}) {
		t.Errorf("%v are redundant (%v)", got, err)
	}
}

func TestFailedReadDecidesNothing(t *testing.T) {
	c, failure := oldCopy(), errors.New("read failed")
	got, err := c.TakeRedundant(History{Committed: 99, At: func(uint64) (Batch, error) { return Batch{}, failure }})
	if !errors.Is(err, failure) || len(got) > 0 || len(c.Segments) != 3 || c.Differs() {
		t.Errorf("%v are redundant and %d remain (%v)", got, len(c.Segments), err)
	}
}
