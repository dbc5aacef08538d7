// SPDX-License-Identifier: Apache-2.0

package batch

// MaxPlacementLevel is the highest [Placement.Level].
const MaxPlacementLevel = 3

// Placement is what a shard knows about the location of its log's keys. The newest entry applies.
type Placement struct {
	// Level is 0 if that is unknown, 1 if each key is in its home shard, 2 if the keys are scattered,
	// and 3 once every shard has committed 2.
	Level uint8
	// Declared is set if a writer has declared that it misplaces keys.
	Declared bool
	// Reviewed is set once an operator has begun to undo the level 2.
	Reviewed bool
	// Tracked is set if the shard began at format version 4 or later. Each key that a Kafka producer has
	// misplaced in it was therefore declared.
	Tracked bool
}

const (
	placementDeclared = 1 << iota
	placementReviewed
	placementTracked
)

// Type returns TypePlacement.
func (Placement) Type() EntryType { return TypePlacement }

// AppendTo appends the entry's bytes.
func (e Placement) AppendTo(dst []byte) []byte {
	var flags byte
	if e.Declared {
		flags |= placementDeclared
	}
	if e.Reviewed {
		flags |= placementReviewed
	}
	if e.Tracked {
		flags |= placementTracked
	}
	return append(dst, e.Level, flags)
}

func parsePlacement(c *cursor) Placement {
	level := c.upTo(MaxPlacementLevel)
	flags := c.upTo(placementDeclared | placementReviewed | placementTracked)
	return Placement{
		Level:    level,
		Declared: flags&placementDeclared != 0,
		Reviewed: flags&placementReviewed != 0,
		Tracked:  flags&placementTracked != 0,
	}
}
