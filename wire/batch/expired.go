// SPDX-License-Identifier: Apache-2.0

package batch

// BuildExpired returns an unassigned batch of tombstones for keys whose TTL has passed. The
// tombstones take offsets like any record, and the batch has [AttrExpired]. A batch without keys or
// above [MaxBatch] fails every check.
func BuildExpired(keys [][]byte, at int64) Batch {
	meta := make([]byte, 0, len(keys)*32)
	for _, k := range keys {
		// Unlike appendMeta, encode a nil key as empty: a tombstone without a key deletes nothing.
		meta = appendVarint(append(meta, flagKey|flagNull), 0)
		meta = append(appendUvarint(meta, uint64(len(k))), k...)
	}
	out := layOut(nil, nil, meta, nil)
	out.seal(produced{attributes: AttrExpired, count: len(keys), firstTime: at, metaSize: len(meta)})
	return out
}
