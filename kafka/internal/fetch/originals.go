// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"hash/maphash"

	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/records"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file lets consumers near the end of a partition get a batch as its producer has compressed it, which
// saves the conversion. An original is found by the contents of the stored batch. Equal contents mean equal
// records, so retries, refusals, rollbacks and deletions invalidate nothing.

// producedHeaderSize is the size of the part of a stored batch's header that its leader does not assign.
const producedHeaderSize = 48

type originalKey struct {
	shard  control.ShardRef // keeps tenants apart
	header [producedHeaderSize]byte
	// hash covers the whole produced part. The header's CRC is not enough: a writer could give a batch that
	// is refused the CRC of one that is stored, and so show consumers records that the log lacks.
	hash uint64
}

func (c *Converter) keyOf(shard control.ShardRef, b batch.Batch) originalKey {
	produced := b.Produced()
	return originalKey{shard: shard, header: [producedHeaderSize]byte(produced), hash: maphash.Bytes(c.seed, produced)}
}

// KeepOriginal remembers a copy of the original of b, if there is one. Call it before b is published,
// because its delivery can precede the response.
func (c *Converter) KeepOriginal(shard control.ShardRef, b batch.Batch, o records.Original) {
	if o.Codec == codec.None || !b.Compressed() { // a batch that is stored uncompressed is only copied
		return
	}
	key, kept := c.keyOf(shard, b), o.Clone()
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, isRetry := c.originals.entries[key]; !isRetry {
		c.originals.entries[key] = kept
		c.originals.enqueue(key, kept.Size())
	}
}

// appendOriginal appends the original of b to out, and reports whether it has one in an accepted codec.
func (c *Converter) appendOriginal(out *batches, shard control.ShardRef, b batch.Batch, accepted codec.Set) bool {
	if !b.Compressed() {
		return false
	}
	key := c.keyOf(shard, b)
	c.mu.Lock()
	o, found := c.originals.entries[key]
	c.mu.Unlock()
	if !found || !accepted.Has(o.Codec) {
		return false
	}
	buf := out.Grow(o.Size())
	*buf = o.Append(*buf, b.BaseOffset())
	out.saved += o.Saved()
	c.counted.WithLabelValues(o.Codec.String(), "original").Inc()
	return true
}
