// SPDX-License-Identifier: Apache-2.0

package client

import (
	"time"

	"margay.dev/wire"
)

// Place is a position at which a group starts or resumes. The zero value means the default.
type Place struct {
	shards []uint32 // none: all of them
	at     wire.Position
}

// PlaceEarliest returns the position of the oldest retained message.
func PlaceEarliest() Place { return Place{at: wire.Position{Kind: wire.PositionEarliest}} }

// PlaceLatest returns the position after the newest message.
func PlaceLatest() Place { return Place{at: wire.Position{Kind: wire.PositionLatest}} }

// PlaceOffset returns the position of one message in one shard. Other shards are unaffected.
func PlaceOffset(shard uint32, offset uint64) Place {
	return Place{shards: []uint32{shard}, at: wire.Position{Kind: wire.PositionOffset, Offset: offset}}
}

// PlaceTime returns the position of the first message appended at or after t, by the broker's
// clock.
func PlaceTime(t time.Time) Place {
	return Place{at: wire.Position{Kind: wire.PositionTime, Time: t.UnixMicro()}}
}

// InShard limits a position to one shard, for [Group.Seek]. Other shards are unaffected.
func (p Place) InShard(shard uint32) Place {
	p.shards = []uint32{shard}
	return p
}
