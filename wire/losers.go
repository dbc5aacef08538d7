// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// Loser is a record of a [Publish.Independent] batch that the shard has not stored. Everything that
// it reports is committed.
type Loser struct {
	// Record is the index of the record in the batch as it was sent.
	Record uint8
	Fate   batch.Fate // never [batch.FateStored]
	// Value is the original's offset for a duplicate, the key's version for a conflict, and the cache's limit
	// if it has too many keys. Otherwise it is 0.
	Value uint64
	// Generation and AppendTime are those of a duplicate's original. Otherwise they are 0.
	Generation uint64
	AppendTime int64
}

const loserSize = 1 + 1 + 3*8

func appendLosers(dst []byte, losers []Loser) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(losers)))
	for _, x := range losers {
		dst = append(dst, x.Record, byte(x.Fate))
		dst = binary.LittleEndian.AppendUint64(dst, x.Value)
		dst = binary.LittleEndian.AppendUint64(dst, x.Generation)
		dst = binary.LittleEndian.AppendUint64(dst, uint64(x.AppendTime))
	}
	return dst
}

// losers reads one or more losers in ascending record order, so that a set has one encoding.
func (c *cursor) losers(into []Loser) []Loser {
	n := c.count(loserSize)
	if n == 0 {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		x := Loser{
			Record: c.u8(), Fate: batch.Fate(c.enum(uint8(batch.FateForgotten))),
			Value: c.u64(), Generation: c.u64(), AppendTime: int64(c.u64()),
		}
		if last := len(into) - 1; x.Fate == batch.FateStored || (last >= 0 && x.Record <= into[last].Record) {
			c.fail(ErrValue)
		}
		into = append(into, x)
	}
	return into
}
