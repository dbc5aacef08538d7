// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"hash/maphash"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/memory"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/records"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// format is how a consumer gets one stored batch. The leader epoch is set afterwards.
type format struct {
	codec      codec.Codec
	level      int
	appendTime bool // the topic's timestamp type is LogAppendTime
}

// conversion is the job of turning one stored batch or slice into Kafka batches.
type conversion struct {
	format
	source   records.Source
	from     uint64 // the first offset to include
	size     int    // more than the size of the result before compression
	appended int64  // the append time, in Unix microseconds
}

// batches holds Kafka batches for one partition of a response. Its zero value is empty.
type batches struct {
	memory.Bytes
	saved int // bytes that compression has removed
}

// plainSize returns the size before compression, to which all limits of a fetch apply. A limit on
// compressed bytes would bound neither the broker's work nor the consumer's memory.
func (b *batches) plainSize() int { return b.Size() + b.saved }

// take moves the batches of from to the end of b.
func (b *batches) take(from *batches) {
	b.Take(&from.Bytes)
	b.saved += from.saved
	from.saved = 0
}

// Converter converts stored batches for all connections. It keeps the latest results that were
// costly, so that consumers near each other in a partition share the work. It also keeps the latest
// batches as their producers have compressed them; see originals.go. It is safe for concurrent use.
//
// A reader asks only for a batch that its own subscription has delivered. The cache therefore needs
// no checks of grants, and no invalidation: a batch that is deleted or rolled back is never asked for.
type Converter struct {
	counted    *prometheus.CounterVec
	compressor records.Compressor
	seed       maphash.Seed // for the keys of originals

	mu          sync.Mutex
	conversions queuedMap[cacheKey, *cacheEntry] // only finished entries are queued
	originals   queuedMap[originalKey, records.Original]
}

// queuedMap is a map that drops its oldest entries at a limit. Consumers move on, so a hit renews none.
type queuedMap[K comparable, V any] struct {
	entries     map[K]V
	queue       []queued[K] // oldest first
	used, limit int         // the cost of the queued entries, and its bound
}

type queued[K any] struct {
	key  K
	cost int
}

// enqueue counts an entry with so many bytes of data, and drops the oldest ones beyond the limit.
func (m *queuedMap[K, V]) enqueue(key K, size int) {
	const overhead = 512 // an entry's share of the map and the queue
	m.queue = append(m.queue, queued[K]{key, size + overhead})
	m.used += size + overhead
	for m.used > m.limit {
		oldest := m.queue[0]
		m.queue = m.queue[1:]
		m.used -= oldest.cost
		delete(m.entries, oldest.key)
	}
}

type cacheKey struct {
	// shard keeps tenants apart, who could forge each other's checksums.
	shard control.ShardRef
	// header has the batch's position, generation, append time and checksum. An offset alone can name
	// another batch after a rollback.
	header [batch.HeaderSize]byte
	format
}

// cacheEntry is the result of a conversion. Only once writes its fields.
type cacheEntry struct {
	once  sync.Once
	data  []byte
	saved int
	sent  uint64
	err   error
}

// NewConverter returns a converter that keeps limit bytes of conversions, and as many of originals. counted
// has the labels codec and cache.
func NewConverter(limit int, counted *prometheus.CounterVec) *Converter {
	return &Converter{
		counted: counted, seed: maphash.MakeSeed(),
		conversions: queuedMap[cacheKey, *cacheEntry]{limit: limit, entries: map[cacheKey]*cacheEntry{}},
		originals:   queuedMap[originalKey, records.Original]{limit: limit, entries: map[originalKey]records.Original{}},
	}
}

// convert appends the result of a job to out, and returns the offset after its last record. If
// there is none, or the source fails, it appends nothing and returns job.from.
func (c *Converter) convert(out *batches, job conversion) (sent uint64, err error) {
	start := out.Size()
	buf := out.Grow(job.size)
	*buf, sent, err = records.Append(*buf, job.source, job.from)
	if err != nil {
		return sent, err
	}
	if job.appendTime {
		markAppendTime((*buf)[start:], job.appended) // before the compression, because it reads the records
	}
	c.compress(out, start, job.format)
	return sent, nil
}

// compress compresses the batches of out from a position on.
func (c *Converter) compress(out *batches, start int, f format) {
	buf := out.Grow(0)
	plain := (*buf)[start:]
	packed := c.compressor.Compress(plain, f.codec, f.level)
	*buf = (*buf)[:start+len(packed)]
	out.saved += len(plain) - len(packed)
}

// convertShared is like convert, for a job that includes every record of b. If another connection is
// converting b, it waits for that result. The wait is short, because a conversion never blocks.
func (c *Converter) convertShared(out *batches, job conversion, shard control.ShardRef, b batch.Batch) (sent uint64, err error) {
	key := cacheKey{shard, [batch.HeaderSize]byte(b), job.format}
	e := c.entry(key)
	result := "hit"
	e.once.Do(func() {
		result = "miss"
		var own batches
		defer own.Release()
		e.sent, e.err = c.convert(&own, job)
		e.data = append(e.data, own.Slice()...)
		e.saved = own.saved
		c.mu.Lock()
		defer c.mu.Unlock()
		c.conversions.enqueue(key, cap(e.data))
	})
	c.counted.WithLabelValues(job.codec.String(), result).Inc()
	buf := out.Grow(len(e.data))
	*buf = append(*buf, e.data...)
	out.saved += e.saved
	return e.sent, e.err
}

// entry returns the entry for a key, which it adds if there is none.
func (c *Converter) entry(key cacheKey) *cacheEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.conversions.entries[key]
	if e == nil {
		e = &cacheEntry{}
		c.conversions.entries[key] = e
	}
	return e
}

// markAppendTime gives fetched batches the timestamp type LogAppendTime if the listener set their
// timestamps, which it does within one request before their append. appended is in microseconds.
// Records from before the topic had that type, and those of native clients, keep their timestamps.
func markAppendTime(batches []byte, appended int64) {
	millis, slack := appended/1000, protocol.RequestTimeout.Milliseconds()
	records.MarkAppendTime(batches, millis-slack, millis+slack)
}
