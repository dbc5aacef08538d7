// SPDX-License-Identifier: Apache-2.0

package timeindex

import "margay.dev/wire/batch"

// MaxMillisOf returns [Builder.MaxMillis], given what [Builder.Encode] has returned for a row. If data is
// anything else, ok is false.
func MaxMillisOf(id batch.LogID, shard uint32, row batch.TierRow, data []byte) (millis int64, ok bool) {
	f := files{id: id, shard: shard}
	blocks := f.decode(infoOf(row), data)
	millis = -1
	for _, b := range blocks {
		millis = max(millis, b.Original.MaxMillis, b.Relocated.MaxMillis)
	}
	return millis, blocks != nil
}
