// SPDX-License-Identifier: Apache-2.0

package tier

import (
	"fmt"

	"margay.dev/storage/segment"
)

// Layout gives the sizes of the three parts of an object, which follow each other in this order.
// Each has the format of the file that a log keeps on disk, so the positions in the index are also
// positions in the object.
type Layout struct {
	Segment   int64 // the segment's header and batches
	Index     int64
	TimeIndex int64
}

// IndexAt returns the position of the index.
func (l Layout) IndexAt() int64 { return l.Segment }

// TimeIndexAt returns the position of the time index.
func (l Layout) TimeIndexAt() int64 { return l.Segment + l.Index }

// Size returns the size of the object.
func (l Layout) Size() int64 { return l.Segment + l.Index + l.TimeIndex }

// ParseIndex parses the index of an object, and verifies that it describes that object. Its errors
// match [ErrDamaged].
func ParseIndex(name Name, layout Layout, data []byte) (*segment.Index, error) {
	x, err := segment.ParseIndex(data)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w: %w", name, ErrDamaged, err)
	}
	sameShard := x.ID == name.Log && x.Shard == name.Shard
	sameSegment := x.Summary.Base == name.From && x.Summary.Next == name.To && x.Summary.Size == layout.Segment
	if !sameShard || !sameSegment {
		return nil, fmt.Errorf("read %s: %w: its index describes another segment", name, ErrDamaged)
	}
	return x, nil
}
