// SPDX-License-Identifier: Apache-2.0

package records

import (
	"hash/crc32"

	"margay.dev/kafka/internal/cursor"
	"margay.dev/kafka/internal/errcode"
)

// attrLogAppendTime marks a batch whose records all have the broker's time.
const attrLogAppendTime = 1 << 3

// TimestampRules holds what a topic requires of timestamps. The zero value keeps them all.
type TimestampRules struct {
	// Replace gives every record the broker's time. The limits then do not apply.
	Replace bool
	// Limited refuses timestamps that are more than MaxBefore or MaxAfter milliseconds from the
	// broker's time.
	Limited             bool
	MaxBefore, MaxAfter int64
}

// apply returns the timestamp to store. Times are Unix milliseconds.
func (r *TimestampRules) apply(millis, now int64) (int64, *errcode.Error) {
	switch {
	case r.Replace:
		return now, nil
	case !r.Limited || millis == noTimestamp:
	case millis < now-r.MaxBefore: // the limit is subtracted so that neither comparison overflows
		return 0, errcode.New(errcode.InvalidTimestamp, "timestamp %d is more than the topic's limit of %d ms before the broker's time, %d", millis, r.MaxBefore, now)
	case millis > now && millis-now > r.MaxAfter:
		return 0, errcode.New(errcode.InvalidTimestamp, "timestamp %d is more than the topic's limit of %d ms after the broker's time, %d", millis, r.MaxAfter, now)
	}
	return millis, nil
}

// MarkAppendTime sets the timestamp type LogAppendTime in those of the complete, uncompressed batches
// whose records all have one timestamp from earliest to latest. The mark makes clients use one time
// for the whole batch, so other batches stay as they are.
func MarkAppendTime(batches []byte, earliest, latest int64) {
	for len(batches) > 0 {
		b := batches[:posLeaderEpoch+be.Uint32(batches[posLength:])]
		batches = batches[len(b):]
		first := int64(be.Uint64(b[posFirstTimestamp:]))
		if first >= earliest && first <= latest && hasOneTimestamp(b) {
			be.PutUint16(b[posAttributes:], be.Uint16(b[posAttributes:])|attrLogAppendTime)
			be.PutUint32(b[posCRC:], crc32.Checksum(b[posAttributes:], castagnoli))
		}
	}
}

func hasOneTimestamp(batch []byte) bool {
	all := cursor.Cursor{Rest: batch[headerSize:]}
	for len(all.Rest) > 0 && !all.Bad {
		record := cursor.Cursor{Rest: all.Bytes(all.Varint())}
		record.Bytes(1) // attributes
		if record.Varint() != 0 {
			return false
		}
	}
	return true
}
