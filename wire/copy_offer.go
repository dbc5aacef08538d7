// SPDX-License-Identifier: Apache-2.0

package wire

import "encoding/binary"

// CopyOffer is the data of a [FeedOffer]: what a copy must know of a shard before it takes a batch.
type CopyOffer struct {
	Start, StartOffset uint64 // the committed start of the log
	Earliest           uint64 // below StartOffset if compaction has relocated records from before the start
	LastLoss           uint64 // the latest generation that may have begun without some committed records
	// Repairs has the ranges of sequences that repairs have deleted, each end exclusive.
	Repairs [][2]uint64
}

// Append appends the encoded offer to b.
func (o *CopyOffer) Append(b []byte) []byte {
	for _, v := range []uint64{o.Start, o.StartOffset, o.Earliest, o.LastLoss, uint64(len(o.Repairs))} {
		b = binary.AppendUvarint(b, v)
	}
	for _, r := range o.Repairs {
		b = binary.AppendUvarint(b, r[0])
		b = binary.AppendUvarint(b, r[1])
	}
	return b
}

// ParseCopyOffer decodes an offer. It ignores any bytes after it, so that later releases can add fields.
func ParseCopyOffer(data []byte) (CopyOffer, error) {
	c := cursor{body: data}
	o := CopyOffer{Start: c.uvarint(), StartOffset: c.uvarint(), Earliest: c.uvarint(), LastLoss: c.uvarint()}
	for n := c.uvarint(); n > 0 && c.err == nil; n-- {
		o.Repairs = append(o.Repairs, [2]uint64{c.uvarint(), c.uvarint()})
	}
	return o, c.err
}
